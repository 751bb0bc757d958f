/** The table of `queue peek`, and the beginnings of payloads in it. */
import { expect, test } from "vitest";
import type { QueuedMessage } from "../../../src/api/observation.ts";
import { messageTable } from "../../../src/cli/queue/message-table.ts";
import { payloadStartText } from "../../../src/cli/queue/payload-start.ts";

function messageWith(payload: string | Uint8Array, more = {}): QueuedMessage {
  const bytes = Buffer.from(payload);
  const start = {
    payloadBytes: bytes.length,
    payloadStartBase64: bytes.toString("base64", 0, 256),
  };
  const times = { enqueuedAtUnix: 1, notVisibleUntilUnix: 9 };
  return {
    messageId: "m",
    state: "ready",
    attempts: 0,
    ...times,
    ...start,
    ...more,
  } as QueuedMessage;
}

test.each([
  ["lines", '{\n\t"to": "ann"\r\n}\n', '{ "to": "ann" }'],
  ["escape sequences", "a\u001b[2J\u009b\u202eb", "a�[2J��b"],
  ["wide text that the cut splits", "語".repeat(100), `${"語".repeat(14)}…`],
  ["bytes that are no UTF-8", Uint8Array.of(0x1f, 0x8b, 8), "(binary) 1f8b08"],
  ["zeros", new Uint8Array(300), "(binary) 0000000000000000…"],
  ["nothing", "", "-"],
])("the beginning of a payload: %s", (_, payload, text) => {
  expect(payloadStartText(messageWith(payload), 30)).toBe(text);
});

test("new columns follow those that scripts may cut", () => {
  const running = messageWith("x", { state: "in_flight", owner: "w", unique: "u" });
  const rows = messageTable([{ ...running, startedAtUnix: 5 }])
    .trim()
    .split("\n");
  expect(rows.map((row) => row.split(/ +/).slice(7))).toEqual([
    ["OWNER", "UNIQUE", "STARTED", "PAYLOAD"],
    ["w", "u", "1970-01-01T00:00:05Z", "x"],
  ]);
});
