/** What a request may say about a transaction. */
import { expect, test } from "vitest";
import { checkDecide, checkList } from "../../../src/engine/transactions/checked-txn.ts";

const txnId = "d0000000000000000010";
const one = { namespace: "n", key: "k" };

const refusal = (code: string) => expect.objectContaining({ code });

test.each(["constructor", "__proto__", "toString"])("%s is no state", (state) => {
  expect(() => checkDecide({ txnId, state })).toThrow(refusal("invalid_state"));
  expect(() => checkList({ state })).toThrow(refusal("invalid_state"));
});

test.each([
  ["a long key", [{ ...one, key: "k".repeat(513) }], "invalid_key"],
  ["a key padded with blanks", [{ ...one, key: `a/${" ".repeat(999)}b` }], "invalid_key"],
  ["a line break in a key", [{ ...one, key: "a\nb" }], "invalid_key"],
  ["a long message", [{ ...one, key: `q/jobs/msg/${"1".repeat(999)}` }], "invalid_key"],
  ["a long hash", [{ ...one, backendHash: "f".repeat(257) }], "invalid_backend_hash"],
  ["an escape in a hash", [{ ...one, backendHash: "f\x1b[2J" }], "invalid_backend_hash"],
  ["too many participants", Array.from({ length: 1_001 }, () => one), "invalid_body"],
])("%s is refused", (_name, participants, code) => {
  expect(() => checkDecide({ txnId, state: "commit", participants })).toThrow(refusal(code));
});

test("a message of the queue with the longest name is a participant", () => {
  const key = `q/${"q".repeat(128)}/msg/01a28b9a-992f-7cef-9765-0e4ca130d07c`;
  const { participants } = checkDecide({ txnId, state: "commit", participants: [{ ...one, key }] });
  expect(participants).toMatchObject([{ key }]);
});
