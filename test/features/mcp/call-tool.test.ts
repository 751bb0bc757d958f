/** The time limits of a call, and what it leaves behind, under fake timers. */
import { expect, onTestFinished, test, vi } from "vitest";
import { Holdings } from "../../../src/features/mcp/agent.ts";
import { callTool } from "../../../src/features/mcp/call-tool.ts";
import { type Arguments, type Tool, tools } from "../../../src/features/mcp/tools.ts";
import { LockdTimeoutError, openLockd, type QueueMessage } from "../../../src/index.ts";
import { SystemClock } from "../../../src/platform/clock.ts";
import { LeaseClock } from "../../../src/platform/lease-clock.ts";

async function setUp() {
  vi.useFakeTimers({ toFake: ["Date", "performance", "setTimeout", "clearTimeout"] });
  onTestFinished(() => void vi.useRealTimers());
  const faked = new LeaseClock({ steadyMs: () => performance.now(), bootMs: undefined });
  // The engine uses a client's clock only if that is marked as manual.
  const clock = Object.assign(new SystemClock(faked), { isManual: true });
  const lockd = await openLockd({ store: "mem://", clock });
  onTestFinished(() => lockd.close());
  const holdings = new Holdings();
  const { signal } = new AbortController();
  const agent = { lockd, holdings, signal, owner: "ada", ttlMs: 600_000, closeTimeoutMs: 600_000 };
  const call = async (name: string, input: Arguments = {}) =>
    (await callTool(agent, tools[name] as Tool, input)).text;
  const takeAsBob = () => lockd.dequeue("tasks", { owner: "bob", waitMs: "none" });
  const lockAsBob = (key: string) => lockd.acquire(key, { ttlMs: 600_000, waitMs: "none" });
  return { lockd, holdings, call, takeAsBob, lockAsBob };
}

async function after(ms: number, call?: Promise<string>): Promise<string> {
  let text = "pending";
  void call?.then((result) => {
    text = result;
  });
  await vi.advanceTimersByTimeAsync(ms);
  return text;
}

/** The next call of the method has its effect, but responds late, whatever its signal says. */
function respondLate<Name extends string>(target: Record<Name, unknown>, name: Name, ms: number) {
  const original = target[name] as (...args: unknown[]) => Promise<unknown>;
  target[name] = (...args: unknown[]) => {
    target[name] = original;
    return original.apply(target, args).finally(() => new Promise((end) => setTimeout(end, ms)));
  };
}

const db = { name: "db", why: "tests" };
const entry = { name: "plan", text: "x" };
const overdue = /^The store did not respond in time, so call again.*\nYou now hold nothing\.$/;

test.for([
  ["lock", { ...db, wait_seconds: 300 }],
  ["take_task", { wait_seconds: "300" }],
  ["write_note", entry],
] as const)(
  "%s waits until 45 s after its start, and takes nothing later",
  async ([name, input]) => {
    const { lockd, holdings, call, takeAsBob, lockAsBob } = await setUp();
    const leases = [await lockAsBob("db"), await lockAsBob("notes/plan")];
    respondLate(holdings, "check", 10_000);
    const waiting = call(name, input);
    expect(await after(44_500, waiting)).toBe("pending");
    expect(await after(1_000, waiting)).toContain("at most 45 s, so call again");
    for (const lease of leases) await lease.release();
    await lockd.enqueue("tasks", "first");
    await after(5_000);
    expect(await lockAsBob("db")).toMatchObject({ fencingToken: 2 });
    expect(await takeAsBob()).toMatchObject({ attempts: 1 });
    expect(await call("read_note", { name: "plan" })).toContain("is empty");
  },
);

test("writers of one note do not add up their waits", async () => {
  const { call, lockAsBob } = await setUp();
  await lockAsBob("notes/plan");
  const all = Promise.all([1, 2, 3].map(() => call("write_note", entry))).then(String);
  expect((await after(45_500, all)).match(/is locked/g)).toHaveLength(3);
});

test("a request that times out is not blamed on the arguments", async () => {
  const { lockd, call } = await setUp();
  vi.spyOn(lockd, "describe").mockRejectedValue(new LockdTimeoutError("timeout", "no response"));
  expect(await call("lock", db)).toContain("Call again soon");
});

test("a lock that arrives after the time limit is released", async () => {
  const { lockd, call, lockAsBob } = await setUp();
  respondLate(lockd, "tryAcquire", 70_000);
  expect(await after(48_000, call("lock", db))).toMatch(overdue);
  await after(30_000);
  expect(await lockAsBob("db")).toMatchObject({ fencingToken: 2 });
});

test("a task that arrives after the time limit goes back", async () => {
  const { lockd, call, takeAsBob } = await setUp();
  await lockd.enqueue("tasks", "first");
  respondLate(lockd, "dequeue", 70_000);
  expect(await after(48_000, call("take_task"))).toMatch(overdue);
  await after(30_000);
  expect(await takeAsBob()).toMatchObject({ attempts: 2, failureAttempts: 0 });
});

test("an unlock that ran out of time does not release what it has named as held", async () => {
  const { lockd, call, lockAsBob } = await setUp();
  await call("lock", db);
  respondLate(lockd, "describe", 70_000);
  expect(await after(48_000, call("unlock", { name: "DB" }))).toContain('now hold the lock "db"');
  await after(30_000);
  await expect(lockAsBob("db")).rejects.toMatchObject({ code: "waiting" });
});

test("a task whose finish fails after the time limit goes back, and counts as lost", async () => {
  const { lockd, holdings, call, takeAsBob } = await setUp();
  const { messageId: id } = await lockd.enqueue("tasks", "first");
  await call("take_task");
  const message = holdings.find(id)?.message as QueueMessage;
  vi.spyOn(message, "ack").mockRejectedValue(new Error("no response"));
  respondLate(message, "ack", 70_000);
  expect(await after(48_000, call("finish_task", { id, outcome: "done" }))).toMatch(overdue);
  await after(30_000);
  expect(await takeAsBob()).toMatchObject({ messageId: id });
  expect(await call("read_note", { name: "plan" })).toMatch(/^LOST: the task/);
});

test.for([
  ["breaks off", 100, () => Promise.reject(new Error("truncated"))],
  ["stalls", 48_100, () => new Promise<never>(() => {})],
] as const)("a task whose payload %s goes back", async ([, ms, pull]) => {
  const { lockd, call, takeAsBob } = await setUp();
  await lockd.enqueue("tasks", "first");
  const message = await lockd.dequeue("tasks", { owner: "ada", visibilityMs: 600_000 });
  Object.assign(message?.payload ?? {}, { stream: () => new ReadableStream({ pull }) });
  vi.spyOn(lockd, "dequeue").mockResolvedValueOnce(message);
  expect(await after(ms, call("take_task"))).toMatch(/\nYou now hold nothing\.$/);
  expect(await takeAsBob()).toMatchObject({ attempts: 2, failureAttempts: 0 });
});

test("a finish that ran out of time does not end the task that it has named as held", async () => {
  const { lockd, holdings, call } = await setUp();
  const { messageId: id } = await lockd.enqueue("tasks", "first");
  await call("take_task");
  vi.spyOn(lockd.queues, "list").mockImplementationOnce(async function* () {
    yield* await new Promise<never[]>((end) => setTimeout(end, 70_000, []));
  });
  const finishing = call("finish_task", { id, outcome: "done", result: "passed" });
  expect(await after(48_000, finishing)).toContain("now hold the task");
  await after(30_000);
  expect(holdings.find(id)).toBeDefined();
});

test("a second lock is a repeat with the same reason, and is refused with another", async () => {
  const { lockd, call } = await setUp();
  await call("lock", db);
  const refusal = /^Refused: the lock "db" is held in your session for "tests"/;
  expect(await call("lock", { name: "db", why: "fixtures" })).toMatch(refusal);
  expect(await call("lock", { name: "DB", why: "fixtures", wait_seconds: 5 })).toMatch(refusal);
  expect(await call("lock", { name: "db" })).toMatch(/^Change the arguments. why/);
  expect(await call("lock", db)).toMatch(/^You hold the lock "db" already/);
  expect(await lockd.describe("db")).toMatchObject({ owner: "ada: tests" });
  await call("unlock", { name: "db" });
  expect(await call("lock", { name: "db", why: "fixtures" })).toContain("fencing token 2");
});

test.for(["db", "DB"])("of two calls that wait for db and %s, one gets it", async (name) => {
  const { call, lockAsBob } = await setUp();
  const lease = await lockAsBob("db");
  const first = call("lock", { ...db, wait_seconds: 5 });
  const second = call("lock", { name, why: "fixtures", wait_seconds: 5 });
  await after(1_000);
  await lease.release();
  expect(await after(5_000, first)).toMatch(/^You hold the lock "db", with/);
  expect(await after(0, second)).toMatch(/^(Refused|Another call)/);
});

test("of two calls at once for one task, one gets it", async () => {
  const { call } = await setUp();
  await call("add_task", { text: "x" });
  const texts = await Promise.all([call("take_task"), call("take_task")]);
  expect(texts.filter((text) => text.startsWith("You hold the task"))).toHaveLength(1);
});
