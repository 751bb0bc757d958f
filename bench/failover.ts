/**
 * The longest gap between two commits of the surviving servers when the leader is lost: three
 * islands, two islands and a witness, and three members of etcd, all with default timings on disks.
 * Each fault meets a new cluster, and is watched until a new leader has been in office for a while.
 *
 * The part `owner` kills the owner of a store in PostgreSQL instead. A standby takes over, or the
 * server is started again. It also counts the leases that are lost.
 *
 * node bench/failover.ts [ROUNDS] [leader|owner]; needs `npm run build`, PostgreSQL, and `etcd`
 * from the package etcd-server
 */
import { spawnSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { createClient } from "lockd";
import { Cluster, type ClusterOptions } from "../test/failover/harness/cluster.ts";
import { until } from "../test/support/until.ts";
import { callEtcd, cuttable, etcdStatus, startEtcdCluster } from "./peers/etcd-cluster.ts";
import { postgresOnLoopback } from "./peers/postgres.ts";
import { freeUrl } from "./peers/services.ts";
import { scratchDirectory, startLockd } from "./support/children.ts";
import { median } from "./support/median.ts";

const rounds = Number(process.argv[2] ?? 3);
const part = process.argv[3];
const leases = { count: 10, ttlMs: 10_000 };
const pauseMs = 20;
/** After the election, or after a fault that may cause none. */
const watchMs = { elected: 3_000, otherwise: 12_000 };

const faults = ["none", "killed", "frozen", "cut off", "unreachable"] as const;
/** "unreachable" is a cut in one direction: the leader can still call the others. */
type Fault = (typeof faults)[number];

/** A running cluster, seen from the servers that do not lead. */
interface Contender {
  /** One for each client; it commits a change. */
  readonly commits: readonly (() => Promise<unknown>)[];
  readonly faults: Partial<Record<Fault, () => unknown>>;
  readonly lostLeases?: () => number;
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

interface OwnerOptions {
  readonly claim?: string;
  /** Without a standby, the killed server is started again. */
  readonly hasStandby?: boolean;
  readonly hasSelf?: boolean;
}

async function ownerOn(database: string, options: OwnerOptions): Promise<Contender> {
  const { claim = "10s", hasStandby = false, hasSelf = false } = options;
  const store = `${database}?schema=s${randomUUID().slice(0, 8)}`;
  const env = { LOCKD_CACHE_DIR: scratchDirectory() };
  const serve = ({ host, origin }: URL) => {
    const flags = [`--listen=${host}`, `--ha-lease-ttl=${claim}`];
    return startLockd(store, hasSelf ? [...flags, `--self=${origin}`] : flags, env);
  };
  const isServing = async (url: string) => (await fetch(`${url}/readyz?serving=1`)).ok;
  const owner = await serve(await freeUrl());
  await until(() => isServing(owner.url));
  let successor = hasStandby ? await serve(await freeUrl()) : owner;
  const endpoints = hasStandby ? `${owner.url},${successor.url}` : owner.url;
  const client = createClient({ endpoints, disableMtls: true });
  let lost = 0;
  let isClosed = false;
  for (let index = 0; index < leases.count; index += 1) {
    const hold = async ({ signal }: { signal: AbortSignal }) => {
      await once(signal, "abort");
      if (!isClosed) lost += 1;
    };
    client.withLease(`held-${index}`, hold, { ttlMs: leases.ttlMs }).catch(() => {});
    // This spreads the renewals, which come after half of the TTL.
    await sleep(leases.ttlMs / 2 / leases.count);
  }
  return {
    commits: [() => client.modify("written", () => ({ at: Date.now() }))],
    faults: {
      async killed() {
        process.kill(owner.pid, "SIGKILL");
        await owner.stop();
        if (!hasStandby) successor = await serve(new URL(owner.url));
      },
    },
    lostLeases: () => lost,
    hasNewLeader: () => isServing(successor.url),
    async close() {
      // A lease that is no longer renewed shows within its TTL.
      await sleep(leases.ttlMs - watchMs.elected);
      isClosed = true;
      await client.close();
      await successor.stop();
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
  await contender.faults[fault]?.();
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

/** Prints one line. The first contender is the baseline. */
async function compare(fault: Fault, contenders: Record<string, () => Promise<Contender>>) {
  const gaps: number[][] = [];
  const lost = new Map<number, number>();
  while (gaps.length < rounds) {
    // All run at once, so that they meet the same noise; none starts while another is measured.
    const started = await Promise.all(Object.values(contenders).map((start) => start()));
    gaps.push(await Promise.all(started.map((contender) => longestGap(contender, fault))));
    for (const [at, { lostLeases }] of started.entries()) {
      if (lostLeases !== undefined) lost.set(at, (lost.get(at) ?? 0) + lostLeases());
    }
  }
  const baseline = median(gaps.map(([first = 0]) => first));
  const cells = Object.keys(contenders).map((name, at, names) => {
    const own = gaps.map((round) => round[at] ?? 0);
    const gap = `${median(own).toFixed(2)} s (at most ${Math.max(...own).toFixed(2)})`;
    const ratio = at === 0 ? "" : ` = ${(median(own) / baseline).toFixed(2)} x ${names[0]}`;
    const losses = lost.has(at) ? `, ${lost.get(at)} of ${rounds * leases.count} leases lost` : "";
    return `${name} ${gap}${ratio}${losses}`;
  });
  console.log(`${fault}: ${cells.join("; ")}`);
}

if (spawnSync("which", ["etcd"]).status !== 0) throw new Error("install the package etcd-server");

if (part !== "owner") {
  const disk = { store: "disk", servers: 1 } as const;
  for (const fault of faults) {
    await compare(fault, {
      etcd,
      "three islands": () => islands({ islands: [disk, disk, disk] }),
      "two and a witness": () => islands({ islands: [disk, disk], witness: "disk" }),
    });
  }
}

if (part !== "leader") {
  const database = await postgresOnLoopback();
  if (database === undefined) throw new Error("install the package postgresql");
  await compare("killed", {
    etcd,
    "claim of 1 s": () => ownerOn(database.url, { hasStandby: true, claim: "1s" }),
    "claim of 10 s": () => ownerOn(database.url, { hasStandby: true }),
  });
  await compare("killed", {
    "restart with --self": () => ownerOn(database.url, { hasSelf: true }),
    "restart without": () => ownerOn(database.url, {}),
  });
  await database.stop();
}
