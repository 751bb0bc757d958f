/** Compares the ready set with a model: a list that is sorted again each time. */

import { describe, expect, test } from "vitest";
import type { ScheduleInfo } from "../../../src/engine/queues/message.ts";
import { ReadySet } from "../../../src/engine/queues/ready-set.ts";
import { fc } from "../../support/seeded-fc.ts";

/** Message ids that do not sort in the order of their numbers. */
function idOf(number: number): string {
  const scattered = ((number * 7919) % 97).toString(16).padStart(12, "0");
  return `00000000-0000-7000-8000-${scattered}`;
}

const plain: ScheduleInfo = {
  dueMs: 0,
  expiresMs: 0,
  priority: 0,
  leased: false,
  exhausted: false,
  staged: false,
  group: undefined,
  payloadBytes: 0,
};

/** Model of a queue without groups: all known messages, and which of them are taken. */
class Model {
  readonly schedule = new Map<string, ScheduleInfo>();
  readonly taken = new Set<string>();

  ready(nowMs: number): readonly string[] {
    return [...this.schedule]
      .filter(([id, { dueMs }]) => dueMs <= nowMs && !this.taken.has(id))
      .sort(
        ([idA, a], [idB, b]) =>
          b.priority - a.priority || a.dueMs - b.dueMs || (idA < idB ? -1 : 1),
      )
      .map(([id]) => id);
  }
}

const step = fc.oneof(
  fc.record({
    kind: fc.constant("set" as const),
    number: fc.nat(30),
    dueMs: fc.nat(100),
    priority: fc.integer({ min: -2, max: 2 }),
    leased: fc.boolean(),
  }),
  fc.record({ kind: fc.constant("remove" as const), number: fc.nat(30) }),
  fc.record({ kind: fc.constant("take" as const) }),
  fc.record({ kind: fc.constant("putBack" as const), number: fc.nat(30), dueMs: fc.nat(120) }),
  fc.record({ kind: fc.constant("advance" as const), byMs: fc.nat(20) }),
);

describe("ready set", () => {
  test("agrees with a sorted list, whatever happens", async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 120 }), (steps) => {
        const set = new ReadySet();
        const model = new Model();
        let nowMs = 0;
        for (const one of steps) {
          if (one.kind === "set") {
            const { dueMs, priority, leased } = one;
            const schedule = { ...plain, dueMs, priority, leased };
            set.set(idOf(one.number), schedule, 1);
            model.schedule.set(idOf(one.number), schedule);
            model.taken.delete(idOf(one.number));
          } else if (one.kind === "remove") {
            set.remove(idOf(one.number));
            model.schedule.delete(idOf(one.number));
            model.taken.delete(idOf(one.number));
          } else if (one.kind === "take") {
            const [expected] = model.ready(nowMs);
            expect(set.take()).toBe(expected);
            if (expected !== undefined) model.taken.add(expected);
          } else if (one.kind === "putBack") {
            const id = idOf(one.number);
            set.putBack(id, one.dueMs);
            const known = model.schedule.get(id);
            if (known !== undefined && model.taken.delete(id)) {
              const dueMs = Math.max(known.dueMs, one.dueMs);
              model.schedule.set(id, { ...known, dueMs, leased: false });
            }
          } else {
            nowMs += one.byMs;
            set.advance(nowMs);
          }
          const ready = model.ready(nowMs);
          expect(set.peek()).toBe(ready[0]);
          const held = [...model.schedule].filter(
            ([id, { dueMs, leased }]) => !model.taken.has(id) && leased && dueMs > nowMs,
          );
          const inFlight = held.length + model.taken.size;
          const delayed = model.schedule.size - ready.length - inFlight;
          expect(set.counts()).toEqual({ ready: ready.length, inFlight, delayed });
        }
      }),
      { numRuns: 300 },
    );
  });

  test("only the oldest member of a group is a candidate, until it is gone", async () => {
    await fc.assert(
      fc.property(fc.array(fc.nat(40), { minLength: 1, maxLength: 40 }), (numbers) => {
        const set = new ReadySet();
        const ids = [...new Set(numbers.map(idOf))];
        for (const id of ids) set.set(id, { ...plain, group: "g" }, 1);
        for (const id of [...ids].sort()) {
          expect(set.counts().ready).toBe(1);
          expect(set.take()).toBe(id);
          expect(set.take()).toBeUndefined();
          set.set(id, { ...plain, group: "g", leased: true, dueMs: 50 }, 1);
          expect(set.take()).toBeUndefined();
          set.remove(id);
        }
        expect(set.counts()).toEqual({ ready: 0, delayed: 0, inFlight: 0 });
      }),
    );
  });

  test("an older member that appears late waits for the one in flight", () => {
    const set = new ReadySet();
    const [older, younger] = [idOf(1), idOf(2)].sort();
    if (older === undefined || younger === undefined) throw new Error("two ids");
    const group = { ...plain, group: "g" };
    set.set(younger, { ...group, leased: true, dueMs: 10 }, 1);
    set.set(older, group, 1);
    expect(set.take()).toBeUndefined();
    set.advance(10);
    expect(set.take()).toBe(older);
  });

  test("a group member is parked behind the predecessor that it names", () => {
    const set = new ReadySet();
    const ids = [idOf(1), idOf(2), idOf(3)].sort();
    for (const id of ids) set.set(id, { ...plain, group: "g" }, 1);
    const [first = "", , third = ""] = ids;
    expect(set.take()).toBe(first);
    expect(set.waitBehind(first, third)).toBe(true);
    // A scan finds the parked member again.
    set.set(first, { ...plain, group: "g" }, 2);
    expect(set.take()).toBe(third);
    set.remove(third);
    expect(set.take()).toBe(first);
  });

  test("scans leave held-back messages alone, and drop those they do not find", () => {
    const set = new ReadySet();
    for (const number of [1, 2, 3]) set.set(idOf(number), plain, 1);
    const first = set.take() ?? "";
    set.holdBack(first, 100);
    set.advance(50);
    expect(set.isReserved(first)).toBe(true);
    set.markSeen(first, 2);
    set.forgetUnseen(2, undefined);
    expect(set.counts()).toEqual({ ready: 0, delayed: 1, inFlight: 0 });
    expect(set.nextChangeMs()).toBe(100);
    set.advance(100);
    expect(set.isReserved(first)).toBe(false);
  });

  test("a hundred thousand messages come out in order", () => {
    const set = new ReadySet();
    const count = 100_000;
    for (let at = 0; at < count; at += 1) {
      const id = `00000000-0000-7000-8000-${((at * 7919) % count).toString(16).padStart(12, "0")}`;
      set.set(id, plain, 1);
    }
    let last = "";
    let inOrder = true;
    for (let at = 0; at < count; at += 1) {
      const id = set.take() ?? "";
      inOrder &&= id > last;
      last = id;
      set.remove(id);
    }
    expect(inOrder).toBe(true);
    expect(set.counts()).toEqual({ ready: 0, delayed: 0, inFlight: 0 });
  });
});
