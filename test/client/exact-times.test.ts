/** Milliseconds mean milliseconds, on every way to the engine. Its clock stands still. */
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, it, onTestFinished } from "vitest";
import { createClient } from "../../src/index.ts";
import { startRealServer } from "../support/real-server.ts";
import { ok } from "../support/scripted-server.ts";
import { testEngine } from "../support/test-engine.ts";
import { until } from "../support/until.ts";
import { leaseResponse, serve } from "./transports/http/http-fixture.ts";

const mine = { key: "k", owner: "me" };
const theirs = { key: "k", owner: "them", ttlMs: 5_000, waitMs: "none" } as const;
const now = { owner: "me", waitMs: "none" } as const;

async function start(way: "inline" | "never" | "first") {
  const { engine, clock } = testEngine();
  await clock.advance(123);
  if (way === "inline")
    return { client: createClient({ transport: engine }), clock, engine, url: "" };
  const { url, stop } = await startRealServer({ serverOptions: { lockd: engine } });
  const client = createClient({ endpoints: url, wire: way });
  onTestFinished(() => client.close().then(stop));
  return { client, clock, engine, url };
}

describe.each(["inline", "never", "first"] as const)("wire: %s", (way) => {
  it("a lease ends to the millisecond, also after a renewal", async () => {
    const { client, clock } = await start(way);
    for (const ttlMs of [300, 1_000, 1_500]) {
      const lease = await client.acquire({ ...mine, ttlMs });
      expect(lease.expiresAt.getTime()).toBe(clock.wallMs() + ttlMs);
      await clock.advance(ttlMs - 1);
      expect((await lease.keepAlive()).getTime()).toBe(clock.wallMs() + ttlMs);
      await lease.save("lost");
      await clock.advance(ttlMs - 1);
      await expect(client.acquire(theirs)).rejects.toMatchObject({ code: "waiting" });
      await clock.advance(1);
      await expect(lease.release()).rejects.toMatchObject({ name: "LeaseLostError" });
      await (await client.acquire(theirs)).release();
    }
  });

  it("a wait of 200 ms ends then, and a waiter gets a short lease when it ends", async () => {
    const { client, clock, engine } = await start(way);
    const waiters = () => until(async () => (await engine.status({ key: "k" })).waiters === 1);
    await client.acquire({ ...mine, ttlMs: 300 });
    const short = client.acquire({ ...theirs, waitMs: 200, backoff: { baseMs: 1_000 } });
    short.catch(() => {});
    await waiters();
    // The client's clock runs. With time left it may ask again, and the engine would never respond.
    await sleep(210);
    await clock.advance(200);
    await expect(short).rejects.toMatchObject({ code: "acquire_timeout" });
    const patient = client.acquire({ ...theirs, waitMs: "forever" });
    await waiters();
    await clock.advance(100);
    expect((await patient).owner).toBe("them");
  });

  it("delay, visibility, extension, nack and lifetime of a message", async () => {
    const { client, clock } = await start(way);
    const comesAfter = async (ms: number) => {
      await clock.advance(ms - 1);
      expect(await client.dequeue("q", now)).toBeNull();
      await clock.advance(1);
      const message = await client.dequeue("q", { ...now, visibilityMs: 300 });
      expect(message).toMatchObject({ leaseExpiresAt: new Date(clock.wallMs() + 300) });
      await message?.payload.close();
      return message;
    };
    await client.enqueue("q", "x", { delayMs: 200, ttlMs: 2_400 });
    await comesAfter(200);
    const second = await comesAfter(300);
    await clock.advance(100);
    await second?.extend();
    await (await comesAfter(300))?.nack({ delayMs: 1_200 });
    await (await comesAfter(1_200))?.defer();
    await clock.advance(300);
    expect(await client.dequeue("q", now)).toBeNull();
  });

  it("a dequeue waits 200 ms", async () => {
    const { client, clock } = await start(way);
    const waiting = client.dequeue("q", { owner: "me", waitMs: 200 });
    await until(async () => (await client.queueStats("q")).waitingConsumers === 1);
    await clock.advance(200);
    expect(await waiting).toBeNull();
  });
});

it("a server that knows whole seconds only gets them rounded up", async () => {
  const server = await serve([ok(leaseResponse)]);
  await using client = createClient({ endpoints: server.url });
  const lease = await client.acquire({ ...mine, ttlMs: 1_001, waitMs: 200 });
  const body = JSON.parse(String(server.requests[0]?.body));
  expect(body).toEqual({ ...mine, namespace: "default", ttl_seconds: 2, block_seconds: 1 });
  expect(lease.expiresAt.getTime()).toBe(leaseResponse.expires_at_unix * 1_000);
});

it("other callers keep whole seconds, and exact ones must agree with those", async () => {
  const { client, clock, url } = await start("never");
  const { leaseId, txnId, fencingToken } = await client.acquire({ ...mine, ttlMs: 1_000 });
  const renew = async (headers: object) => {
    const answer = await fetch(`${url}/v1/keepalive`, {
      method: "POST",
      headers: { "x-fencing-token": String(fencingToken), ...headers },
      body: JSON.stringify({ key: "k", lease_id: leaseId, txn_id: txnId, ttl_seconds: 1 }),
    });
    return await answer.json();
  };
  expect(await renew({})).toEqual({ expires_at_unix: Math.ceil(clock.wallMs() / 1_000) + 1 });
  await clock.advance(1_500);
  await expect(client.acquire(theirs)).rejects.toMatchObject({ code: "waiting" });
  for (const text of ["ttl_seconds=7", "ttl_seconds=0", "key=1", "300"]) {
    expect(await renew({ "x-lockd-exact-seconds": text })).toMatchObject({ error: "invalid_body" });
  }
});

it("the exact end is stored: another engine on the store keeps to it", async () => {
  const { engine, clock, store } = testEngine();
  await createClient({ transport: engine }).acquire({ ...mine, ttlMs: 300 });
  const next = createClient({ transport: testEngine({ store, clock }).engine });
  await clock.advance(299);
  expect(await next.tryAcquire(theirs)).toMatchObject({ acquired: false });
  await clock.advance(1);
  expect(await next.tryAcquire(theirs)).toMatchObject({ acquired: true });
});

it("whoever reads the end in seconds does not rely on a lease for too long", async () => {
  const { client, clock, engine } = await start("inline");
  const lastSecond = Math.floor((clock.wallMs() + 1_500) / 1_000);
  const lease = await client.acquire({ ...mine, ttlMs: 1_500 });
  const ends = [lease.raw.expiresAtUnix];
  await lease.keepAlive();
  ends.push(lease.raw.expiresAtUnix, (await engine.describe(mine)).expiresAtUnix ?? 0);
  await client.enqueue("q", "x");
  const terms = { queue: "q", owner: "me", visibilityTimeoutSeconds: 1.5, exact: true };
  const [taken] = await engine.queues.dequeue({ ...terms, withState: true });
  ends.push(taken?.leaseExpiresAtUnix ?? 0, taken?.state?.leaseExpiresAtUnix ?? 0);
  expect(ends).toEqual(Array(5).fill(lastSecond));
});

it("the lease of a message's state ends with the message's, also after an extension", async () => {
  const { client, clock } = await start("inline");
  await client.enqueue("q", "x");
  let last = await client.dequeueWithState("q", { ...now, visibilityMs: 300 });
  for (const byMs of [undefined, 300]) {
    if (byMs !== undefined) await last?.extend({ byMs });
    await clock.advance(300);
    await expect(last?.state.save("late")).rejects.toMatchObject({ name: "LeaseLostError" });
    last = await client.dequeueWithState("q", { ...now, visibilityMs: 300 });
    expect(last).not.toBeNull();
  }
});

it("a process whose clock is far behind leaves a short lease its time", async () => {
  const ahead = testEngine();
  const behind = testEngine();
  await ahead.clock.advance(60_100);
  await behind.clock.advance(950);
  await ahead.engine.acquire({ ...mine, ttlSeconds: 0.5, exact: true });
  const { engine } = testEngine({ store: ahead.store, clock: behind.clock });
  const client = createClient({ transport: engine });
  await expect(client.acquire(theirs)).rejects.toMatchObject({ code: "waiting" });
  await behind.clock.advance(499);
  await expect(client.acquire(theirs)).rejects.toMatchObject({ code: "waiting" });
});
