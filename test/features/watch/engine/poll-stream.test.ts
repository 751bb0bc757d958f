/** A stream on a shared store: leases that it never saw while they ran, and its pauses. */
import { expect, onTestFinished, test, vi } from "vitest";
import type { ChangeEvent } from "../../../../src/api/observation.ts";
import { removeState, save, sweepAfterRetention } from "../../../engine/keys/retention-steps.ts";
import { ScriptedStore } from "../../../support/scripted-store.ts";
import { testEngine } from "../../../support/test-engine.ts";
import { standsStill, until } from "../../../support/until.ts";

const taking = { key: "k", owner: "w", ttlSeconds: 600 };

/** The stream polls only while `eventsUpTo` asks it. */
async function watched(before: (engine: Engine) => Promise<unknown> = async () => {}) {
  const { engine, clock } = testEngine({ store: new ScriptedStore({ exclusive: false }) });
  onTestFinished(() => engine.close());
  await before(engine);
  const stream = (await engine.observation.changes({}))[Symbol.asyncIterator]();
  expect((await stream.next()).value).toMatchObject({ kind: "ready" });
  /** The events of key `k`, up to a grant of a later key. */
  const eventsUpTo = async (key: string): Promise<ChangeEvent[]> => {
    await engine.acquire({ ...taking, key });
    const events: ChangeEvent[] = [];
    while (events.at(-1)?.key !== key) {
      const { length } = events;
      void stream.next().then(({ value }) => events.push(value));
      await until(() => clock.advance(200).then(() => events.length > length));
    }
    return events.slice(0, -1);
  };
  return { engine, clock, eventsUpTo };
}

type Engine = ReturnType<typeof testEngine>["engine"];

const cycle = async (engine: Engine) => await engine.release(await engine.acquire(taking));

test("leases between two polls show once, as the release of the last", async () => {
  const { engine, eventsUpTo } = await watched();
  await cycle(engine);
  await cycle(engine);
  const released = { kind: "lease_released", key: "k", fencingToken: 2, coalesced: true };
  expect(await eventsUpTo("x")).toMatchObject([released]);
  expect(await eventsUpTo("y")).toEqual([]);
});

test("a lease that has expired by the poll shows once, with its owner", async () => {
  const { engine, clock, eventsUpTo } = await watched();
  await engine.acquire({ ...taking, ttlSeconds: 1 });
  await clock.advance(3_000);
  expect(await eventsUpTo("x")).toMatchObject([{ kind: "lease_expired", owner: "w" }]);
  expect(await eventsUpTo("y")).toEqual([]);
});

test("a lease that is shortened and expires between two polls shows only its expiry", async () => {
  const { engine, clock, eventsUpTo } = await watched();
  const lease = await engine.acquire(taking);
  expect(await eventsUpTo("x")).toMatchObject([{ kind: "lease_granted" }]);
  await engine.keepAlive({ ...lease, ttlSeconds: 1 });
  await clock.advance(3_000);
  expect(await eventsUpTo("y")).toMatchObject([{ kind: "lease_expired", leaseId: lease.leaseId }]);
});

test("leases before the stream began do not show, and one that was seen ends once", async () => {
  const { engine, eventsUpTo } = await watched(cycle);
  expect(await eventsUpTo("x")).toEqual([]);
  const lease = await engine.acquire(taking);
  expect(await eventsUpTo("y")).toMatchObject([{ kind: "lease_granted" }]);
  await engine.release(lease);
  expect(await eventsUpTo("z")).toMatchObject([{ kind: "lease_released", owner: "w" }]);
});

test("a key that is deleted and taken again between two polls shows no version 0", async () => {
  const { engine, clock, eventsUpTo } = await watched(async (first) => {
    await first.queries.setNamespaceConfig({ retentionSeconds: 1 });
    await save(first, "k");
    await removeState(first, "k");
  });
  await sweepAfterRetention({ engine, clock });
  const lease = await engine.acquire(taking);
  expect(await eventsUpTo("x")).toMatchObject([{ kind: "lease_granted", fencingToken: 3 }]);
  await engine.update(lease, Buffer.from("1"));
  await engine.release(lease);
  expect((await eventsUpTo("y"))[0]).toMatchObject({ kind: "state_committed", version: 3 });
});

test.for([
  [undefined, 200],
  [80, 4_000],
] as const)(
  "with the multiple %s, a scan of 50 ms is followed by %d ms of pause",
  async ([pausePerScan, pauseMs]) => {
    const store = new ScriptedStore({ exclusive: false });
    const { engine, clock } = testEngine({ store });
    onTestFinished(() => engine.close());
    const stream = (await engine.observation.changes({}, { pausePerScan }))[Symbol.asyncIterator]();
    await stream.next();
    // The stream is still within its first scan while its reader has the event `ready`.
    await clock.advance(50);
    const scans = vi.spyOn(store, "scan");
    void stream.next();
    await standsStill(() => scans.mock.calls.length);
    await clock.advance(pauseMs - 1);
    expect(scans).not.toHaveBeenCalled();
    await clock.advance(1);
    await until(() => scans.mock.calls.length > 0);
  },
);

test("the end of a stream does not wait for a long pause", async () => {
  const { engine, clock } = testEngine({ store: new ScriptedStore({ exclusive: false }) });
  onTestFinished(() => engine.close());
  const stopping = new AbortController();
  const call = { pausePerScan: 80, signal: stopping.signal };
  const stream = (await engine.observation.changes({}, call))[Symbol.asyncIterator]();
  await stream.next();
  await clock.advance(50);
  const next = stream.next();
  await clock.advance(1);
  stopping.abort();
  expect((await next).done).toBe(true);
});

test("a watch of all keys that continues from an event is told that it has missed some", async () => {
  const { engine } = testEngine({ store: new ScriptedStore({ exclusive: false }) });
  onTestFinished(() => engine.close());
  const kinds: string[] = [];
  for await (const { kind } of await engine.observation.changes({ after: "earlier.7" })) {
    kinds.push(kind);
    if (kind === "ready") break;
  }
  expect(kinds).toEqual(["missed", "ready"]);
});
