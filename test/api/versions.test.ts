import { expect, test } from "vitest";
import { isAtLeast } from "../../src/api/versions.ts";

test.for([
  ["0.9.0", "0.9.0", true],
  ["0.9.1", "0.9.0", true],
  ["0.10.0", "0.9.0", true],
  ["1.0.0", "0.10.3", true],
  ["0.9.0-rc.1", "0.9.0", true],
  ["0.8.12", "0.9.0", false],
  ["0.9.0", "0.10.0", false],
  ["0.9.0", "0.9.1", false],
  ["unknown", "0.9.0", false],
  ["0.9.0", "unknown", false],
] as const)("%s is at least %s: %s", ([found, needed, expected]) => {
  expect(isAtLeast(found, needed)).toBe(expected);
});
