/** Islands that start together become one cluster, and decide together. */
import { expect, test } from "vitest";
import { Islands } from "../../support/islands.ts";
import { staged, three, versions } from "./cluster-facts.ts";

test.each([
  { servers: three, witness: false, parts: ["b1", "c1"] },
  { servers: ["a1", "a2", "b1"], witness: true, parts: ["b1", "a1"] },
])("$servers found, elect, and commit over $parts", async ({ servers, witness, parts }) => {
  const rig = await Islands.founded({ servers, witness });
  expect((await rig.engine("b1").islands.status({})).config?.voters).toHaveLength(3);
  const { commitOn } = await staged(rig, parts);
  expect(await versions(rig, parts)).toEqual([0, 0]);
  expect(await commitOn("b1")).toMatchObject({ state: "commit" });
  expect(await versions(rig, parts)).toEqual([1, 1]);
  expect(rig.logs.filter(({ level }) => level === "error")).toEqual([]);
});
