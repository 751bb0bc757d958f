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

const store = "--store disk:///mnt/v4.2/jobs/store";
const local = { store: "disk", servers: 1 } as const;
const topology = { islands: [local, local], witness: "shared directory" } as const;

await startNfs();
// A blocked change keeps the kernel's lock on its directory, and a process that waits for that lock
// cannot end, even by kill -9. So the stores have separate parents, and `locked` is for that case.
await sh("cd /mnt/v4.2 && mkdir jobs writers locked", on("b"));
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
  try {
    await until("lockd run to exit", () => script.status !== null);
  } finally {
    console.log(`          exit code ${script.status}: ${script.stderr.trim()}`);
  }
}

const [holder, writers] = await check(
  "a job holds a key, and two writers are at work",
  async () => {
    await commitOnBoth();
    await sh(`lockd run job ${store} -- lockd update -d '["committed"]'`, on("a"));
    const job = "lockd update -d [] >/dev/null; echo $$ $LOCKD_CLIENT_FENCING_TOKEN; exec sleep 1h";
    const run = new Script(`exec lockd run job --ttl 1m ${store} -- sh -ec '${job}'`, on("a"));
    await run.until("the job to start", () => run.lines.length > 0);
    const both = new Writers("disk:///mnt/v4.2/writers/store", "any failure");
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
const blocked = new Script("mkdir /mnt/v4.2/locked/blocked", on("b"));
const runOn = (flag: string): Script =>
  new Script(`exec lockd run other --wait 5s --timeout 5s ${flag} -- echo started`, on("b"));
const behindLock = runOn("--store disk:///mnt/v4.2/locked/store");
const unavailable = /^lockd: store_unavailable: /m;

await Promise.all([
  check("the holder stops its job, and exits with 6", async () => {
    await exitOf(holder);
    assert.equal(holder.status, 6);
    await new Script(`ps --pid ${jobPid} -o state= | grep -v Z`).ends(1);
  }),
  check("a new lockd run fails with a message, and starts nothing", async () => {
    const late = runOn(store);
    await exitOf(late);
    assert.equal(await late.ends(8), "");
    assert.match(late.stderr, unavailable);
  }),
  check("the message also comes while another process blocks the store's parent", () =>
    until("the message", () => unavailable.test(behindLock.stderr)),
  ),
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
  assert.equal(await behindLock.ends(8), "");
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
