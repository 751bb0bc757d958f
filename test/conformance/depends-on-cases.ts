/** What every store promises of a step's precondition on an object that it does not write. */
import { expect, test } from "vitest";
import type { BatchStep, Precondition, Store } from "../../src/ports/store.ts";
import { absent, any, fresh, put, tagAfter } from "./store-steps.ts";

function dependent(name: string, when: Precondition, own = fresh()): BatchStep {
  return { ...put(own, "x", absent), dependsOn: { name, when } };
}

export function dependsOnCases(current: () => Store): void {
  test("a step may depend on another object, which keeps its tag", async () => {
    const store = current();
    const other = fresh();
    const kindOf = async (when: Precondition) => (await store.apply([dependent(other, when)])).kind;
    expect(await kindOf(absent)).toBe("applied");
    const tag = await tagAfter(store, put(other, "one"));
    expect(await kindOf(absent)).toBe("conflict");
    expect([await kindOf({ kind: "tag", tag }), await kindOf(any)]).toEqual(["applied", "applied"]);
    expect((await store.get(other))?.tag).toBe(tag);
    await tagAfter(store, put(other, "one"));
    expect(await kindOf({ kind: "tag", tag })).toBe("conflict");
  });

  test("a failed dependency undoes the batch, also amid names that are all new", async () => {
    const store = current();
    const prefix = fresh();
    const other = `${prefix}/20-other`;
    await tagAfter(store, put(other, "one"));
    const names = Array.from({ length: 40 }, (_, at) => `${prefix}/${at + 10}`);
    const batch = names.map((name, at) =>
      at === 30 ? dependent(other, absent, name) : put(name, "x", absent),
    );
    expect(await store.apply(batch)).toEqual({ kind: "conflict", step: 30 });
    expect((await store.list(prefix, { limit: 50 })).names).toEqual([other]);
  });

  test("of two concurrent batches that depend on each other's absence, one wins", async () => {
    const store = current();
    const pairs = Array.from({ length: 10 }, async () => {
      const a = fresh();
      const b = fresh();
      const batches = [[dependent(a, absent, b)], [dependent(b, absent, a)]];
      const results = await Promise.all(batches.map((batch) => store.apply(batch)));
      return results.map(({ kind }) => kind).sort();
    });
    for (const kinds of await Promise.all(pairs)) expect(kinds).toEqual(["applied", "conflict"]);
  });
}
