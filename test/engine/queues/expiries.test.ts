/** What watchers and the log learn of messages whose TTL has ended. */
import { expect, test } from "vitest";
import type { EnqueueRequest } from "../../../src/api/queues.ts";
import { ExpiryLog } from "../../../src/engine/queues/expiry-log.ts";
import type { QueueId } from "../../../src/engine/queues/message.ts";
import { silentTelemetry, type Telemetry } from "../../../src/ports/telemetry.ts";
import { testEngine } from "../../support/test-engine.ts";

const queue = "jobs";

function setUp() {
  const lines: string[] = [];
  const warn: Telemetry["warn"] = (_sys, event, fields) => {
    if (event === "queue.expired") lines.push(`${fields?.queue ?? "others"} ${fields?.count}`);
  };
  const telemetry = { ...silentTelemetry, warn };
  const { engine, clock } = testEngine({ telemetry });
  const put = (request?: EnqueueRequest) =>
    engine.queues.enqueue({ queue, ttlSeconds: 1, ...request }, Buffer.from("x"));
  const take = () => engine.queues.dequeue({ queue, owner: "w", waitSeconds: -1 }).catch(() => []);
  const sweep = () => engine.sweep({ opsMax: 100, signal: undefined });
  return { engine, clock, telemetry, lines, put, take, sweep };
}

test.for(["take", "sweep"] as const)("a dead worker's job is expired, found by %s", async (by) => {
  const { engine, clock, put, ...calls } = setUp();
  await put();
  await calls.take();
  for await (const { kind, outcome } of await engine.observation.changes({ queue })) {
    if (kind === "ready") await clock.advance(40_000).then<unknown>(calls[by]);
    if (kind !== "queue_settled") continue;
    expect(outcome).toBe("expired");
    break;
  }
  await engine.close();
  expect(calls.lines).toEqual(["jobs 1"]);
});

test("each queue logs once a minute and at the close, also without a consumer", async () => {
  const { engine, clock, lines, put, sweep } = setUp();
  const expire = async (...requests: EnqueueRequest[]) => {
    for (const request of requests) await put(request);
    await clock.advance(1_000);
    await sweep();
    await clock.advance(1_000);
  };
  await expire({}, { delaySeconds: 86_400 });
  await expire({}, {}, {}, { queue: "mails" });
  await clock.advance(57_999);
  expect(lines.splice(0)).toEqual(["jobs 2", "mails 1"]);
  await clock.advance(1);
  await expire({});
  expect(lines.splice(0)).toEqual(["jobs 3"]);
  await engine.close();
  expect(lines).toEqual(["jobs 1"]);
});

test("neither a late ack nor a cancel counts", async () => {
  const { engine, clock, lines, put, take, sweep } = setUp();
  await put({ group: "g" });
  const { messageId } = await put({ group: "g" });
  const [first] = await take();
  await engine.queues.cancel({ queue, messageId });
  await clock.advance(2_000);
  await sweep();
  await engine.queues.ack({ ...first });
  await sweep();
  await engine.close();
  expect(lines).toEqual([]);
});

test("an occurrence that its schedule's TTL drops counts", async () => {
  const { engine, clock, lines, take } = setUp();
  await engine.schedules.add({ name: "s", queue, cron: "0 * * * *", ttlMs: 1_000 });
  await clock.advance(3_602_000);
  await take();
  await engine.close();
  expect(lines).toEqual(["jobs 1"]);
});

test("an occurrence that is skipped for an overlap does not count", async () => {
  const { engine, clock, lines, take } = setUp();
  const options = { cron: "0 * * * *", ttlMs: 86_400_000, noOverlap: true };
  await engine.schedules.add({ name: "s", queue, ...options });
  await clock.advance(3_600_000);
  const [first] = await take();
  await engine.queues.nack({ ...first, delaySeconds: 7_200 });
  await clock.advance(3_600_000);
  expect(await take()).toEqual([]);
  await engine.close();
  expect(lines).toEqual([]);
});

test("queues of the same name in two namespaces have separate counts", async () => {
  const { engine, clock, lines, put, sweep } = setUp();
  for (const namespace of ["a", "b"]) await put({ namespace });
  await clock.advance(1_000);
  await sweep();
  await engine.close();
  expect(lines).toEqual(["jobs 1", "jobs 1"]);
});

test("too many queues share a count, until the quiet ones are forgotten", () => {
  const { clock, telemetry, lines } = setUp();
  // The manual clock would take seconds for this many timers.
  const timers: (() => void)[] = [];
  clock.schedule = (_delayMs, run) => {
    timers.push(run);
    return { cancel() {} };
  };
  const log = new ExpiryLog({ clock, telemetry });
  const add = (name: string) => log.add({ namespace: "n", queue: name } as QueueId);
  for (let index = 0; index < 10_003; index += 1) add(`q${index}`);
  for (const run of timers) run();
  add("next");
  log.close();
  add("late");
  expect(lines.slice(10_000)).toEqual(["others 3", "next 1", "late 1"]);
});
