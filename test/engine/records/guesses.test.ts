/** Where conflicts are cheap, a change starts from this process's last write instead of a read. */
import { expect, test } from "vitest";
import { type Decision, put } from "../../../src/engine/records/decision.ts";
import { jsonCodec } from "../../../src/engine/records/envelope.ts";
import { RecordKind } from "../../../src/engine/records/record-kind.ts";
import { Records } from "../../../src/engine/records/records.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { countingRandom } from "../../support/test-engine.ts";

const codec = jsonCodec<number>({ letter: "Z", noun: "count" });

function twoProcesses(cheapConflicts = true) {
  const store = new ScriptedStore({ exclusive: false, cheapConflicts });
  const records = new Records({ store, clock: new ManualClock(), random: countingRandom() });
  const start = () => {
    const options = { bytesMax: 10_000, isPermanent: true, keepsGuess: () => true };
    const kind = new RecordKind(codec, options);
    const ref = { kind, name: "r", acceptsGuess: true };
    const other = { kind, name: "other", acceptsGuess: true };
    const change = (decide: (count: number) => Decision<number>) =>
      records.change((view) => decide(view.read(ref) ?? 0));
    const countUp = () =>
      change((count) => ({ kind: "write", writes: [put(ref, count + 1)], result: count + 1 }));
    return { other, change, countUp };
  };
  return { store, ours: start(), theirs: start() };
}

/** We have written 1, and they have made it 2. */
async function outdated() {
  const all = twoProcesses();
  await all.ours.countUp();
  await all.theirs.countUp();
  return all;
}

test.each([
  { cheapConflicts: true, gets: 1 },
  { cheapConflicts: false, gets: 3 },
])("three writes take $gets reads with cheapConflicts $cheapConflicts", async (given) => {
  const { store, ours } = twoProcesses(given.cheapConflicts);
  for (const count of [1, 2, 3]) expect(await ours.countUp()).toBe(count);
  expect(store.gets).toBe(given.gets);
});

test.each(["work", "lose-request", "lose-response", "land-late"] as const)(
  "a write from an outdated guess is made once, on the current record: %s",
  async (kind) => {
    const { store, ours, theirs } = await outdated();
    store.scripts.push({ kind });
    expect([await ours.countUp(), await theirs.countUp()]).toEqual([3, 4]);
  },
);

test("no result, refusal or error comes from a guess that nothing checks", async () => {
  const kept = (await outdated()).ours.change((result) => ({ kind: "keep", result }));
  expect(await kept).toBe(2);
  const refused = (await outdated()).ours.change((count) => ({
    kind: "refuse",
    error: new Error(`saw ${count}`),
  }));
  await expect(refused).rejects.toThrow("saw 2");
  const thrown = (await outdated()).ours.change((count) => {
    throw new Error(`saw ${count}`);
  });
  await expect(thrown).rejects.toThrow("saw 2");
});

test("a write of another record does not rest on a guess", async () => {
  const { ours, theirs } = twoProcesses();
  const copy = () =>
    ours.change((result) => ({ kind: "write", writes: [put(ours.other, result)], result }));
  await copy();
  await ours.countUp();
  await theirs.countUp();
  expect(await copy()).toBe(2);
});
