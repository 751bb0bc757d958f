import { expect, test } from "vitest";
import { checkOutline } from "../../src/server/json-outline.ts";
import { bodyDepthMax } from "../../src/server/limits.ts";

function checking(text: string, valuesMax = 100_000): () => void {
  return () => checkOutline(Buffer.from(text), { code: "invalid_body", valuesMax });
}

test("lists and objects count together towards the depth", () => {
  const deepest = '[{"a":'.repeat(bodyDepthMax / 2);
  expect(checking(deepest)).not.toThrow();
  expect(checking(`${deepest}[`)).toThrow("levels deep");
});

test("brackets side by side, or in a string, are no depth", () => {
  expect(checking(`[${"[],".repeat(bodyDepthMax)}1]`)).not.toThrow();
  expect(checking(`"${"[".repeat(2 * bodyDepthMax)}"`)).not.toThrow();
});

test("too many values are refused however few brackets they have", () => {
  expect(checking(`[${"1,".repeat(20_000)}1]`, 20_000)).toThrow("more than 20000 values");
});
