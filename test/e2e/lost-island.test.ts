/** What the library and the commands report while a real server of a cluster is frozen. */
import { globSync } from "node:fs";
import Database from "better-sqlite3";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { mintTxnId } from "../../src/client/txn/own-txn.ts";
import { createClient, type Lockd } from "../../src/index.ts";
import { Cluster, type Island } from "../failover/harness/cluster.ts";
import { listAsFlaky } from "../support/flaky.ts";
import { Sandbox } from "./sandbox.ts";

const timeout = 180_000;
const disk = { store: "disk", servers: 1 } as const;
const stands = /is committed, but not yet everywhere/;

let cluster: Cluster;
const clients: Lockd[] = [];

function clientOf({ endpoints }: Island, bundlePath = cluster.bundles.coordinator): Lockd {
  const client = createClient({ endpoints, bundlePath });
  clients.push(client);
  return client;
}

async function roles() {
  const { island: leader } = await cluster.leader();
  const [one = leader, two = one] = cluster.islands.filter((island) => island !== leader);
  return { leader, one, two };
}

/** Stages `{"n":1}` under a new key and transaction on each island. */
async function stage(islands: readonly Island[], txnId = mintTxnId(Date.now())) {
  for (const { lockd } of islands) {
    const request = { key: txnId, owner: "test", txnId, txnLocal: false, ttlSeconds: 600 };
    await lockd.update(await lockd.acquire(request), Buffer.from('{"n":1}'));
  }
  return txnId;
}

const freeze = ({ servers }: Island): void => servers[0]?.freeze();
const isCommitted = async ({ lockd }: Island, key: string): Promise<boolean> =>
  (await lockd.get({ key, public: true })).exists;

/** Without `hasDefaultTimings` an election would end the fault within seconds. */
function useCluster(options: Parameters<typeof Cluster.start>[0]): void {
  beforeAll(async () => {
    cluster = await Cluster.start({ ...options, hasDefaultTimings: true });
  }, timeout);
  afterEach(() => cluster.restore(), timeout);
  afterAll(async () => {
    await Promise.all(clients.splice(0).map((client) => client.close()));
    await cluster.close();
  });
}

describe("three islands", { timeout }, () => {
  useCluster({ islands: [disk, disk, disk], flags: ["--log-level", "debug"] });
  const sandbox = new Sandbox();
  afterAll(() => sandbox.remove());

  /** `lockd` reaches `home` by default, and `far` with `--island far`. */
  async function shell(home: Island, far: Island, script: string) {
    const { client } = cluster.bundles;
    const [pid] = far.servers.map((server) => server.pid);
    const head = [
      `export LOCKD_CLIENT_SERVER=${home.endpoints} LOCKD_CLIENT_BUNDLE=${client}`,
      `export FREEZE="kill -STOP ${pid}"`,
      `lockd context add far --server ${far.endpoints} --bundle ${client} --force >/dev/null`,
    ];
    try {
      return await sandbox.runScript([...head, script].join("\n"));
    } finally {
      // Tells the harness, which thaws the server after the test.
      freeze(far);
    }
  }

  const logged = (text: string): number =>
    cluster.running.flatMap((server) => server.log().split(text).slice(1)).length;

  /**
   * Only the leader knows that a frozen island takes part. If a busy machine makes an island do
   * without it, or elect another, the commit rightly waits for nobody, and the case is repeated.
   */
  async function underOneLeader(name: string, run: (key: string) => Promise<void>): Promise<void> {
    const { term } = await cluster.leader();
    const leaderless = logged("txn.tc.leaderless");
    try {
      await run(name);
    } catch (error) {
      const isSameTerm = (await cluster.restore()).term === term;
      if (isSameTerm && logged("txn.tc.leaderless") === leaderless) throw error;
      await run(`${name}-again`);
      listAsFlaky(`lost island, ${name}`, { message: "the leader was lost during the commit" });
    }
  }

  let shortWaits = 0;

  /** The short wait ended the call, and the island applies the outcome when it is back. */
  async function expectDeliveredLater(home: Island, far: Island, key: string): Promise<void> {
    const waits = logged("no confirmation within");
    expect(waits).toBeGreaterThan(shortWaits);
    shortWaits = waits;
    expect(await isCommitted(home, key)).toBe(true);
    await cluster.restore();
    await cluster.until("the outcome to arrive", () => isCommitted(far, key));
  }

  test.each(["coordinator", "client"] as const)(
    "the library reports a commit with a frozen participant, with a %s's bundle",
    (role) =>
      underOneLeader(role, async (key) => {
        const { one, two } = await roles();
        const [home, far] = [one, two].map((island) => clientOf(island, cluster.bundles[role]));
        await home?.transaction(
          async (tx) => {
            for (const on of [tx, tx.on(far ?? home)]) await (await on.acquire(key)).save({ n: 1 });
            freeze(two);
          },
          { islands: true },
        );
        await expectDeliveredLater(one, two, key);
      }),
  );

  test("run succeeds with a frozen participant", () =>
    underOneLeader("run", async (key) => {
      const { one, two } = await roles();
      const change = `lockd mutate -k ${key} /n=1`;
      const work = `${change} && ${change} --island far && $FREEZE`;
      const { code, stderr } = await shell(
        one,
        two,
        `lockd run ${key} --also ${key}@far -- sh -c '${work}'`,
      );
      expect(code, stderr).toBe(0);
      await expectDeliveredLater(one, two, key);
    }));

  test.each(["txn commit", "release", "ack"])("%s says that the commit stands", (command) =>
    underOneLeader(command.replace(" ", "-"), async (key) => {
      const { one, two } = await roles();
      const change = (flags: string) =>
        `eval "$(lockd acquire ${key} --ttl 10m ${flags})"; lockd mutate /n=1 ${flags}`;
      const bundle = command === "txn commit" ? `--bundle ${cluster.bundles.coordinator}` : "";
      const script = [
        "echo order | lockd enqueue orders -",
        'eval "$(lockd txn begin --islands)"',
        `(${change("--island far")})`,
        'eval "$(lockd dequeue orders --txn-id "$LOCKD_CLIENT_TXN_ID")"',
        change(""),
        "$FREEZE",
        `lockd ${command} ${bundle}`,
      ];
      const { code, stderr } = await shell(one, two, script.join("\n"));
      expect(stderr).toMatch(stands);
      expect(code).toBe(8);
      await expectDeliveredLater(one, two, key);
    }),
  );

  test("`txn commit ID` and a call with the cluster's id need no leader", async () => {
    const { leader, one, two } = await roles();
    const first = await stage([one, two]);
    const second = await stage([one, two]);
    cluster.network.cut([...one.servers, ...two.servers], leader.servers, "reset");
    const { txn, tc } = clientOf(one);
    await expect(txn.commit({ txnId: first })).rejects.toMatchObject({ code: "tc_not_leader" });
    await txn.commit({ txnId: first, clusterId: (await tc.islands()).config?.clusterId });
    freeze(leader);
    const target = ["--server", `${one.endpoints}`, "--bundle", cluster.bundles.coordinator];
    const { code, stderr } = await sandbox.run(["txn", "commit", second, ...target]);
    expect(code, stderr).toBe(0);
    for (const key of [first, second]) {
      await cluster.until("the outcome to arrive", () => isCommitted(two, key));
    }
  });
});

describe("two islands and a witness in a directory", { timeout }, () => {
  useCluster({ islands: [disk, disk], witness: "disk" });

  test("nothing is decided while a frozen leader has locked the witness", async () => {
    const { leader, one } = await roles();
    const txnId = await stage([leader, one]);
    const { config } = await one.lockd.islands.status({});
    const request = { txnId, state: "commit", clusterId: config?.clusterId };
    const [file = ""] = globSync(`${cluster.directory}/store-witness/**/*.{db,sqlite}`);
    const lock = new Database(file, { fileMustExist: true }).exec("BEGIN IMMEDIATE");
    try {
      freeze(leader);
      const commit = one.lockd.transactions.decide(request);
      await expect(commit).rejects.toMatchObject({ code: "tc_unavailable" });
      expect(await isCommitted(one, txnId)).toBe(false);
      await one.lockd.acquire({ key: "local", owner: "test" });
    } finally {
      lock.close();
    }
    await leader.servers[0]?.kill();
    expect(await one.lockd.transactions.decide(request)).toMatchObject({ state: "commit" });
    await cluster.restore();
    await cluster.until("the outcome to arrive", () => isCommitted(leader, txnId));
  });
});
