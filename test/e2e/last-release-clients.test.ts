/** The library and the commands of the last release, with a server or a store of this checkout. */
import path from "node:path";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import * as current from "../../src/index.ts";
import { checkoutOf, lastRelease } from "../support/releases.ts";
import { Sandbox } from "./sandbox.ts";

const checkout = await checkoutOf(lastRelease);
const released: typeof current = await import(path.join(checkout, "dist/index.js"));
const worker = { owner: "w" };

const home = new Sandbox();
let server: Awaited<ReturnType<Sandbox["serve"]>>;
beforeAll(async () => {
  server = await home.serve(["--disable-mtls", "--drain-grace=0s"]);
});
afterAll(async () => {
  server.child.kill();
  await server.ended;
  home.remove();
});

function releasedSandbox(): Sandbox {
  const sandbox = new Sandbox(path.join(checkout, "bin/lockd.js"));
  onTestFinished(() => sandbox.remove());
  return sandbox;
}

const endpoints = () => server.url;

describe.each([
  [
    "websocket",
    () => released.createClient({ endpoints: endpoints(), wire: "first", namespace: "websocket" }),
  ],
  [
    "http",
    () => released.createClient({ endpoints: endpoints(), wire: "never", namespace: "http" }),
  ],
  ["socket", () => released.openLockd({ store: home.storeUrl, namespace: "socket" })],
])("its library, by %s", (_name, open) => {
  test("changes, attaches to and finds keys", async () => {
    await using lockd = await open();
    const text = "é".repeat(10_000);
    await lockd.withLease("k", (lease) =>
      lease.save({}).then(() => lease.saveAndRelease({ n: 1 })),
    );
    await lockd.withLease("k", async (lease) => {
      await lease.mutate("/n++");
      await lease.attachments.attach({ name: "file", body: text });
    });
    await lockd.modify<object>("k", (state) => ({ ...state, text }));
    expect(await lockd.load("k")).toEqual({ n: 2, text });
    const file = await lockd.publicAttachments("k").retrieve({ name: "file" });
    expect(await file.text()).toBe(text);
    const found = await lockd.query({ lql: "/n=2", refresh: "wait_for" });
    expect(found.keys).toEqual(["k"]);
  });

  test("waits for a slot", async () => {
    await using lockd = await open();
    const request = { key: "pool", owner: "me", ttlMs: 600_000, slots: 2 };
    const [, second] = [await lockd.acquire(request), await lockd.acquire(request)];
    const waiting = lockd.acquire(request);
    await second.release();
    expect((await waiting).key).toBe("pool/2");
  });

  test("commits keys and messages together", async () => {
    await using lockd = await open();
    await lockd.transaction(async (tx) => {
      await (await tx.acquire("sum")).save({ n: 1 });
      await tx.enqueueMany("parts", [{ payload: "x" }]);
    });
    const message = await lockd.dequeueWithState("parts", worker);
    await message?.state.save({});
    await message?.nack({ delayMs: 0 });
    await lockd.transaction(async (tx) => {
      await (await tx.acquire("sum")).mutate("/n++");
      await ((await tx.dequeue("parts")) as current.QueueMessage).ack();
    });
    expect(await lockd.load("sum")).toEqual({ n: 2 });
    expect(await Array.fromAsync(lockd.queues.peek("parts"))).toEqual([]);
  });

  test("replaces, retries, schedules and awaits jobs", async () => {
    await using lockd = await open();
    await lockd.queues.setKeep("q", 600_000);
    const { messageId } = await lockd.enqueue("q", "old", { unique: "k" });
    await lockd.enqueue("q", "new", { unique: "k", replace: true });
    const [again] = await lockd.enqueueMany("q", [{ payload: "x", unique: "k" }]);
    expect(again).toMatchObject({ messageId, duplicate: true });
    await (await lockd.dequeue("q", worker))?.nack({ delayMs: 600_000, error: new Error("once") });
    expect(await lockd.queues.retry("q", { all: true })).toBe(1);
    const job = await lockd.dequeue("q", worker);
    await job?.extend({ progress: 50 });
    expect(await lockd.queues.show("q", messageId)).toMatchObject({ progress: 50 });
    await job?.ack({ result: await job.payload.text() });
    expect(await lockd.queues.wait("q", messageId)).toBe("new");

    await lockd.schedules.add("n", { cron: "0 0 29 2 *", queue: "q", noOverlap: true });
    await lockd.schedules.run("n");
    const scheduled = await lockd.dequeue("q", worker);
    await scheduled?.nack({ error: new released.PermanentError("no") });
    const letter = await lockd.queues.deadLetter("q", scheduled?.messageId ?? "");
    expect(JSON.stringify(letter.lastError)).toContain('"no"');
  });
});

test("its commands lock, work, list and back up", async () => {
  const sandbox = releasedSandbox();
  sandbox.env.LOCKD_CLIENT_SERVER = server.url;
  const { code, stdout, stderr } = await sandbox.runScript(`
    lockd run report -- lockd update -d '{"n":1}' >&2
    lockd get report --public
    lockd ls
    lockd enqueue mail hello >&2
    lockd tui --once | grep -c 'mail' >&2
    lockd work mail --no-wait -- cat
    lockd check server >&2
    lockd backup all.backup >&2`);
  expect(code, stderr).toBe(0);
  expect(stdout.replace(/\s/g, "")).toBe('{"n":1}reporthello');
});

test.each(["", "?shared=1"])("its library shares the encrypted store disk://…%s", async (query) => {
  const sandbox = releasedSandbox();
  for (const kind of ["ca", "server"]) await sandbox.run(["auth", "new", kind]);
  const bundlePath = path.join(sandbox.directory, "config/server.pem");
  const options = { store: `${sandbox.storeUrl}${query}`, bundlePath };
  const count = (lockd: current.Lockd) => lockd.modify<number>("k", (n = 0) => n + 1);
  // One has the store open before this checkout marks it, and one opens it afterwards.
  await using before = await released.openLockd(options);
  expect(await count(before)).toBe(1);
  await using lockd = await current.openLockd(options);
  expect(await count(lockd)).toBe(2);
  await using after = await released.openLockd(options);
  const all = [before, lockd, after];
  expect((await Promise.all([...all, ...all].map(count))).sort()).toEqual([3, 4, 5, 6, 7, 8]);
  for (const [at, sender] of all.entries()) {
    await sender.enqueue("q", `${at}`);
    const job = await all.at(at - 1)?.dequeue("q", worker);
    expect(await job?.payload.text()).toBe(`${at}`);
    await job?.ack();
  }
});
