/**
 * The longest gap between two commits of the surviving servers when the leader is lost: three
 * islands, two islands and a witness, and three members of etcd, all with default timings on disks.
 * Each fault meets a new cluster, and is watched until a new leader has been in office for a while.
 *
 * node bench/failover.ts [ROUNDS]; needs `npm run build`, and `etcd` from the package etcd-server
 */
import { spawnSync } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { createClient } from "lockd";
import { Cluster, type ClusterOptions } from "../test/failover/harness/cluster.ts";
import { until } from "../test/support/until.ts";
import { callEtcd, cuttable, etcdStatus, startEtcdCluster } from "./peers/etcd-cluster.ts";
import { median } from "./support/median.ts";

const rounds = Number(process.argv[2] ?? 3);
const pauseMs = 20;
/** After the election, or after a fault that may cause none. */
const watchMs = { elected: 3_000, otherwise: 12_000 };

const faults = ["none", "killed", "frozen", "cut off", "unreachable"] as const;
/** "unreachable" is a cut in one direction: the leader can still call the others. */
type Fault = (typeof faults)[number];

/** A running cluster, seen from the servers that do not lead. */
interface Contender {
  /** One for each client; it commits a change of two keys. */
  readonly commits: readonly (() => Promise<unknown>)[];
  readonly faults: Record<Exclude<Fault, "none">, () => unknown>;
  hasNewLeader(): Promise<boolean>;
  close(): Promise<unknown>;
}

async function islands(options: ClusterOptions): Promise<Contender> {
  const cluster = await Cluster.start({ ...options, hasDefaultTimings: true });
  const { server: leader } = await cluster.leader();
  const others = cluster.servers.filter((server) => server !== leader);
  const { client, coordinator } = cluster.bundles;
  // The coordinator commits by the transaction's id, the ordinary client by a release.
  const pairs = [coordinator, client].map((bundlePath, at) => {
    const [home, away] = [at, at + 1].map((index) => others[index % others.length]?.url ?? "");
    const connect = (endpoints = "") =>
      createClient({ endpoints, bundlePath, closeTimeoutMs: 5_000 });
    return [connect(home), connect(away)] as const;
  });
  return {
    commits: pairs.map(
      ([home, away], at) =>
        () =>
          home.transaction(
            async (tx) => {
              await (await tx.acquire(`home-${at}`)).mutate("/count++");
              await (await tx.on(away).acquire(`away-${at}`)).mutate("/count++");
            },
            { islands: true },
          ),
    ),
    faults: {
      killed: () => leader.kill(),
      frozen: () => leader.freeze(),
      "cut off": () => cluster.network.partition(leader, others),
      unreachable: () => cluster.network.cut(others, leader),
    },
    hasNewLeader: async () => {
      const named = await others[0]?.lockd.cluster.leader({});
      return others.some(({ url }) => url === named?.leaderEndpoint);
    },
    close: () => Promise.all([cluster.close(), ...pairs.flat().map((one) => one.close())]),
  };
}

async function etcd(): Promise<Contender> {
  const members = await startEtcdCluster();
  const cut = cuttable(members);
  const { leader, id } = await until(async () => {
    for (const member of members) {
      const status = await etcdStatus(member);
      if (status.id === status.leader) return { leader: member, id: status.id };
    }
    throw new Error("etcd has no leader");
  });
  const others = members.filter((member) => member !== leader);
  const put = (key: string) => ({ request_put: { key: btoa(key), value: btoa("1") } });
  return {
    commits: others.map(
      (member, at) => () =>
        callEtcd(member, "/v3/kv/txn", { success: [put(`home-${at}`), put(`away-${at}`)] }),
    ),
    faults: {
      killed: () => leader.child.kill("SIGKILL"),
      frozen: () => leader.child.kill("SIGSTOP"),
      "cut off": () => cut(leader, id),
      unreachable: () => cut(leader),
    },
    hasNewLeader: async () =>
      (await Promise.all(others.map(etcdStatus))).every((one) => (one.leader ?? id) !== id),
    close: () => {
      for (const { child } of members) child.kill("SIGKILL");
      return Promise.all(members.map(({ proxy }) => proxy.close()));
    },
  };
}

/** In seconds, for the client that waited longest. */
async function longestGap(contender: Contender, fault: Fault): Promise<number> {
  let isOver = false;
  const clients = contender.commits.map((commit) => ({ commit, times: [] as number[] }));
  const running = clients.map(async ({ commit, times }) => {
    for (; !isOver; await sleep(pauseMs)) {
      if (
        await commit().then(
          () => true,
          () => false,
        )
      )
        times.push(performance.now());
    }
  });
  await until(() => clients.every(({ times }) => times.length >= 30));
  for (const { times } of clients) times.splice(0, times.length - 1);
  if (fault !== "none") await contender.faults[fault]();
  const elects = fault !== "none" && fault !== "unreachable";
  if (elects) await until(() => sleep(500).then(contender.hasNewLeader));
  await sleep(elects ? watchMs.elected : watchMs.otherwise);
  const gaps = clients.flatMap(({ times }) =>
    times.map((atMs, index) => (times[index + 1] ?? performance.now()) - atMs),
  );
  isOver = true;
  await contender.close();
  await Promise.all(running);
  return Math.max(...gaps) / 1_000;
}

if (spawnSync("which", ["etcd"]).status !== 0) throw new Error("install the package etcd-server");
const disk = { store: "disk", servers: 1 } as const;
const contenders = {
  etcd,
  "three islands": () => islands({ islands: [disk, disk, disk] }),
  "two and a witness": () => islands({ islands: [disk, disk], witness: "disk" }),
};

for (const fault of faults) {
  const gaps: number[][] = [];
  while (gaps.length < rounds) {
    // All run at once, so that they meet the same noise; none starts while another is measured.
    const started = await Promise.all(Object.values(contenders).map((start) => start()));
    gaps.push(await Promise.all(started.map((contender) => longestGap(contender, fault))));
  }
  const baseline = median(gaps.map(([first = 0]) => first));
  const cells = Object.keys(contenders).map((name, at) => {
    const own = gaps.map((round) => round[at] ?? 0);
    const ratio = at === 0 ? "" : ` = ${(median(own) / baseline).toFixed(2)} x etcd`;
    return `${name} ${median(own).toFixed(2)} s (at most ${Math.max(...own).toFixed(2)})${ratio}`;
  });
  console.log(`${fault}: ${cells.join("; ")}`);
}
