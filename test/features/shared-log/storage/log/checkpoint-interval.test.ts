import { expect, test } from "vitest";
import { makesCheckpointDue } from "../../../../../src/features/shared-log/storage/log/checkpoint-interval.ts";
import {
  beforeFirstFrame,
  frameWeight,
} from "../../../../../src/features/shared-log/storage/log/log-frame.ts";

const server = { node: "a", endpoints: [], leaseMs: 10_000, writer: "a" };

test.each([
  ["command", "bucket", 256, 16],
  ["command", "bucket", 4096, 249],
  ["program", "bucket", 4, 16],
  ["program", "bucket", 256, 125],
  ["program", "bucket", 4096, 497],
  ["server", "bucket", 256, 249],
  ["command", "database", 16, 16],
  ["command", "database", 17, 256],
  ["program", "database", 256, 256],
  ["program", "database", 2700, 4096],
  ["program", "database", 4096, 4096],
  ["server", "database", 256, 249],
  ["server", "database", 4096, 4096],
])("a %s on a %s of %i KiB makes a checkpoint of %i frames of 1 KiB", (who, kind, kib, frames) => {
  const costs = {
    size: kib * 1024,
    readsInBatches: kind === "database",
    ownFrames: who === "command" ? 3 : 100,
  };
  const after = (number: number) => ({
    ...beforeFirstFrame,
    number,
    weight: number * (frameWeight + 1024),
    owner: who === "server" ? server : undefined,
  });
  const numbers = Array.from({ length: 5_000 }, (_, at) => at + 1);
  expect(numbers.find((one) => makesCheckpointDue(after(one - 1), after(one), costs))).toBe(frames);
});
