/** Keys and messages join a plain lease or delivery, on a store shared with the last release. */
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { LocalLockd } from "../../src/embedded/local-lockd.ts";
import { checkoutOf, lastRelease as past } from "../support/releases.ts";
import { Sandbox } from "./sandbox.ts";

const current = "this checkout";

type Version = typeof current | typeof past;
type Variables = Readonly<Record<string, string>>;

interface Mix {
  readonly server: typeof current | "none";
  readonly holder: Version;
  readonly joiner: Version;
}

const mixes: readonly Mix[] = [
  { server: current, holder: past, joiner: past },
  { server: "none", holder: current, joiner: past },
  { server: "none", holder: past, joiner: current },
];

async function sandboxOf(version: Version): Promise<Sandbox> {
  const sandbox = new Sandbox(path.join(await checkoutOf(version), "bin/lockd.js"));
  onTestFinished(() => sandbox.remove());
  return sandbox;
}

/** Runs the commands of one version. Each must succeed, and returns the variables it exports. */
async function commandsOf(version: Version, store: string) {
  const sandbox = await sandboxOf(version);
  return async (line: string, variables: Variables = {}): Promise<Variables> => {
    const words = [...line.split(" "), "--store", store];
    const { code, stdout, stderr } = await sandbox.run(words, { env: variables, input: "{}" });
    expect(code, `${version}: lockd ${line}: ${stderr}`).toBe(0);
    const pairs = [...stdout.matchAll(/^export ([A-Z_]+)="(.*)"$/gm)];
    return Object.fromEntries(pairs.map(([, name, value]) => [name, value]));
  };
}

async function open(mix: Mix) {
  const home = await sandboxOf(current);
  if (mix.server !== "none") {
    const flags = ["--disable-mtls", "--disable-storage-encryption", "--drain-grace=0s"];
    const server = await home.serve(flags);
    onTestFinished(async () => {
      server.child.kill();
      await server.ended;
    });
  }
  const store = home.storeUrl;
  const lockd = new LocalLockd({ store });
  onTestFinished(() => lockd.close());
  return {
    lockd,
    holder: await commandsOf(mix.holder, store),
    joiner: await commandsOf(mix.joiner, store),
    version: async (key: string) => (await lockd.status({ key })).version,
    count: async (queue: string) => (await lockd.observation.messages({ queue })).messages.length,
  };
}

type Store = Awaited<ReturnType<typeof open>>;

async function changeKey(run: Store["holder"], key: string, txnId?: string): Promise<Variables> {
  const lease = await run(`acquire ${key} --ttl 10m${txnId ? ` --txn-id ${txnId}` : ""}`);
  await run("update", lease);
  return lease;
}

async function joinLeases({ holder, joiner, version, count }: Store): Promise<void> {
  const rows = [
    { name: "a", joinsKey: false, ending: "release", effects: [1, 0, 1] },
    { name: "b", joinsKey: true, ending: "release", effects: [1, 1, 1] },
    { name: "c", joinsKey: true, ending: "release --rollback", effects: [0, 0, 0] },
  ];
  for (const { name, joinsKey, ending, effects } of rows) {
    const lease = await changeKey(holder, name);
    const txnId = lease.LOCKD_CLIENT_TXN_ID ?? "";
    if (joinsKey) await changeKey(joiner, `${name}-joined`, txnId);
    await joiner(`enqueue ${name} x --txn-id ${txnId}`);
    expect(await count(name)).toBe(0);
    await holder(ending, lease);
    const seen = [await version(name), await version(`${name}-joined`), await count(name)];
    expect(seen, `${name}: ${ending}`).toEqual(effects);
  }
}

/** A program sends only the release, so the engine alone must find what has joined. */
async function joinProgram({ lockd, joiner, version, count }: Store): Promise<void> {
  for (const key of ["released", "updated"]) {
    const lease = await lockd.acquire({ key, owner: "w", ttlSeconds: 600 });
    await lockd.update(lease, Buffer.from("1"));
    await changeKey(joiner, `${key}-joined`, lease.txnId);
    await joiner(`enqueue ${key} x --txn-id ${lease.txnId}`);
    if (key === "released") await lockd.release(lease);
    else await lockd.update({ ...lease, release: "commit" }, Buffer.from("2"));
    const seen = [await version(key), await version(`${key}-joined`), await count(key)];
    expect(seen, key).toEqual([1, 1, 1]);
  }
}

async function joinDeliveries(store: Store): Promise<void> {
  const { lockd, holder, joiner, version, count } = store;
  async function take(queue: string) {
    await lockd.queues.enqueue({ queue }, Buffer.from("x"));
    const job = await holder(`dequeue ${queue} --visibility 10m --payload-out ${queue}.txt`);
    return { job, txnId: job.LOCKD_QUEUE_TXN_ID ?? "" };
  }

  const acked = await take("d");
  await joiner(`enqueue d-sent x --txn-id ${acked.txnId}`);
  await holder("ack", acked.job);
  expect([await count("d"), await count("d-sent")]).toEqual([0, 1]);

  const nacked = await take("e");
  await joiner(`enqueue e-sent x --txn-id ${nacked.txnId}`);
  await holder("nack", nacked.job);
  expect([await count("e"), await count("e-sent")]).toEqual([1, 0]);

  // In both versions an ack leaves a joined key to its holder.
  const withKey = await take("f");
  const lease = await changeKey(joiner, "f", withKey.txnId);
  await holder("ack", withKey.job);
  expect([await count("f"), await version("f")]).toEqual([0, 0]);
  await joiner("release", lease);
  expect(await version("f")).toBe(1);
}

test.each(mixes)("server: $server, holder: $holder, joiner: $joiner", async (mix) => {
  const store = await open(mix);
  await joinLeases(store);
  if (mix.holder === current || mix.server === current) await joinProgram(store);
  await joinDeliveries(store);
  expect((await store.lockd.transactions.list({})).damaged).toEqual([]);
});
