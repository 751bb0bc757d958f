/** Which writes fit beside the reserve. */
import { expect, test } from "vitest";
import { requireRoom } from "../../../src/storage/disk/reserve.ts";

test.each([
  ["all of the reserve is kept", { leftBytes: 100, keptBytes: 640 }, 100],
  ["half of it is kept", { leftBytes: 100, keptBytes: 320 }, 420],
  ["a part of it is used already", { leftBytes: -40, keptBytes: 320 }, 280],
])("the size of a write counts when %s", (_title, { leftBytes, keptBytes }, bytesMax) => {
  const freeBytes = 640 + leftBytes;
  const space = { leftBytes, reserveBytes: 640, freeBytes, heldBytes: 0, warningBytes: 0 };
  expect(() => requireRoom("/store", space, bytesMax, keptBytes)).not.toThrow();
  expect(() => requireRoom("/store", space, bytesMax + 1, keptBytes)).toThrow("has no room");
});
