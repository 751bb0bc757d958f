/** A real engine as the dashboard sees it. */
import { afterEach, expect, test, vi } from "vitest";
import { failure } from "../../../src/api/errors.ts";
import type { Lockd } from "../../../src/api/lockd.ts";
import type { Engine } from "../../../src/engine/engine.ts";
import type { Snapshot } from "../../../src/tui/source/dashboard-source.ts";
import { lockdSource } from "../../../src/tui/source/lockd-source.ts";
import { testEngine } from "../../support/test-engine.ts";
import { sampleLease, sampleSnapshot } from "../support/sample-data.ts";

const { signal } = new AbortController();
const open: Engine[] = [];
afterEach(async () => {
  await Promise.all(open.splice(0).map((engine) => engine.close()));
});

function made() {
  const { engine, clock } = testEngine();
  open.push(engine);
  const about = { mode: "inline", store: "mem://", version: "9.9.9" } as const;
  return { engine, clock, source: lockdSource(engine, about) };
}

const everything = {
  namespaces: [],
  after: undefined,
  limit: 200,
  order: "expiry",
  filter: "",
} as const;

test("a snapshot identifies the lockd and lists the parts that failed", async () => {
  const { source } = made();
  const snapshot = await source.poll(everything, signal);
  expect(snapshot).toMatchObject({ version: "9.9.9", tc: { mode: "local" }, draining: false });
});

test.each([
  ["JSON", '{"a":[1,{"b":1e400}]}', "", '      "b": 1e400'],
  ["too long", JSON.stringify("x".repeat(600_000)), "the first 262144", `"${"x".repeat(262_143)}`],
])("a key's page has its holder and its state: %s", async (_name, body, remark, text) => {
  const { engine, source } = made();
  const lease = await engine.acquire({ key: "orders", owner: "web-7" });
  await engine.update({ ...lease, release: "commit" }, Buffer.from(body));
  await engine.acquire({ key: "orders", owner: "web-8" });
  expect(await source.detail({ kind: "key", namespace: "", key: "orders" }, signal)).toMatchObject({
    status: { owner: "web-8", fencingToken: 2 },
    state: { bytes: body.length, remark, lines: expect.arrayContaining([text]) },
  });
});

test("the page of a key that was never acquired", async () => {
  const detail = await made().source.detail({ kind: "key", namespace: "", key: "never" }, signal);
  expect(detail).toMatchObject({ status: { held: false }, state: undefined });
});

test("a held key with a namespace prefix does not show the state of another key", async () => {
  const { engine, source } = made();
  const short = await engine.acquire({ namespace: "orders", key: "7", owner: "web-7" });
  await engine.update({ ...short, release: "commit" }, Buffer.from("{}"));
  await engine.acquire({ namespace: "orders", key: "/orders/7", owner: "web-8" });
  const detail = await source.detail({ kind: "key", namespace: "orders", key: "orders/7" }, signal);
  expect(detail).toMatchObject({ status: { key: "orders/7", owner: "web-8" }, state: undefined });
});

test("a release takes the lease away and throws away what it staged", async () => {
  const { engine, source } = made();
  const lease = await engine.acquire({ key: "orders", owner: "web-7" });
  await engine.update(lease, Buffer.from("{}"));
  const row = sampleLease(0, { ...lease, acquiredAtUnix: 0, remainingMs: 1 });
  const action = { kind: "release", lease: row } as const;
  expect(await source.act(action, signal)).toBe("released default/orders");
  const status = await engine.status({ key: "orders" });
  expect(status).toMatchObject({ held: false, version: 0 });
});

test("a lease that has expired is not reported as released", async () => {
  const { engine, clock, source } = made();
  const lease = await engine.acquire({ key: "orders", owner: "crashed", ttlSeconds: 5 });
  await clock.advance(6_000);
  const row = sampleLease(0, { ...lease, acquiredAtUnix: 0, remainingMs: 1 });
  expect(await source.act({ kind: "release", lease: row }, signal)).toBe(
    "nothing was changed: that lease of default/orders had ended",
  );
});

test("a release with an old token is refused: somebody else has the key by now", async () => {
  const { engine, source } = made();
  const old = await engine.acquire({ key: "orders", owner: "web-7" });
  await engine.release(old);
  await engine.acquire({ key: "orders", owner: "web-8" });
  const row = sampleLease(0, { ...old, acquiredAtUnix: 0, remainingMs: 1 });
  expect(await source.act({ kind: "release", lease: row }, signal)).toBe(
    "nothing was changed: that lease of default/orders had ended",
  );
  expect(await engine.status({ key: "orders" })).toMatchObject({ held: true, owner: "web-8" });
});

test("a release finds a held key that begins with its namespace", async () => {
  const { engine, source } = made();
  const short = { namespace: "orders", key: "7", owner: "web-7" };
  await engine.update({ ...(await engine.acquire(short)), release: "commit" }, Buffer.from("{}"));
  await engine.acquire(short);
  const lease = await engine.acquire({ namespace: "orders", key: "/orders/7", owner: "web-8" });
  const row = sampleLease(0, { ...lease, key: "orders/7", acquiredAtUnix: 0, remainingMs: 1 });
  expect(await source.act({ kind: "release", lease: row }, signal)).toBe(
    "released orders/orders/7",
  );
  expect(await engine.status({ namespace: "orders", key: "7" })).toMatchObject({ held: true });
});

const jobs = { namespace: "default", queue: "jobs" } as const;

async function buried(engine: Engine, payload: string | Buffer): Promise<string> {
  await engine.queues.enqueue({ ...jobs, maxAttempts: 1 }, Buffer.from(payload));
  const [delivery] = await engine.queues.dequeue({ ...jobs, owner: "w", waitSeconds: -1 });
  if (delivery === undefined) throw new Error("nothing was delivered");
  await engine.queues.nack({ ...delivery, lastError: "broken" });
  return delivery.messageId;
}

test("a message's page follows it from the dead letters into the queue and out of it", async () => {
  const { engine, source } = made();
  const messageId = await buried(engine, '{ "to": "a b" }');
  await buried(engine, "other");
  const { letters } = await source.poll(everything, signal);
  expect(letters).toMatchObject([{ ...jobs, messageId, lastError: { previous: "broken" } }, jobs]);
  const page = () => source.detail({ kind: "message", ...jobs, messageId }, signal);
  const payload = { lines: ["{", '  "to": "a b"', "}"] };
  expect(await page()).toMatchObject({ message: { failureAttempts: 1 }, payload });
  const action = { kind: "redrive", ...jobs, messageId, count: 1, isAtLeast: false } as const;
  expect(await source.act(action, signal)).toBe("put back 1 dead letter of default/jobs");
  expect(await page()).toMatchObject({
    message: { state: "ready" },
    payload,
    summary: { dead: 1 },
  });
  const [delivery] = await engine.queues.dequeue({ ...jobs, owner: "w", waitSeconds: -1 });
  await engine.queues.ack({ ...delivery });
  expect(await page()).toMatchObject({ message: undefined });
});

test("a payload that is not text is shown in hex", async () => {
  const { engine, source } = made();
  const messageId = await buried(engine, Buffer.from([0x89, 0x50, 0x4e, 0x47, 0x1b]));
  const detail = await source.detail({ kind: "message", ...jobs, messageId }, signal);
  expect(detail).toMatchObject({ payload: { remark: "not text, in hex", lines: ["89504e47 1b"] } });
});

test("no more dead letters are deleted than the question named", async () => {
  const { engine, source } = made();
  for (const text of ["a", "b", "died after the question"]) await buried(engine, text);
  const action = { kind: "purge", ...jobs, count: 2, isAtLeast: false } as const;
  expect(await source.act(action, signal)).toBe("deleted 2 dead letters of default/jobs");
  expect((await engine.queues.deadLetters(jobs)).letters).toMatchObject([{ payloadBytes: 23 }]);
});

test("a letter that is gone meanwhile is not counted, and any other failure is reported", async () => {
  const { engine, source } = made();
  for (const text of ["a", "b"]) await buried(engine, text);
  const action = { kind: "purge", ...jobs, count: 2, isAtLeast: false } as const;
  const purge = vi.spyOn(engine.queues, "purge");
  purge.mockRejectedValueOnce(failure("message_not_found", "gone"));
  expect(await source.act(action, signal)).toBe("deleted 1 dead letter of default/jobs");
  purge.mockRejectedValueOnce(failure("store_unavailable", "down"));
  await expect(source.act(action, signal)).rejects.toMatchObject({ code: "store_unavailable" });
});

test("a retry of all reports a message that cannot be read", async () => {
  const { engine, source } = made();
  const damaged = [{ messageId: "m7", detail: "checksum" }];
  vi.spyOn(engine.queues, "retry").mockResolvedValue({ retried: 0, damaged });
  const action = { kind: "retryAll", ...jobs, waiting: "1" } as const;
  await expect(source.act(action, signal)).rejects.toMatchObject({ code: "store_corrupt" });
});

test("a letter that died after the question stays, though its message is the oldest", async () => {
  const { engine, clock, source } = made();
  await engine.queues.enqueue({ ...jobs, maxAttempts: 1 }, Buffer.from("slow"));
  const [slow] = await engine.queues.dequeue({ ...jobs, owner: "w", waitSeconds: -1 });
  for (let at = 0; at < 51; at += 1) await buried(engine, "counted");
  const diedByUnix = Math.floor(clock.wallMs() / 1000);
  await clock.advance(1_000);
  await engine.queues.nack({ ...slow });
  const action = { kind: "purge", ...jobs, count: 51, isAtLeast: false, diedByUnix } as const;
  expect(await source.act(action, signal)).toBe("deleted 51 dead letters of default/jobs");
  expect((await engine.queues.deadLetters(jobs)).letters).toMatchObject([{ payloadBytes: 4 }]);
});

test("a release ends no more leases of a transaction than its question said", async () => {
  const { engine, source } = made();
  const txnId = "dcnp49fcl8j50crv62g0";
  const lease = sampleLease(0, await engine.acquire({ key: "a", owner: "w", txnId }));
  await engine.update(await engine.acquire({ key: "b", owner: "w", txnId }), Buffer.from("1"));
  await expect(source.act({ kind: "release", lease }, signal)).rejects.toThrow("has 2 keys");
  expect(await engine.status({ key: "b" })).toMatchObject({ held: true });
  await source.act({ kind: "release", lease, count: 2 }, signal);
  expect(await engine.status({ key: "b" })).toMatchObject({ held: false });
});

/** Wraps the engine with a fake overview. */
function observed(overview: () => Promise<Snapshot>) {
  const { engine, clock } = made();
  const lockd = {
    observation: { overview, messages: async () => ({ messages: [], more: false }) },
    queues: engine.queues,
    schedules: engine.schedules,
    transactions: engine.transactions,
  } as unknown as Lockd;
  const about = { mode: "server", store: "", version: undefined } as const;
  return { engine, clock, source: lockdSource(lockd, about, () => clock.wallMs()) };
}

test("an overview is shown as it is", async () => {
  const { source } = observed(async () => sampleSnapshot({ mode: "inline" }));
  expect(await source.poll(everything, signal)).toEqual(
    sampleSnapshot({ mode: "server", schedules: [], moreSchedules: false }),
  );
});

test("a failure of the overview fails the poll", async () => {
  const { source } = observed(() => Promise.reject(failure("shutdown_draining", "ends")));
  await expect(source.poll(everything, signal)).rejects.toMatchObject({
    code: "shutdown_draining",
  });
});

test("a redrive keeps the order of a group whose first payload is large", async () => {
  const { engine, source } = made();
  const takeSize = async (settle: "ack" | "nack"): Promise<number | undefined> => {
    const [delivery] = await engine.queues.dequeue({ ...jobs, owner: "w", waitSeconds: 1 });
    await engine.queues[settle]({ ...delivery });
    return delivery?.payloadBytes;
  };
  for (const size of [9_000, 1]) {
    await engine.queues.enqueue({ ...jobs, group: "g", maxAttempts: 1 }, Buffer.alloc(size));
    await takeSize("nack");
  }
  await source.act({ kind: "redrive", ...jobs, count: 2, isAtLeast: false }, signal);
  expect([await takeSize("ack"), await takeSize("ack")]).toEqual([9_000, 1]);
});

test("a redrive does not wait for the letters of other groups, or without one", async () => {
  const { engine, source } = made();
  for (const group of [undefined, undefined, "a", "b"]) {
    await engine.queues.enqueue({ ...jobs, group, maxAttempts: 1 }, Buffer.alloc(1));
    const [delivery] = await engine.queues.dequeue({ ...jobs, owner: "w", waitSeconds: 1 });
    await engine.queues.nack({ ...delivery });
  }
  const redrive = engine.queues.redrive.bind(engine.queues);
  const begunAtEnds: number[] = [];
  const calls = vi.spyOn(engine.queues, "redrive").mockImplementation(async (request) => {
    const result = await redrive(request);
    begunAtEnds.push(calls.mock.calls.length);
    return result;
  });
  await source.act({ kind: "redrive", ...jobs, count: 4, isAtLeast: false }, signal);
  expect(begunAtEnds).toEqual([4, 4, 4, 4]);
});
