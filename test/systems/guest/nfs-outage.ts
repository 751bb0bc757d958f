/** The file server crashes and stays away, so every call on the hard mounts blocks. */
import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Cluster, type Island } from "../../failover/harness/cluster.ts";
import { Stage } from "../../failover/stage.ts";
import { Txn } from "../../failover/txn.ts";
import { on, rootOn, startNfs } from "./machines.ts";
import { check, Script, sh, until } from "./shell.ts";
import { Writers } from "./writers.ts";

/** Long enough for an island to give up its reads of the witness, and to open that store anew. */
const outageMsMin = 240_000;
const grantPauseMs = 3_000;

const store = "--store disk:///mnt/v4.2/jobs";
const local = { store: "disk", servers: 1 } as const;
const topology = { islands: [local, local], witness: "shared directory" } as const;

await startNfs();
const cluster = await check("two islands on local disks have their witness on NFS", async () => {
  const started = await Cluster.start({
    ...topology,
    mount: "/mnt/v4.2",
    launcherOf: (server) => rootOn(server === "a1" ? "a" : "b"),
    hasDefaultTimings: true,
  });
  assert.notDeepEqual(globSync("/srv/export/*/store-witness/*"), []);
  return started;
});
const [steady, restarted] = cluster.islands as [Island, Island];
const stage = await Stage.on(cluster, topology);
const lastTokens = new Map<Island, number>();

/** The client does not retry, so one refusal fails the test. */
async function grant(island: Island): Promise<void> {
  const lease = await island.lockd.acquire({ key: "own", owner: "test", ttlSeconds: 600 });
  assert(lease.fencingToken > (lastTokens.get(island) ?? 0), "the tokens must rise");
  lastTokens.set(island, lease.fencingToken);
  await island.lockd.release(lease);
}

async function commitOnBoth(): Promise<void> {
  const txn = await Txn.staged(stage, cluster.islands);
  await txn.end(steady, "commit");
  await txn.expect("commit");
}

/** Nothing ends the outage meanwhile, so the exit cannot be owed to the file server's return. */
async function exitOf(script: Script): Promise<void> {
  await until("lockd run to exit", () => script.status !== null);
  console.log(`          exit code ${script.status}: ${script.stderr.trim()}`);
}

const [holder, writers] = await check(
  "a job holds a key, and two writers are at work",
  async () => {
    await commitOnBoth();
    await sh(`lockd run job ${store} -- lockd update -d '["committed"]'`, on("a"));
    const job = "lockd update -d [] >/dev/null; echo $$ $LOCKD_CLIENT_FENCING_TOKEN; exec sleep 1h";
    const run = new Script(`exec lockd run job --ttl 1m ${store} -- sh -ec '${job}'`, on("a"));
    await run.until("the job to start", () => run.lines.length > 0);
    const both = new Writers("disk:///mnt/v4.2/list", "any failure");
    await both.commit(5);
    assert.equal(run.status, null, run.stderr);
    return [run, both] as const;
  },
);
const [jobPid, jobToken] = holder.stdout.split(" ").map(Number);

await check("the file server crashes, and loses what it has not synced", () =>
  sh(`ip link set switch down
    xfs_io -x -c shutdown /srv/export
    systemctl stop nfs-server
    umount /srv/export`),
);
const outageStartMs = performance.now();
const blocked = new Script("mkdir /mnt/v4.2/blocked", on("b"));

await Promise.all([
  check("the holder stops its job, and exits with 6", async () => {
    await exitOf(holder);
    assert.equal(holder.status, 6);
    await new Script(`ps --pid ${jobPid} -o state= | grep -v Z`).ends(1);
  }),
  check("a new lockd run fails with a message, and starts nothing", async () => {
    const words = `run other --wait 5s --timeout 5s ${store} -- echo started`;
    const late = new Script(`exec lockd ${words}`, on("b"));
    await exitOf(late);
    // The store's time limit or the caller's may pass first.
    assert.equal(await late.ends(late.status === 10 ? 10 : 8), "");
    assert.match(late.stderr, /^lockd: \w+: /m);
  }),
  check("both islands grant keys for four minutes", async () => {
    while (performance.now() - outageStartMs < outageMsMin) {
      await Promise.all([grant(steady), grant(restarted), sleep(grantPauseMs)]);
    }
  }),
]);

for (const end of ["stop", "kill"] as const) {
  await check(`an island restarts after a ${end}, and both grant keys and commit`, async () => {
    const server = await cluster.owner(restarted);
    const ended = server[end]();
    await Promise.all([ended, until("the server to exit", () => server.pid === undefined)]);
    server.start();
    await cluster.owner(restarted);
    await Promise.all(cluster.islands.map(grant));
    await commitOnBoth();
  });
}

await check("the mount was blocked until the file server's return", async () => {
  assert.equal(blocked.status, null, blocked.stderr);
  await sh("mount /dev/ubdc /srv/export; systemctl start nfs-server; ip link set switch up");
  await blocked.ends();
});

await check("the writers go on; no commit is lost, and tokens rise", async () => {
  await writers.commit(5);
  await writers.stopAndVerify();
});

await check("the job's key has its committed state and a higher token", async () => {
  const token = await sh(`lockd run job ${store} -- printenv LOCKD_CLIENT_FENCING_TOKEN`, on("b"));
  assert(Number(token) > Number(jobToken), `token ${token} follows ${jobToken}`);
  assert.deepEqual(JSON.parse(await sh(`lockd get job --public ${store}`, on("a"))), ["committed"]);
});

await check("both islands reach the witness again", async () => {
  for (const { name, lockd } of cluster.islands) {
    await until(`${name} to reach the witness`, async () => {
      const { witnesses } = await lockd.islands.status({});
      return witnesses.some(({ reachable, role }) => reachable && role === "voter");
    });
  }
  await Promise.all(cluster.islands.map(grant));
  await commitOnBoth();
});
await cluster.close();
