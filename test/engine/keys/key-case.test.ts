import { expect, test } from "vitest";
import { oneChunk } from "../../../src/engine/keys/state/body-intake.ts";
import { restoreBackup } from "../../../src/features/backup/engine/restore-backup.ts";
import { bytesOf, refusal } from "../../conformance/lockd-suite.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { countingRandom, testEngine } from "../../support/test-engine.ts";

const take = { key: "Ab", owner: "w", blockSeconds: -1 };
const exact = { keys: "exact" };

function twoProcesses() {
  const store = new ScriptedStore({ exclusive: false });
  return { store, one: testEngine({ store }).engine, other: testEngine({ store }).engine };
}

const keysIn = ({ objects }: ScriptedStore) => [...objects.keys()].filter((n) => /^k\//.test(n));

test("an acquire that is overtaken by the switch takes the exact key", async () => {
  const { store, one, other } = twoProcesses();
  store.scripts.push({ kind: "after", rival: () => other.queries.setNamespaceConfig(exact) });
  expect((await one.acquire(take)).folded).toBeUndefined();
  expect(keysIn(store)).toEqual(["k/default/Ab"]);
});

test("a switch that is overtaken by a folded acquire is refused", async () => {
  const { store, one, other } = twoProcesses();
  store.scripts.push({ kind: "work" }, { kind: "after", rival: () => other.acquire(take) });
  expect(await refusal(one.queries.setNamespaceConfig(exact))).toBe("namespace_keys_in_use");
  expect(await refusal(one.acquire(take))).toBe("waiting");
});

test("a process that has read a key before the switch does not go on folding", async () => {
  const { store, one, other } = twoProcesses();
  await one.status(take);
  await other.queries.setNamespaceConfig(exact);
  await one.acquire(take);
  expect(keysIn(store)).toEqual(["k/default/Ab"]);
});

test("a key without capitals costs no read of its namespace, and others only one", async () => {
  const { store, one } = twoProcesses();
  const reads = async (key: string) => {
    const before = store.gets;
    await one.acquire({ ...take, key });
    return store.gets - before;
  };
  // The mark of a restore, and the key's record.
  expect(await reads("a")).toBe(2);
  await reads("B");
  expect(await reads("C")).toBe(2);
});

test("a restored namespace is exact, in a store whose mark has format 3", async () => {
  const { engine } = testEngine();
  await engine.queries.setNamespaceConfig(exact);
  const backup = await bytesOf(await engine.backups.save({ namespaces: ["default"] }));
  const {
    store,
    clock,
    engine: restored,
  } = testEngine({ store: new ScriptedStore({ exclusive: false }) });
  await restoreBackup({ store, clock, random: countingRandom() }, oneChunk(backup));
  await restored.acquire(take);
  expect(keysIn(store)).toEqual(["k/default/Ab"]);
  const mark = JSON.parse(String(store.objects.get(".lockd/restored")?.bytes));
  expect(mark).toMatchObject({ v: expect.stringMatching(/^3 /), isWhole: true });
});
