import { expect, test } from "vitest";
import { pauseAfter } from "./support/until.ts";

test.each([
  ["the first polls follow each other closely", 0, 1, 10],
  ["the pause is a quarter of the wait so far", 400, 1, 100],
  ["a cheap poll comes five times a second, however long the wait", 60_000, 1, 200],
  ["a poll that starts a command takes a third of the time", 60_000, 300, 600],
])("%s", (_title, waitedMs, pollMs, pauseMs) => {
  expect(pauseAfter({ waitedMs, pollMs })).toBe(pauseMs);
});
