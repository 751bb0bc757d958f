/** Which of several messages with one dedupe key is enqueued, however late a commit is applied. */
import { expect, test } from "vitest";
import { keyVerdict } from "../../../src/engine/queues/groups-and-dedupe.ts";

/** Decided at 1000 with a window of 100. */
const times = { decidedAtMs: 1_000, windowEndMs: 1_100 };

const held = (untilMs: number, enteredMs: number) => ({
  writeId: "w",
  messageId: "other",
  untilMs,
  enteredMs,
  maxAttempts: 5,
  notVisibleUntilMs: 0,
  visibilitySeconds: undefined,
  payloadBytes: 0,
  correlationId: "c",
});

test.each([
  ["the key is free", undefined, "enter"],
  ["the holder's window ended before the decision", held(1_000, 900), "enter"],
  // The other message was applied first; this one much later, after a crash.
  ["the holder is of the same transaction", held(1_100, 1_001), "second"],
  ["an earlier holder's window covers the decision", held(1_050, 950), "second"],
  ["the holder took the key after this message's window", held(1_300, 1_200), "late"],
])("%s", (_what, link, verdict) => {
  expect(keyVerdict(link, times)).toBe(verdict);
});
