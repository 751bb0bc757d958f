/** Streams over the ring: slow readers, and no lost commit whatever breaks and falls behind. */

import { expect, test } from "vitest";
import type { ChangeEvent, ChangesRequest } from "../../../../src/api/observation.ts";
import {
  absentRecord,
  type KeyRecord,
  recordName,
} from "../../../../src/engine/keys/key-record.ts";
import { encodeRecord } from "../../../../src/engine/keys/record-codec.ts";
import { KnownStates } from "../../../../src/features/watch/client/known-states.ts";
import { checkChanges } from "../../../../src/features/watch/engine/change-filter.ts";
import {
  recordChanges,
  snapshotOf,
  subjectOf,
} from "../../../../src/features/watch/engine/record-changes.ts";
import { ChangeRing, RingStream } from "../../../../src/features/watch/engine/ring-stream.ts";
import { SystemClock } from "../../../../src/platform/clock.ts";
import { ScanScheduler } from "../../../../src/ports/scan-scheduler.ts";
import { MemoryStore } from "../../../../src/storage/memory/memory-store.ts";
import { ScriptedStore } from "../../../support/scripted-store.ts";
import { fc } from "../../../support/seeded-fc.ts";
import { testEngine } from "../../../support/test-engine.ts";

const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

/** A store with records in it, and the ring of whoever writes them. */
class Fixture {
  readonly store = new MemoryStore();
  readonly clock = new SystemClock();
  readonly records = new Map<string, KeyRecord>();
  readonly #length: number;
  #lives = 0;
  ring: ChangeRing;

  constructor(length: number) {
    this.#length = length;
    this.ring = this.#newRing();
  }

  #newRing(): ChangeRing {
    this.#lives += 1;
    return new ChangeRing(`life${this.#lives}`, this.#length);
  }

  /** The process is replaced by another one: its ring is gone. */
  restart(): void {
    const old = this.ring;
    this.ring = this.#newRing();
    old.wakeAll();
  }

  async commit(key: string): Promise<void> {
    const name = recordName("default", key);
    const before = this.records.get(name) ?? { ...absentRecord, fencingToken: 1 };
    const version = before.version + 1;
    const state = {
      etag: "a".repeat(64),
      size: 2,
      location: { kind: "inline" as const, bytes: Buffer.from("{}") },
    };
    const after: KeyRecord = { ...before, version, state, updatedAtMs: 1_000 };
    const bytes = encodeRecord(after, "0000000000000000000g");
    const { ring } = this;
    await this.store.apply([{ kind: "put", name, bytes, when: { kind: "any" } }]);
    this.records.set(name, after);
    const location = subjectOf(name, 1_000);
    for (const change of recordChanges(location, snapshotOf(before), snapshotOf(after)))
      ring.publish(change);
  }

  stream(request: ChangesRequest, ended = () => false): AsyncGenerator<ChangeEvent> {
    const { ring, store, clock } = this;
    const filter = checkChanges(request, { defaultNamespace: "default", isExact: false });
    const scans = new ScanScheduler(clock);
    return new RingStream({ ring, store, clock, scans, filter, ended }).events();
  }
}

async function take(stream: AsyncGenerator<ChangeEvent>, count: number): Promise<ChangeEvent[]> {
  const events: ChangeEvent[] = [];
  while (events.length < count) {
    const { value, done } = await stream.next();
    if (done === true) break;
    events.push(value);
  }
  return events;
}

test("a slow reader learns how many events it missed, and gets the rest", async () => {
  const fixture = new Fixture(8);
  const stream = fixture.stream({});
  expect((await take(stream, 1))[0]?.kind).toBe("ready");
  for (let n = 0; n < 20; n += 1) await fixture.commit(`k${n}`);
  const events = await take(stream, 10);
  expect(events[0]).toMatchObject({ kind: "missed", missed: 12 });
  expect(events[1]?.kind).toBe("ready");
  expect(events.slice(2).map(({ key }) => key)).toEqual([
    "k12",
    "k13",
    "k14",
    "k15",
    "k16",
    "k17",
    "k18",
    "k19",
  ]);
});

test("a reader of keys gets every state again that it may have missed, none twice", async () => {
  const fixture = new Fixture(4);
  const stream = fixture.stream({ prefix: "" });
  await take(stream, 1);
  await fixture.commit("seen");
  expect(await take(stream, 1)).toMatchObject([{ key: "seen", version: 1 }]);
  for (let n = 0; n < 9; n += 1) await fixture.commit("often");
  const events = await take(stream, 3);
  expect(events).toMatchObject([
    { kind: "missed", missed: 5 },
    { kind: "state_committed", key: "often", version: 9, coalesced: true },
    { kind: "ready" },
  ]);
  // The ring still has versions 6 to 9; they are skipped because the newest was sent.
  const next = take(stream, 1);
  await turn();
  await fixture.commit("often");
  expect(await next).toMatchObject([{ kind: "state_committed", key: "often", version: 10 }]);
});

test("a watch that falls behind does not take an unchanged key for removed", async () => {
  const fixture = new Fixture(4);
  await fixture.commit("unchanged");
  const known = new KnownStates({ prefix: "" });
  const stream = fixture.stream({ prefix: "", fromVersion: 0 });
  const news = async (count: number) =>
    (await take(stream, count)).flatMap((event) => [...known.news(event)]).map(({ kind }) => kind);
  expect(await news(2)).toEqual(["ready"]);
  for (let n = 0; n < 9; n += 1) await fixture.commit("often");
  expect(await news(3)).toEqual(["missed", "state_committed", "ready"]);
});

test("resuming after an event in the ring repeats and omits nothing", async () => {
  const fixture = new Fixture(16);
  const first = fixture.stream({});
  await take(first, 1);
  for (const key of ["a", "b", "c"]) await fixture.commit(key);
  const [a] = await take(first, 1);
  await fixture.commit("d");
  const second = fixture.stream({ after: a?.id });
  expect((await take(second, 4)).map(({ kind, key }) => key ?? kind)).toEqual([
    "ready",
    "b",
    "c",
    "d",
  ]);
});

test("ending a stream wakes its waiting reader", async () => {
  const fixture = new Fixture(4);
  let over = false;
  const stream = fixture.stream({}, () => over);
  await take(stream, 1);
  const waiting = stream.next();
  over = true;
  fixture.ring.wakeAll();
  expect((await waiting).done).toBe(true);
});

/** What happens in turn: a commit, a pause, a broken connection, a new process. */
const step = fc.oneof(
  { weight: 6, arbitrary: fc.record({ do: fc.constant("commit"), key: fc.nat(3) }) },
  { weight: 2, arbitrary: fc.record({ do: fc.constant("breathe"), key: fc.nat(3) }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant("break"), key: fc.nat(3) }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant("restart"), key: fc.nat(3) }) },
);

test("no commit is lost: the newest version of every key is reported, in order", async () => {
  await fc.assert(
    fc.property(
      fc.integer({ min: 1, max: 12 }),
      fc.nat(3),
      fc.array(step, { minLength: 1, maxLength: 60 }),
      async (length, slowness, steps) => {
        const fixture = new Fixture(length);
        const told = new Map<string, number>();
        let generation = 0;
        let over = false;
        const read = async (): Promise<void> => {
          let after: string | undefined;
          while (!over) {
            const mine = generation;
            const stream = fixture.stream({ prefix: "k", after, fromVersion: 0 }, () => {
              return over || mine !== generation;
            });
            for await (const event of stream) {
              if (mine !== generation) break;
              after = event.id;
              if (event.kind === "state_committed") {
                const before = told.get(event.key ?? "") ?? 0;
                // A scan after a disconnect may repeat a version, but never sends an older one.
                expect(event.version).toBeGreaterThanOrEqual(before);
                told.set(event.key ?? "", event.version ?? 0);
              }
              for (let n = 0; n < slowness; n += 1) await turn();
            }
            await turn();
          }
        };
        const reading = read();
        for (const { do: what, key } of steps) {
          if (what === "commit") await fixture.commit(`k${key}`);
          else if (what === "breathe") await turn();
          else {
            generation += 1;
            if (what === "restart") fixture.restart();
            else fixture.ring.wakeAll();
          }
        }
        const newest = [...fixture.records].map(([name, { version }]) => [name.slice(10), version]);
        for (let patience = 0; patience < 2_000; patience += 1) {
          if (newest.every(([key, version]) => told.get(String(key)) === version)) break;
          await turn();
        }
        over = true;
        fixture.ring.wakeAll();
        await reading;
        expect(Object.fromEntries(told)).toEqual(Object.fromEntries(newest));
      },
    ),
    { numRuns: 150 },
  );
});

test("messages cannot be watched on a shared store", async () => {
  const { engine } = testEngine({ store: new ScriptedStore({ exclusive: false }) });
  const refused = { code: "invalid_observation", message: expect.stringContaining("lockd serve") };
  await expect(engine.observation.changes({ queue: "mail" })).rejects.toMatchObject(refused);
  await engine.close();
});
