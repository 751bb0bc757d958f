import { Readable } from "node:stream";
import { expect, onTestFinished, test, vi } from "vitest";
import { keyCalls } from "../../../src/api/operations/keys.ts";
import { queueCalls } from "../../../src/api/operations/queues.ts";
import type { TransportCall } from "../../../src/api/transport-call.ts";
import {
  CallPlaces,
  CallWindow,
  lanePlaces,
} from "../../../src/client/transports/http/call-places.ts";
import { OutgoingCall } from "../../../src/client/transports/http/outgoing-call.ts";
import { Lanes } from "../../../src/client/transports/lanes.ts";
import { OutgoingBody } from "../../../src/client/transports/outgoing-body.ts";
import { createClient } from "../../../src/index.ts";
import { patient } from "../../conformance/lockd-suite.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { startRealServer } from "../../support/real-server.ts";
import { testEngine } from "../../support/test-engine.ts";

test("the new places of a lane that has grown go to the calls that wait", async () => {
  let places = 1;
  const lanes = new Lanes(new ManualClock(), () => places);
  expect(lanes.tryEnter("acquire")).toBe(true);
  const waits = [1, 2, 3].map(() => lanes.wait("acquire", undefined, Infinity));
  places = 2;
  expect(lanes.tryEnter("acquire")).toBe(false);
  lanes.leave("acquire");
  lanes.dismiss();
  expect(await Promise.all(waits)).toEqual([true, true, false]);
});

const request = { key: "k", owner: "a", blockSeconds: -1 };
const held = { leaseId: "l" };
const calls = {
  renewal: new OutgoingCall(keyCalls.keepAlive, held, {}),
  extension: new OutgoingCall(queueCalls.extend, held, {}),
  upload: new OutgoingCall(keyCalls.update, held, { body: new OutgoingBody(Readable.from([])) }),
  release: new OutgoingCall(keyCalls.release, held, {}),
  ack: new OutgoingCall(queueCalls.ack, held, {}),
  "batch of acks": new OutgoingCall(queueCalls.ackMany, {}, {}),
  read: new OutgoingCall(keyCalls.describe, { key: "k" }, {}),
  acquire: new OutgoingCall(keyCalls.acquire, request, {}),
  "acquire in a transaction": new OutgoingCall(keyCalls.acquire, { ...request, txnId: "t" }, {}),
  waiter: new OutgoingCall(
    keyCalls.acquire,
    { ...request, blockSeconds: 60 },
    { withWait: () => request },
  ),
};

test.each([
  ["acquire", 100, "read"],
  ["acquire in a transaction", 100, "read"],
  ["acquire", 0, "waiter"],
  ["read", 100, "renewal"],
  ["read", 100, "extension"],
  ["renewal", 0, "extension"],
  ["release", 0, "renewal"],
  ["ack", 0, "renewal"],
  ["batch of acks", 0, "renewal"],
  ["upload", 0, "renewal"],
  ["waiter", 0, "renewal"],
] as const)("%s: its lane yields %i places to a hundred %ss", (kind, yielded, other) => {
  const window = new CallWindow(new ManualClock());
  const others = Array.from({ length: 150 }, () => new CallPlaces(window, calls[other]));
  for (const call of others) window.begin(call);
  for (const call of others.slice(100)) window.end(call);
  let places = 0;
  while (new CallPlaces(window, calls[kind]).tryEnter()) places += 1;
  expect(places).toBe(lanePlaces.all - yielded);
});

test("a waiter follows an earlier one into its trial only until a server responds", async () => {
  const window = new CallWindow(new ManualClock());
  const waiting = { ...request, blockSeconds: 60 };
  const waiter = () =>
    new CallPlaces(
      window,
      new OutgoingCall(keyCalls.acquire, waiting, { withWait: () => request }),
    );
  for (let places = 0; places < lanePlaces.all; places += 1) waiter().tryEnter();
  await waiter().enter({ signal: undefined, deadlineMs: Infinity, waitEndsMs: Infinity });
  expect(waiter().stage).toBe("trial");
  window.served(0);
  expect(waiter().stage).toBe("may-wait");
});

test.each(["announced", "never"] as const)(
  "wire %s: nested leases do not wait for the end of their burst",
  async (wire) => {
    const server = await startRealServer({});
    onTestFinished(() => server.stop());
    const client = createClient({ ...patient, endpoints: server.url, disableMtls: true, wire });
    onTestFinished(() => client.close());
    const places = wire === "never" ? lanePlaces.http : lanePlaces.all;
    const options = { ttlMs: 600_000, waitMs: "none" } as const;
    const outer = { held: 0, most: 0 };
    const nest = (_: unknown, n: number) =>
      client.withLease(`outer${n}`, options, async () => {
        outer.held += 1;
        outer.most = Math.max(outer.most, outer.held);
        await client.withLease(`inner${n}`, () => {}, options);
        outer.held -= 1;
      });
    await Promise.all(Array.from({ length: 6 * places }, nest));
    expect(outer.most).toBeLessThan(4 * places);
  },
);

test("a replayed grant counts from the start of its call, not from its sending", async () => {
  const { engine } = testEngine();
  onTestFinished(() => engine.close());
  const clock = new ManualClock();
  const grant = engine.acquire.bind(engine);
  const renew = vi.spyOn(engine, "keepAlive");
  // As when a server takes over the store in which this process has made the grant.
  vi.spyOn(engine, "acquire").mockImplementationOnce(async (request, call?: TransportCall) => {
    await grant(request);
    await clock.advance(10_000);
    call?.onSend?.();
    return await grant(request);
  });
  await createClient({ transport: engine, clock }).acquire("k", { ttlMs: 20_000 });
  expect(renew).toHaveBeenCalledOnce();
});

test("a lane prefers its newest calls only for a while, so the oldest cannot starve", async () => {
  const clock = new ManualClock();
  const lanes = new Lanes(clock, () => 1);
  const served: string[] = [];
  const wait = (name: string) =>
    lanes.wait("get", undefined, Infinity).then(() => served.push(name));
  lanes.tryEnter("get");
  for (const name of "abc") void wait(name);
  lanes.preferNewest("get", 100);
  void wait("d");
  for (let round = 0; round < 4; round += 1) {
    lanes.preferNewest("get", 100);
    lanes.leave("get");
    await clock.advance(60);
  }
  expect(served.join("")).toBe("dcab");
});

test("after an abort, the trials of one key take turns until all have ended", async () => {
  const clock = new ManualClock();
  const window = new CallWindow(clock);
  const all: CallPlaces[] = [];
  const trial = (key = "status"): CallPlaces => {
    const waiting = { ...request, key, blockSeconds: 60 };
    const outgoing = new OutgoingCall(keyCalls.acquire, waiting, { withWait: () => request });
    const places = new CallPlaces(window, outgoing);
    places.moveTo("trial");
    all.push(places);
    return places;
  };
  const [first, aborted] = [trial(), trial("other")];
  expect([first.tryEnter(), aborted.tryEnter()]).toEqual([true, true]);
  aborted.noteGivenUp(1);
  window.served(0);
  expect([trial().tryEnter(), trial("free").tryEnter()]).toEqual([false, true]);

  const limits = { signal: undefined, deadlineMs: Infinity, waitEndsMs: Infinity };
  const taken = window.all.takenIn(first.lane);
  const next = trial().enter(limits);
  expect(window.all.takenIn(first.lane)).toBe(taken);
  const limited = [
    { waitEndsMs: clock.monotonicMs() + 10 },
    { deadlineMs: clock.monotonicMs() + 10 },
  ].map((limit) => trial().enter({ ...limits, ...limit }));
  first.moveTo("must-wait");
  expect(await next).toBe(true);
  await clock.advance(10);
  expect(await Promise.all(limited)).toEqual([true, false]);

  for (const places of all) places.leave();
  window.served(10);
  expect([trial().tryEnter(), trial().tryEnter()]).toEqual([true, true]);
});
