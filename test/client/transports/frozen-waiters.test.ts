/** A client that stops running leaves the line, whichever way its wait has taken. */
import { expect, onTestFinished, test, vi } from "vitest";
import { lanePlaces } from "../../../src/client/transports/http/call-places.ts";
import { HttpLockd } from "../../../src/client/transports/http/http-lockd.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { startRealServer } from "../../support/real-server.ts";
import { ownDirectory } from "../../support/test-blobs.ts";
import { until } from "../../support/until.ts";
import { failureOf, httpLockdAt } from "./http/http-fixture.ts";
import { Front } from "./websocket/front.ts";

const key = { key: "k" };
const taking = { ...key, owner: "holder", ttlSeconds: 600, blockSeconds: 0 };
const subscribing = { queue: "q", owner: "w", waitSeconds: 0 };

async function heldKey() {
  const clock = new ManualClock();
  const server = await startRealServer({ clock });
  onTestFinished(() => server.stop());
  const engine = server.lockd;
  const lease = await engine.acquire(taking);
  const front = await Front.before(server.url);
  const untilWaiters = (count: number) =>
    until(async () => ((await engine.status(key)).waiters ?? 0) === count);
  const untilConsumers = (count: number) =>
    until(async () => (await engine.queues.stats({ queue: "q" })).waitingConsumers === count);
  const client = (wire: "announced" | "never") => httpLockdAt(front.url, { wire, clock });
  return { server, engine, clock, lease, front, client, untilWaiters, untilConsumers };
}

test.for([
  ["a program's first call", "announced"],
  ["a command", "never"],
] as const)("the wait of %s ends by itself after 20 s", async ([, wire]) => {
  const { engine, clock, lease, front, client, untilWaiters } = await heldKey();
  const waiting = client(wire).acquire({ ...taking, owner: "frozen" });
  await untilWaiters(1);
  const wake = front.freeze();
  await clock.advance(20_000);
  await untilWaiters(0);
  await engine.release(lease);
  expect(await engine.status(key)).toMatchObject({ held: false });
  wake();
  expect(await waiting).toMatchObject({ owner: "frozen" });
});

test.for(["passes", "refuses"] as const)(
  "a live waiter keeps its place from poll to poll, behind a proxy that %s upgrades",
  async (upgrading) => {
    const { engine, clock, lease, front, client, untilWaiters } = await heldKey();
    front.upgrading = upgrading;
    const acquire = vi.spyOn(engine, "acquire");
    const first = client("announced").acquire({ ...taking, owner: "first" });
    await untilWaiters(1);
    const second = engine.acquire({ ...taking, owner: "second" });
    await untilWaiters(2);
    await clock.advance(20_000);
    await until(() => acquire.mock.calls.length === 3);
    await untilWaiters(2);
    await engine.release(lease);
    expect(await engine.status(key)).toMatchObject({ owner: "first" });
    await engine.release(await first);
    await second;
  },
);

test("it keeps its connection too, while more waiters than connections wait in its client", async () => {
  const { engine, clock, client, untilWaiters } = await heldKey();
  const acquire = vi.spyOn(engine, "acquire");
  const polls = () => acquire.mock.calls.filter(([{ blockSeconds }]) => blockSeconds === 20);
  const lockd = client("never");
  // One lane takes the first waiters for any key, and another the rest for this key.
  const sent = 2 * lanePlaces.http;
  for (let at = 0; at < sent + 5; at += 1) {
    void failureOf(lockd.acquire({ ...taking, owner: `w${at}` }));
  }
  await untilWaiters(sent);
  await until(() => acquire.mock.calls.length >= sent + lanePlaces.http + 5);
  await clock.advance(20_000);
  await until(() => polls().length >= 2 * sent);
  expect(new Set(polls().map(([{ owner }]) => owner)).size).toBe(sent);
});

test("a limited wait asks only for its rest, and then fails", async () => {
  const { engine, clock, client, untilWaiters } = await heldKey();
  const acquire = vi.spyOn(engine, "acquire");
  const waiting = failureOf(client("never").acquire({ ...taking, blockSeconds: 45 }));
  for (const [at, seconds] of [20, 20, 5].entries()) {
    await until(() => acquire.mock.calls[at]?.[0].blockSeconds === seconds);
    await untilWaiters(1);
    await clock.advance(seconds * 1_000);
  }
  expect(await waiting).toMatchObject({ code: "waiting" });
});

test("a first wait for the owner of a store takes the WebSocket", async (context) => {
  const { server, untilWaiters } = await heldKey();
  const socketPath = `${ownDirectory(context)}/sock`;
  const front = await Front.before(server.url, socketPath);
  const lockd = new HttpLockd({ socketPath, clock: new ManualClock() });
  onTestFinished(() => lockd.close());
  void failureOf(lockd.acquire(taking));
  await untilWaiters(1);
  expect([front.paths, front.upgrades]).toEqual([[], 1]);
});

test("a subscription takes a new WebSocket at once, unless that is cut too", async () => {
  const { front, client, untilConsumers } = await heldKey();
  const lockd = client("announced");
  for (const upgrades of [1, 2]) {
    const reading = failureOf(lockd.queues.subscribe(subscribing).then(Array.fromAsync));
    await untilConsumers(1);
    expect([front.paths, front.upgrades]).toEqual([[], upgrades]);
    front.cut();
    await reading;
    await untilConsumers(0);
  }
  void failureOf(lockd.queues.subscribe(subscribing).then(Array.fromAsync)).catch(() => {});
  await untilConsumers(1);
  expect([front.paths, front.upgrades]).toEqual([["/v1/queue/subscribe"], 2]);
});
