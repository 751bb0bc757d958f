/** What the caller learns when the time for a decision runs out. */
import { expect, test, vi } from "vitest";
import { LockdTimeoutError, LockdTransportError } from "../../../src/api/errors.ts";
import { type DecideOptions, decideWithRetries } from "../../../src/client/txn/own-txn.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const msMax = 30_000;

test.for([false, true])("an unsent decision, after one that was lost: %s", async (wasLost) => {
  const clock = new ManualClock();
  const decide = vi.fn(async (): Promise<never> => {
    await new Promise<void>((resolve) => clock.schedule(msMax, resolve));
    throw new LockdTimeoutError("timeout", "not sent", { outcomeUnknown: false });
  });
  if (wasLost) {
    const details = { outcomeUnknown: true };
    decide.mockRejectedValueOnce(new LockdTransportError("transport", "no response", details));
  }
  const failed = decideWithRetries({
    transactions: { decide } as unknown as DecideOptions["transactions"],
    clock,
    request: { txnId: "t", state: "commit" },
    call: {},
    msMax,
    isOnlyRequest: true,
  }).catch((error: unknown) => error);
  await clock.advance(2 * msMax);
  expect(await failed).toMatchObject({ outcomeUnknown: wasLost });
  expect(decide).toHaveBeenCalledTimes(wasLost ? 2 : 1);
});
