import { unasked } from "../../ports/clock.ts";
import { isRetryable } from "../calls/error-tests.ts";
import { withoutRestartWait } from "../calls/holder-calls.ts";
import type { Hold } from "../leases/lease-keeper.ts";
import { updatePauseMs } from "../retry/backoff.ts";
import { isProxyResponse } from "../retry/failures.ts";
import { giveUp, type RetryDecision, retry, retryAfter } from "../retry/retry.ts";
import { meansMessageLost } from "./message-fields.ts";
import type { MessageHost } from "./message-parts.ts";
import type { QueueMessage } from "./queue-types.ts";

/**
 * Retries an ack while the lease surely lasts, since a redelivery would repeat finished work.
 * @throws the error of the last attempt
 */
export async function ackWithRetries(
  message: Pick<QueueMessage, "ack"> & { readonly hold: Hold },
  { clock, closeTimeoutMs }: MessageHost["options"],
  withinMs: number,
  over: AbortSignal | undefined,
): Promise<void> {
  const until = Math.min(message.hold.sureUntil, clock.monotonicMs() + withinMs);
  const policy = (error: unknown, failures: number): RetryDecision => {
    const pauseMs = updatePauseMs(failures);
    const isLate = clock.monotonicMs() + pauseMs >= until || over?.aborted === true;
    const mayPass = isRetryable(error) || isProxyResponse(error);
    const isFinal = isLate || meansMessageLost(error) || !mayPass;
    return isFinal ? giveUp(error) : retryAfter(pauseMs);
  };
  const call = { ...withoutRestartWait, timeoutMs: Math.min(closeTimeoutMs, withinMs) };
  await retry(() => message.ack(call), { clock: unasked(clock), policy });
}
