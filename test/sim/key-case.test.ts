import { expect, test } from "vitest";
import { scenarioOf } from "./scenario.ts";
import { World } from "./world.ts";

/** One node makes namespaces exact while two others take keys in them, on a faulty shared store. */
async function race(seed: number) {
  const world = new World(scenarioOf(seed, { exclusive: false, nodes: 3, clockFaults: false }));
  const { scheduler, nodes, rng, truth } = world;
  const namespaces = ["a", "b", "c", "d"];
  const answers: { namespace: string; isExact: boolean }[] = [];
  for (const namespace of namespaces) {
    for (const [at, { lockd }] of nodes.entries()) {
      const call = async (): Promise<boolean> => {
        if (at === 0) {
          return !!(await lockd.queries.setNamespaceConfig({ namespace, keys: "exact" })).keys;
        }
        const request = { namespace, key: `Key${at}`, owner: "w", blockSeconds: -1 };
        return (await lockd.acquire(request)).folded !== true;
      };
      const note = (isExact: boolean) => answers.push({ namespace, isExact });
      scheduler.after(at * rng.between(0, 40), () => void call().then(note, () => {}));
    }
  }
  await scheduler.run(60_000);
  const names = [...truth.durable.keys()];
  return namespaces.map((namespace) => {
    const isExact = names.includes(`n/${namespace}`);
    const keys = names.filter((name) => name.startsWith(`k/${namespace}/`));
    const seen = [
      ...keys.map((name) => name.includes("Key")),
      ...answers.filter((one) => one.namespace === namespace).map((one) => one.isExact),
    ];
    expect(seen, `seed ${seed}, namespace ${namespace}`).not.toContain(!isExact);
    return keys.length === 0 ? "unused" : isExact ? "exact" : "fold";
  });
}

test("all answers and all stored keys agree on whether a namespace is exact", async () => {
  const outcomes = new Set<string>();
  for (let seed = 1; seed <= 60; seed += 1) for (const one of await race(seed)) outcomes.add(one);
  expect([...outcomes]).toEqual(expect.arrayContaining(["exact", "fold"]));
});
