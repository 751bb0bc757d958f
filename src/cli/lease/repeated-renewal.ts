/** The renewals of `keepalive --every` after its first, which outlast an outage. */
import { type TransportCall, withoutRetries } from "../../api/transport-call.ts";
import { isTransient } from "../../client/calls/call-options.ts";
import type { Hold } from "../../client/leases/lease-keeper.ts";
import { giveUp, type RetryPolicy, retry, retryAfter } from "../../client/retry/retry.ts";
import type { ClientClock } from "../../platform/client-ports.ts";

/** `keepalive --every 10s || kill $$` must stop its script while the lease still lasts. */
const stoppingMs = 5_000;

const attemptMsMax = 5_000;
const pauseMs = 500;

/**
 * Repeats `renew` after transient errors, until shortly before the end of `hold`. The first attempt
 * has the command's own timeout and retries, however little is left of the lease.
 * @throws the error of the last attempt, or the reason of an abort
 */
export function renewThroughOutage<T>(
  renew: (call: TransportCall) => Promise<T>,
  call: TransportCall,
  { clock, hold }: { readonly clock: ClientClock; readonly hold: Hold },
): Promise<T> {
  const leftMs = (): number => hold.sureUntil - stoppingMs - clock.monotonicMs();
  const attempt = (number: number): Promise<T> => {
    if (number === 1) return renew(call);
    const timeoutMs = Math.max(pauseMs, Math.min(attemptMsMax, Math.floor(leftMs())));
    return renew(withoutRetries({ ...call, timeoutMs }));
  };
  const policy: RetryPolicy = (error) =>
    isTransient(error) && leftMs() > 2 * pauseMs ? retryAfter(pauseMs) : giveUp(error);
  return retry(attempt, { clock, signal: call.signal, policy });
}
