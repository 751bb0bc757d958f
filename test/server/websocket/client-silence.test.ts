/** What a server does with the calls of a WebSocket client that sends nothing. */
import { beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { SystemClock } from "../../../src/platform/clock.ts";
import { RawWebSocket } from "../../support/raw-websocket.ts";
import { startRealServer } from "../../support/real-server.ts";
import { until } from "../../support/until.ts";

beforeEach(() => {
  vi.useFakeTimers({ toFake: ["setInterval", "clearInterval"] });
  return () => vi.useRealTimers();
});

const held = { key: "k", owner: "w", ttl_seconds: 600, block_seconds: 0 };
const empty = { queue: "q", owner: "w", wait_seconds: 0 };

async function served({ autoPong = false } = {}) {
  const clock = new SystemClock();
  const server = await startRealServer({ clock });
  onTestFinished(() => server.stop());
  const { lockd } = server;
  const keys = ["k", "k/1", "k/2"];
  const [lease] = await Promise.all(
    keys.map((key) => lockd.acquire({ key, owner: "holder", ttlSeconds: 600 })),
  );
  const client = await RawWebSocket.open(server.url, { autoPong });
  const waiters = async () => (await lockd.status({ key: "k" })).waiters ?? 0;
  const consumers = async () => (await lockd.queues.stats({ queue: "q" })).waitingConsumers;
  return { server, clock, lockd, lease, client, waiters, consumers };
}

/** The first check finds the client's last bytes, and the others find none. */
function staySilent(seconds: number): void {
  vi.advanceTimersByTime(5_000 + seconds * 1_000);
}

test.each([
  ["acquire", held, "use_http"],
  ["x.await-slot", { key: "k", owner: "w", slots: 2 }, "use_http"],
  ["queue.dequeue", empty, "use_http"],
  ["queue.dequeueWithState", empty, "use_http"],
  ["queue.subscribe", { ...empty, wait_seconds: 600 }, "use_http"],
])("after 30 s, %s %j ends with %s", async (name, request, error) => {
  const { client, waiters, consumers } = await served();
  client.send([1, name, request]);
  await client.call("status", { key: "k" });
  staySilent(25);
  await client.call("status", { key: "k" });
  expect(client.of(1)).toEqual([]);
  staySilent(30);
  expect(await client.answer(1)).toMatchObject({ error });
  expect([await waiters(), await consumers()]).toEqual([0, 0]);
  expect(await client.call("status", { key: "k" })).toMatchObject({ owner: "holder" });
});

/** A limited wait for a key, whose client has fallen silent. */
async function suspendedAcquire() {
  const given = await served();
  const { client, lockd, lease, waiters, clock } = given;
  client.send([1, "acquire", { ...held, block_seconds: 600 }]);
  await until(async () => (await waiters()) === 1);
  const schedule = vi.spyOn(clock, "schedule");
  staySilent(30);
  const [, reachLimit] = await until(
    () => schedule.mock.calls.find(([delayMs]) => delayMs > 400_000 && delayMs <= 600_000) ?? false,
  );
  return { ...given, reachLimit, free: () => lockd.release(lease as never) };
}

test("a limited wait gets no key during its silence, but a free one at its limit", async () => {
  const { client, lockd, free, reachLimit } = await suspendedAcquire();
  await free();
  staySilent(60);
  expect(await lockd.status({ key: "k" })).toMatchObject({ fencingToken: 1 });
  reachLimit();
  expect(await client.answer(1)).toMatchObject({ owner: "w", fencing_token: 2 });
});

test("the time that it has waited before its silence counts towards that limit", async () => {
  const { client, clock, waiters } = await served();
  client.send([1, "acquire", { ...held, block_seconds: 600 }]);
  await until(async () => (await waiters()) === 1);
  const monotonicMs = clock.monotonicMs.bind(clock);
  vi.spyOn(clock, "monotonicMs").mockImplementation(() => (monotonicMs() + 600_000) as never);
  staySilent(30);
  expect(await client.answer(1)).toMatchObject({ error: "waiting" });
});

test("it fails at its limit if the key is still held", async () => {
  const { client, waiters, reachLimit } = await suspendedAcquire();
  reachLimit();
  expect([await client.answer(1), await waiters()]).toMatchObject([{ error: "waiting" }, 0]);
});

test("it gets a free key as soon as its client is back", async () => {
  const { client, free } = await suspendedAcquire();
  await free();
  client.socket.pong();
  expect(await client.answer(1)).toMatchObject({ owner: "w", fencing_token: 2 });
});

test("it joins the line again if its client is back while the key is held", async () => {
  const { client, free, waiters } = await suspendedAcquire();
  client.socket.pong();
  await until(async () => (await waiters()) === 1);
  await free();
  expect(await client.answer(1)).toMatchObject({ owner: "w", fencing_token: 2 });
});

test.each([
  { backAtMs: 590_500, blockSeconds: 10 },
  { backAtMs: 590_500, blockSeconds: 9.5, context: { exact_seconds: "block_seconds=600" } },
  // In the protocol, 0 would mean a wait without a limit.
  { backAtMs: 600_000, blockSeconds: -1 },
])("it waits only for the rest of its limit: %j", async ({ backAtMs, blockSeconds, context }) => {
  const { client, clock, lockd, waiters } = await served();
  const startMs = Math.ceil(clock.monotonicMs());
  const monotonicMs = vi.spyOn(clock, "monotonicMs").mockReturnValue(startMs as never);
  client.send([1, "acquire", { ...held, block_seconds: 600 }, context ?? {}]);
  await until(async () => (await waiters()) === 1);
  staySilent(30);
  await until(async () => (await waiters()) === 0);
  const acquire = vi.spyOn(lockd, "acquire");
  monotonicMs.mockReturnValue((startMs + backAtMs) as never);
  client.socket.pong();
  const [request] = await until(() => acquire.mock.lastCall ?? false);
  monotonicMs.mockRestore();
  expect(request).toMatchObject({ blockSeconds });
});

test("it does not hold up a server that stops", async () => {
  const { client, server } = await suspendedAcquire();
  await server.stop();
  expect(await client.answer(1)).toMatchObject({ error: "use_http" });
});

test.each(["queue.subscribe", "queue.subscribeWithState"])(
  "%s gets nothing while its client is silent, each time, and goes on at its pong",
  async (name) => {
    const { client, lockd, consumers } = await served();
    client.send([1, name, { ...empty, page_size: 4 }, { window: 4 }]);
    for (const round of [1, 2]) {
      await until(async () => (await consumers()) === 1);
      staySilent(60);
      await until(async () => (await consumers()) === 0);
      await lockd.queues.enqueue({ queue: "q" }, Buffer.from("x"));
      expect(await lockd.queues.stats({ queue: "q" })).toMatchObject({ pendingCandidates: 1 });
      client.socket.pong();
      await until(() => client.of(1).length === 1 + round);
    }
    expect(client.of(1)).toMatchObject([[null], [{ attempts: 1 }], [{ attempts: 1 }]]);
  },
);

/** A subscription that has its first message, and is then suspended. */
async function suspended(request: object, window: number) {
  const { client, lockd } = await served();
  const send = () => lockd.queues.enqueue({ queue: "q" }, Buffer.from("x"));
  await Promise.all([send(), send()]);
  const subscribe = vi.spyOn(lockd.queues, "subscribe");
  client.send([1, "queue.subscribe", { ...empty, ...request }, { window }]);
  const [delivery] = await until(() => client.of(1)[1] ?? false);
  staySilent(30);
  return { client, lockd, subscribe, delivery: Object(delivery) };
}

test("a suspended subscription keeps its message, and goes on when it has room", async () => {
  const { client, subscribe, delivery } = await suspended({ wait_seconds: 1 }, 1);
  const { message_id, lease_id, fencing_token, meta_etag } = delivery;
  const claim = { queue: "q", message_id, lease_id, fencing_token, meta_etag };
  expect(await client.call("queue.ack", claim)).toMatchObject({ acked: true });
  // A check notices the call as well as a pong would have.
  vi.advanceTimersByTime(5_000);
  await client.call("status", { key: "k" });
  expect(subscribe).toHaveBeenCalledTimes(1);
  client.send([1, 1]);
  await until(() => client.of(1).length === 3);
  expect(subscribe.mock.lastCall?.[0]).toMatchObject({ waitSeconds: 0 });
});

test("a suspended subscription that does not wait ends when nothing is left", async () => {
  const { client, lockd } = await suspended({ wait_seconds: -1 }, 1);
  await lockd.queues.dequeue({ queue: "q", owner: "other" });
  client.socket.pong();
  client.send([1, 1]);
  expect(await until(() => client.of(1)[2] ?? false)).toEqual([]);
});

test("a suspended subscription ends when it is cancelled, or its server stops", async () => {
  const cancelled = await suspended({}, 4);
  cancelled.client.send([1]);
  expect(await until(() => cancelled.client.of(1)[2] ?? false)).toEqual([]);

  const { client, server, consumers } = await served();
  client.send([1, "queue.subscribe", empty]);
  await until(async () => (await consumers()) === 1);
  staySilent(30);
  await until(async () => (await consumers()) === 0);
  await server.stop();
  expect(await client.answer(1)).toMatchObject({ error: "use_http" });
});

test("a lease that was granted just before the wait ended is sent", async () => {
  const { client, lockd } = await served();
  const acquire = lockd.acquire.bind(lockd);
  vi.spyOn(lockd, "acquire").mockImplementation(async (request, call) => {
    const lease = await acquire(request, call);
    staySilent(30);
    return lease;
  });
  const granted = await client.call("acquire", { ...held, key: "free" });
  expect(granted).toMatchObject({ owner: "w", fencing_token: 1 });
});

test("a watch and the wait for a job's outcome go on", async () => {
  const { client, lockd } = await served();
  const { messageId } = await lockd.queues.enqueue({ queue: "q" }, Buffer.from("x"));
  client.send(
    [1, "queue.watch", { queue: "q" }],
    [2, "queue.outcome", { queue: "q", message_id: messageId, wait_seconds: 30 }],
    [3, "acquire", held],
  );
  await until(() => client.of(1).length === 2);
  staySilent(60);
  await client.answer(3);
  await client.call("status", { key: "k" });
  expect([client.of(1).length, client.of(2)]).toEqual([2, []]);
});

test("a client that responds to pings keeps its place, and only a waiter gets them", async () => {
  const { client, waiters } = await served({ autoPong: true });
  let pings = 0;
  client.socket.on("ping", () => (pings += 1));
  await client.call("status", { key: "k" });
  staySilent(60);
  client.send([1, "acquire", held]);
  await until(async () => (await waiters()) === 1);
  expect(pings).toBe(0);
  for (const round of [1, 2, 3]) {
    staySilent(25);
    await until(() => pings === round);
    // The response to this ping shows that the server has read the pong before it.
    await new Promise((resolve) => client.socket.once("pong", resolve).ping());
  }
  expect([client.of(1), await waiters()]).toEqual([[], 1]);
});

test("a client that reads nothing is silent too, however much is unsent", async () => {
  const { client, lockd, waiters } = await served();
  const lease = await lockd.acquire({ key: "large", owner: "w", ttlSeconds: 600 });
  await lockd.update({ ...lease, release: "commit" }, Buffer.from(`"${"x".repeat(60_000)}"`));
  client.socket.pause();
  const reads = Array.from({ length: 500 }, (_, at) => [
    at + 2,
    "get",
    { key: "large", public: true },
  ]);
  client.send(...reads, [1, "acquire", held]);
  await until(async () => (await waiters()) === 1);
  staySilent(30);
  await until(async () => (await waiters()) === 0);
});

test("the checks end with the connection", async () => {
  const { client } = await served();
  const timers = vi.getTimerCount();
  client.socket.terminate();
  await until(() => vi.getTimerCount() === timers - 1);
});
