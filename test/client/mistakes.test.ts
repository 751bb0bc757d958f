/** What a program without a compiler gets wrong is refused before any request, at its own line. */
import { describe, expect, it } from "vitest";
import * as library from "../../src/index.ts";
import { createClient, LockdError, openLockd, startConsumers, withLease } from "../../src/index.ts";
import { openTestLockd } from "../../src/testing/testing.ts";
import { startRealServer } from "../support/real-server.ts";
import { request, sessionFixture } from "./leases/session-fixture.ts";

// biome-ignore lint/suspicious/noExplicitAny: calls that no compiler would let through
type Loose = any;
const [open, connect, consume, free]: Loose[] = [
  openLockd,
  createClient,
  startConsumers,
  withLease,
];
const {
  defineQueue,
  parseEndpoints,
  parseSelector,
  parseMutations,
  matchSelector,
  applyMutations,
}: Loose = library;
const work = (): void => {};

/** The first frame that is not Node's own. */
function firstFrame(error: unknown): string {
  const frames = String((error as Error).stack).split("\n    at ");
  return frames.slice(1).find((frame) => !frame.includes("node:")) ?? "";
}

it.each<[string, (lockd: Loose) => unknown]>([
  ['"ttl"; did you mean ttlMs (milliseconds)?', (l) => l.withLease("k", work, { ttl: 5 })],
  ['"ttlSeconds"; did you mean ttlMs', (l) => l.acquire({ key: "k", owner: "o", ttlSeconds: 5 })],
  ['"timeout"; did you mean timeoutMs', (l) => l.acquire(request, { timeout: 5 })],
  [
    '"retryCount"; the options are key, owner, ttlMs, waitMs',
    (l) => l.tryAcquire("k", { retryCount: 3 }),
  ],
  ['"wiatMs"; did you mean waitMs', (l) => l.acquire({ ...request, wiatMs: 1 })],
  ['"attempts"; did you mean maxAttempts', (l) => l.enqueue("q", "x", { attempts: 1 })],
  ['"delay"; did you mean delayMs', (l) => l.enqueue("q", "x", { delay: 1, delayMs: 1 })],
  ['"delay"; did you mean delayMs', (l) => l.enqueue("q", "x", { delay: undefined })],
  ['messages[0]: unknown option "jobId"', (l) => l.enqueueMany("q", [{ payload: "", jobId: 1 }])],
  ['enqueue: unknown option "to"', (l) => l.enqueue("q", "name", { to: "ada" })],
  ["options?) takes no further options", (l) => l.enqueue("q", "name", {}, { delayMs: 1 })],
  ['"groups"; did you mean group?', (l) => l.schedules.add("n", { cron: "@daily", groups: 1 })],
  [
    '"dryRun"; the options are messageId, all',
    (l) => l.queues.purge("q", { all: true, dryRun: true }),
  ],
  [
    'backoff: unknown option "base"; did you mean baseMs',
    (l) => l.acquire("k", { backoff: { base: 1 } }),
  ],
  ["not an instance of Date", (l) => l.enqueue("q", "x", new Date())],
  ["not an instance of Map", (l) => l.acquire("k", { backoff: new Map() })],
  ["not an instance of Error", (l) => l.describe("k", new Error("x"))],
  ["acquire(key, options?): options must be an object", (l) => l.acquire("k", new Error("x"))],
  ["key must be a string, not an instance of Error", (l) => l.tryAcquire(new Error("x"))],
  ['"indoubt"; did you mean inDoubt', (l) => l.txn.list({ indoubt: true })],
  ['"region"; did you mean awsRegion', () => open({ store: "mem://", blobs: { region: "eu" } })],
  ["logger must be an object with the method warn", () => open({ store: "mem://", logger: work })],
  [
    'delayMs must be a number of milliseconds, not "10"',
    (l) => l.enqueue("q", "x", { delayMs: "10" }),
  ],
  [
    "attributes must be a plain object",
    (l) => l.enqueue("q", "x", { attributes: new Map([[1, 2]]) }),
  ],
  ['"signal"; it belongs in the argument options', (l) => l.query({ signal: AbortSignal.abort() })],
  ['"ttl"; did you mean ttlMs', (l) => l.transaction((tx: Loose) => tx.acquire("k", { ttl: 1 }))],
  ['"teamSize"; the options are queue', (l) => consume(l, [{ queue: "q", teamSize: 2 }])],
  ["did you mean subscribe.prefetch", (l) => consume(l, [{ queue: "q", prefetch: 2 }])],
  ["consumers must be an array, not an object", (l) => consume(l, { queue: "q" })],
  ["await openLockd", (l) => consume(Promise.resolve(l), [])],
  ['ttlMs must be a number of milliseconds, not "30s"', (l) => l.acquire("k", { ttlMs: "30s" })],
  ['maxAttempts must be a number, not "3x"', (l) => l.enqueue("q", "x", { maxAttempts: "3x" })],
  ['unknown option "retries"', (l) => l.withLease("k", work, { retries: 3 })],
  ["autoKeepAlive must be true or false, not 1", (l) => l.acquire("k", { autoKeepAlive: 1 })],
  ['"namespace" belongs in the first', (l) => l.acquire(request, { namespace: "other" })],
  ["the key is missing or empty", (l) => l.withLease({ owner: "me" }, work)],
  ["key must be a string, not a function", (l) => l.withLease(work, "k")],
  ["key must be a string, not an array", (l) => l.acquire(["k"], 5_000)],
  ["options must be an object, not 5000", (l) => l.withLease("k", 5_000, work)],
  ["work must be a function, not a promise", (l) => l.withLease("k", Promise.resolve())],
  ["runs no function; withLease does", (l) => l.acquire("k", work)],
  ["the key is missing or empty", (l) => l.withLease({ ...request, key: undefined }, work)],
  ["the key is missing or empty", (l) => l.acquire("")],
  ["needs a client of this library as its first argument", () => free("k", work)],
  ["not an instance of a class", (l) => l.enqueue("q", new Map())],
  ["not a promise", (l) => l.enqueue("q", Promise.resolve({}))],
  ["plain object (not an instance of a class), not 7", (l) => l.enqueue("q", 7)],
  ['key "locks//a"', (l) => l.withLease("locks//a", work)],
  ['key "ä?b"', (l) => l.load("ä\tb")],
  ['queue "mail:high"', (l) => l.watch("mail:high")],
  ['namespace "a/b"', (l) => l.enqueue("q", "x", { namespace: "a/b" })],
  ['openLockd takes { store: "', () => open("mem://")],
  ['unknown option "dir"', () => open({ dir: "/tmp" })],
  ['"endpoint"; did you mean endpoints', () => connect({ endpoint: "a" })],
  ["for a store, use openLockd", () => connect({ store: "mem://" })],
])("%s", async (text, mistake) => {
  const { client, lockd } = sessionFixture();
  const error = await (async () => await mistake(client))().catch((caught: unknown) => caught);
  expect(error).toBeInstanceOf(LockdError);
  expect((error as Error).message).toContain(text);
  expect(lockd.requests("acquire")).toEqual([]);
  expect(firstFrame(error)).toContain("mistakes.test.ts");
});

it("a mistake shows its line also where nobody awaits the call, of a detached method", async () => {
  const { acquire } = sessionFixture().client;
  const floats = () => acquire("a//b").catch(firstFrame);
  expect(await floats()).toContain("floats");
});

it.each<[string, (lockd: Loose) => unknown]>([
  ["delayMs", (l) => defineQueue(l, "q").enqueue({}, { delay: 1 })],
  ["workers", (l) => defineQueue(l, "q").work(work, { worker: 2 })],
  ["releaseSessions", (l) => l.close({ releaseSession: true })],
  ["timeoutMs", (l) => l.tc.islands({ timeout: 1 })],
  ["namespace", () => openTestLockd({ namespce: "a" } as Loose)],
  ["disableMtls", () => parseEndpoints("a", { disableMTLS: true })],
  ["mode", () => parseSelector("/a=1", { mod: "or" })],
  ["now", () => matchSelector({}, {}, { nowMs: 1 })],
  ["files", () => parseMutations("/a=1", { now: new Date(), file: "allow" })],
  ["bytesMax", () => applyMutations("{}", [], { byteMax: 1 }).next()],
])("a misspelt %s is refused too", async (option, mistake) => {
  await expect(Promise.try(mistake, sessionFixture().client)).rejects.toThrow(
    `did you mean ${option}`,
  );
});

it("an option that would be overridden is refused", async () => {
  const queue = defineQueue(sessionFixture().client, "q");
  expect(() => queue.work(work, { namespace: "n" })).toThrow("defineQueue sets a job's namespace");
  await expect(queue.wait("id", { namespace: "n" })).rejects.toThrow("defineQueue sets");
  await expect(openTestLockd({ store: "disk:///x" } as Loose)).rejects.toThrow("its own store");
});

it("options may be absent, undefined or inherited", async () => {
  const client: Loose = sessionFixture().client;
  const lease = await client.acquire({ ...request, waitMs: undefined }, false);
  await lease.save("kept");
  await lease.release({ rollback: undefined });
  expect(await [request.key, request.key].map(client.load).at(1)).toBe("kept");
  expect(await client.acquire(Object.create(request), {})).toMatchObject({ owner: "w1" });
});

describe.each(["inline", "never", "first"] as const)("the stack, with wire: %s", (wire) => {
  it("begins at the call that failed, also inside of the work", async ({ onTestFinished }) => {
    const server = wire === "inline" ? undefined : await startRealServer({});
    onTestFinished(() => server?.stop());
    await using lockd = server
      ? createClient({ endpoints: server.url, wire: wire as Loose })
      : await openLockd({ store: "mem://" });
    const loadsNothing = async () => void (await lockd.load("absent"));
    const takesItAgain = async () => void (await lockd.acquire("k", { waitMs: "none" }));
    const listsDeadLetter = async () => void (await lockd.queues.deadLetter("q", "none"));
    for (const call of [loadsNothing, takesItAgain, listsDeadLetter]) {
      expect(firstFrame(await lockd.withLease("k", call).catch((error) => error))).toContain(
        call.name,
      );
    }
  });
});
