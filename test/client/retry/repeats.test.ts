/** Which repeated enqueues a commit may expect in its transaction. */
import { expect, test } from "vitest";
import type { EnqueueResult } from "../../../src/api/queues.ts";
import { presumedOwn, withoutOwnDuplicate } from "../../../src/client/retry/repeats.ts";

test("a duplicate is proven to be the call's own only by a key that the client has added", () => {
  const result = { duplicate: true, correlationId: "request-7" } as EnqueueResult;
  const proven = withoutOwnDuplicate({ queue: "q" }, result, "request-7");
  const presumed = withoutOwnDuplicate({ queue: "q", dedupeKey: "order-7" }, result, "request-7");
  expect([proven.duplicate, presumed.duplicate]).toEqual([false, false]);
  expect(presumedOwn.has(proven)).toBe(false);
  expect(presumedOwn.has(presumed)).toBe(true);
});
