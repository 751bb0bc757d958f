/** `Records` by itself: locks, batches of several records, and unknown outcomes. */
import { describe, expect, test } from "vitest";
import {
  BatchBuilder,
  create,
  type Decision,
  overwrite,
  put,
  remove,
  type View,
} from "../../../src/engine/records/decision.ts";
import { decodeJsonRecord, encodeJsonRecord } from "../../../src/engine/records/envelope.ts";
import { RecordKind, type Ref } from "../../../src/engine/records/record-kind.ts";
import { Records } from "../../../src/engine/records/records.ts";
import { unlessDamaged } from "../../../src/engine/store-failure.ts";
import { StoreFailure } from "../../../src/ports/store.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { countingRandom } from "../../support/test-engine.ts";

const envelope = { letter: "Z", noun: "counter" };

/** Numbers as records. */
function counters(isPermanent = true): RecordKind<number> {
  return new RecordKind<number>(
    {
      encode: (value, writeId) => encodeJsonRecord(envelope, [value, writeId]),
      decode(name, bytes) {
        const [value, writeId] = decodeJsonRecord(name, envelope, bytes) as [number, string];
        return { value, writeId };
      },
    },
    { bytesMax: 100_000, isPermanent },
  );
}

function open({
  exclusive = true,
  isPermanent = true,
  store = new ScriptedStore({ exclusive }),
  random = countingRandom(),
} = {}) {
  const clock = new ManualClock();
  const records = new Records({ store, clock, random });
  const kind = counters(isPermanent);
  const ref = (name: string): Ref<number> => ({ kind, name });
  const add = (name: string, more = 1): Promise<number> =>
    records.change((view) => {
      const next = (view.read(ref(name)) ?? 0) + more;
      return { kind: "write", writes: [put(ref(name), next)], result: next };
    });
  return { store, clock, records, ref, add };
}

/** Runs a call that waits on the clock. */
async function withTime<T>(clock: ManualClock, call: Promise<T>): Promise<T> {
  const ended = call.finally(() => undefined);
  ended.catch(() => undefined);
  for (let lock = 0; lock < 20; lock += 1) await clock.advance(1_000);
  return ended;
}

describe.each([
  ["a store of its own", true],
  ["a store that others write", false],
])("records on %s", (_title, exclusive) => {
  test("changes of one record are serialised, and none is lost", async () => {
    const { add, records, ref } = open({ exclusive });
    await Promise.all(Array.from({ length: 50 }, () => add("a")));
    expect(await records.read(ref("a"))).toBe(50);
    expect(await records.known(ref("a"))).toBe(50);
  });

  test("changes of the same records in opposite order do not deadlock", async () => {
    const { records, ref, add } = open({ exclusive });
    await add("a", 100);
    await add("b", 100);
    const move = (from: string, to: string): Promise<void> =>
      records.change((view) => {
        const less = (view.read(ref(from)) ?? 0) - 1;
        const more = (view.read(ref(to)) ?? 0) + 1;
        const writes = [put(ref(from), less), put(ref(to), more)];
        return { kind: "write", writes, result: undefined };
      });
    const moves = Array.from({ length: 20 }, (_, at) => (at % 2 ? move("a", "b") : move("b", "a")));
    await Promise.all(moves);
    expect([await records.read(ref("a")), await records.read(ref("b"))]).toEqual([100, 100]);
  });

  test("records that are not in memory are read together", async () => {
    const { records, ref, store } = open({ exclusive });
    const names = ["a", "b", "c", "d"];
    const look = (view: View): Decision<number> => ({
      kind: "keep",
      result: view.readAll(names.map(ref)).length,
    });
    expect(await records.change(look)).toBe(4);
    expect(store.gets).toBe(1);
  });

  test("a batch whose response was lost is recognised by any of its records", async () => {
    const { records, ref, add, store } = open({ exclusive });
    await add("a");
    store.scripts.push({ kind: "lose-response" });
    let notified = 0;
    const result = await records.change((view) => {
      const writes = [
        remove(ref("a")),
        put(ref("b"), (view.read(ref("a")) ?? 0) + 6, () => {
          notified += 1;
        }),
      ];
      return { kind: "write", writes, result: "moved" };
    });
    expect([result, notified, store.applies]).toEqual(["moved", 1, 2]);
    expect([await records.read(ref("a")), await records.read(ref("b"))]).toEqual([undefined, 7]);
  });

  test("a batch that was lost is written again, once", async () => {
    const { add, store } = open({ exclusive });
    store.scripts.push({ kind: "lose-request" }, { kind: "lose-request" });
    expect([await add("a"), store.applies]).toEqual([1, 3]);
  });

  test("a batch that lands late replaces its retry", async () => {
    const { add, records, ref, store } = open({ exclusive });
    store.scripts.push({ kind: "land-late" });
    expect(await add("a")).toBe(1);
    expect(await records.read(ref("a"))).toBe(1);
  });

  test("a new record that cannot be read back is never written twice", async () => {
    const { records, ref, clock, store } = open({ exclusive });
    store.scripts.push({ kind: "lose-request" });
    const made = records.change(() => {
      return { kind: "write", writes: [create(ref("new"), 1)], result: undefined };
    });
    await expect(withTime(clock, made)).rejects.toMatchObject({ outcomeUnknown: true });
    expect(store.applies).toBe(1);
  });

  test("a new record that exists counts as created by this change", async () => {
    const { records, ref, store } = open({ exclusive });
    store.scripts.push({ kind: "lose-response" });
    const made = records.change(() => {
      return { kind: "write", writes: [create(ref("new"), 1)], result: "made" };
    });
    await expect(made).resolves.toBe("made");
  });

  test("a refusal after a possibly applied attempt is an unknown outcome", async () => {
    const random = countingRandom();
    const { records, ref, store } = open({ exclusive, random });
    const rival = open({ store, random });
    store.scripts.push({ kind: "lose-response" });
    // The rival sees this change's write and overwrites it before it can be read back.
    const get = store.get.bind(store);
    let isFirst = true;
    store.get = async (name) => {
      if (store.applies > 0 && isFirst) {
        isFirst = false;
        await rival.add("a");
      }
      return get(name);
    };
    const takeOnce = records.change<string>((view) => {
      if (view.read(ref("a")) !== undefined) {
        return { kind: "refuse", error: new Error("taken already") };
      }
      return { kind: "write", writes: [put(ref("a"), 1)], result: "taken" };
    });
    await expect(takeOnce).rejects.toMatchObject({ outcomeUnknown: true });
  });

  test("a deletion somebody else may have made is not claimed", async () => {
    const { records, ref, add, store, clock } = open({ exclusive, isPermanent: false });
    await add("a");
    store.scripts.push({ kind: "lose-response" });
    const take = (oursUntilMs: number | undefined) =>
      records.change<string>((view) => {
        if (view.read(ref("a")) === undefined) return { kind: "keep", result: "nothing there" };
        const gone = { ...remove(ref("a")), oursUntilMs };
        return { kind: "write", writes: [gone], result: "mine" };
      });
    expect(await take(undefined)).toBe("nothing there");
    await add("a");
    store.scripts.push({ kind: "lose-response" });
    expect(await take(clock.wallMs() + 1_000)).toBe("mine");
  });

  test("a batch that shares no condition with one that may still land is not written", async () => {
    const { records, ref, add, store } = open({ exclusive });
    await add("a");
    await add("b");
    const applied = store.applies;
    store.scripts.push({ kind: "lose-request" });
    let tries = 0;
    const wandering = records.change((view) => {
      tries += 1;
      const names = [view.read(ref("a")), view.read(ref("b"))];
      const target = store.applies > applied ? "b" : "a";
      return { kind: "write", writes: [put(ref(target), names.length + tries)], result: target };
    });
    await expect(wandering).rejects.toMatchObject({ outcomeUnknown: true });
    expect(store.applies).toBe(applied + 1);
  });

  test("a damaged record is reported and can be deleted", async () => {
    const { records, ref, add, store } = open({ exclusive });
    await store.apply([
      { kind: "put", name: "a", bytes: Buffer.from("rubbish"), when: { kind: "any" } },
    ]);
    await expect(add("a")).rejects.toMatchObject({ code: "store_corrupt" });
    await expect(records.known(ref("a"))).rejects.toMatchObject({ code: "store_corrupt" });
    await records.change((view) => {
      expect(unlessDamaged(() => view.read(ref("a")))).toHaveProperty("damage");
      return { kind: "write", writes: [remove(ref("a"))], result: undefined };
    });
    expect(await add("a")).toBe(1);
  });

  test("a refusal may clean up first", async () => {
    const { records, ref, add } = open({ exclusive });
    await add("a", 5);
    const refused = records.change(() => {
      const writes = [overwrite(ref("a"), 0)];
      return { kind: "refuse", error: new Error("no"), writes };
    });
    await expect(refused).rejects.toThrow("no");
    expect(await records.read(ref("a"))).toBe(0);
  });

  test("a write that certainly failed leaves the cache as it was", async () => {
    const { records, ref, add, store } = open({ exclusive });
    await add("a", 5);
    store.scripts.push({ kind: "fail", failure: new StoreFailure("full", "no space left") });
    await expect(add("a")).rejects.toMatchObject({ code: "store_full" });
    expect([await records.known(ref("a")), await add("a")]).toEqual([5, 6]);
  });
});

test("others can find a new record before its write is acknowledged", async () => {
  const { records, ref, store } = open();
  let respond = (): void => undefined;
  const until = new Promise<void>((resolve) => {
    respond = resolve;
  });
  const apply = store.apply.bind(store);
  store.apply = async (plan) => {
    const result = await apply(plan);
    if (plan[0]?.kind === "put") await until;
    return result;
  };
  const made = records.change(() => {
    return { kind: "write", writes: [create(ref("new"), 1)], result: undefined };
  });
  await settled();
  const taken = await records.change((view) => {
    const value = view.read(ref("new"));
    return { kind: "write", writes: [remove(ref("new"))], result: value };
  });
  expect(taken).toBe(1);
  respond();
  await made;
  // The late response does not bring it back.
  expect(await records.known(ref("new"))).toBeUndefined();
});

test("steps of one batch see the earlier steps' writes, and write each record once", async () => {
  const { records, ref, add, store } = open();
  await add("tail", 1);
  const notified: string[] = [];
  await records.change((view) => {
    const parts = new BatchBuilder(view);
    for (const name of ["first", "second"]) {
      const before = parts.read(ref("tail")) ?? 0;
      parts.add([put(ref(name), before), put(ref("tail"), before + 1, () => notified.push(name))]);
    }
    return { kind: "write", writes: parts.writes, result: undefined };
  });
  const values = ["first", "second", "tail"].map((name) => records.read(ref(name)));
  expect(await Promise.all(values)).toEqual([1, 2, 3]);
  expect(notified).toEqual(["first", "second"]);
  expect(store.applies).toBe(2);
});
