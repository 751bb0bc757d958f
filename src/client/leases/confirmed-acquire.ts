/** The library's `acquire`, which returns only a lease that is known to run. */
import { closedError, withoutRetries } from "../../api/transport-call.ts";
import { unasked } from "../../ports/clock.ts";
import { isTransient, type WaitMs } from "../calls/call-options.ts";
import type { CallOptions } from "../calls/call-types.ts";
import type { ClientBase } from "../calls/client-base.ts";
import { withoutRestartWait } from "../calls/holder-calls.ts";
import { updatePauseMs } from "../retry/backoff.ts";
import { CallLimit } from "../retry/call-limit.ts";
import { giveUp, type RetryPolicy, retry, retryAfter, retryAtOnce } from "../retry/retry.ts";
import { abandonMsMax, acquireOnce, type Grant } from "./acquire.ts";
import { afterRenewal, isLate } from "./late-grants.ts";
import { meansLeaseLost } from "./lease-keeper.ts";
import type { AcquireRequest } from "./lease-types.ts";

/** Renewals that fail, and grants that have ended, before the call fails. */
const failuresMax = 5;

/** No server limits leases to less than this. */
const limitedTtlMsMin = 1_000;

/**
 * A grant that may be old is renewed first. If it has ended, the call waits for the key again.
 * @throws as `acquireOnce`; LeaseLostError if the lease has ended and cannot be asked for again
 */
export function acquireLease(
  client: ClientBase,
  input: AcquireRequest,
  options: CallOptions,
  returnState?: true,
): Promise<Grant> {
  const { clock } = client.options;
  const startedMs = clock.monotonicMs();
  const limit = new CallLimit(clock, options);
  const again = (): Promise<Grant> => {
    const waitMs = waitLeft(input.waitMs, clock.monotonicMs() - startedMs);
    return acquireOnce(client, { ...input, waitMs }, limit.left, returnState);
  };
  return acquireOnce(client, input, options, returnState).then((grant) =>
    needsRenewal(grant, input) ? confirm(client, grant, { input, limit, again }) : grant,
  );
}

function needsRenewal({ lease, isReplayed }: Grant, input: AcquireRequest): boolean {
  const { clock } = lease.options;
  // An earlier call with the caller's key may have got this lease at any time.
  if (isReplayed && input.idempotencyKey !== undefined) return true;
  if (isLate(lease.knownHold, clock)) return true;
  // The server may have granted less time than was asked for.
  const ageMs = clock.monotonicMs() - lease.knownHold.sentAt;
  return ageMs >= limitedTtlMsMin && !lease.looksFullyGranted;
}

interface Acquiring {
  readonly input: AcquireRequest;
  readonly limit: CallLimit;
  readonly again: () => Promise<Grant>;
}

async function confirm(
  client: ClientBase,
  first: Grant,
  { input, limit, again }: Acquiring,
): Promise<Grant> {
  const { clock } = client.options;
  // The lease that has ended has created its key, or ended its transaction.
  const mayAskAgain = input.ifNotExists !== true && input.txnId === undefined;
  let grant: Grant | undefined = first;
  const attempt = async (): Promise<Grant> => {
    if (grant === undefined) {
      grant = await again();
      if (!needsRenewal(grant, input)) return grant;
    }
    const { lease } = grant;
    const call = () => ({ ...client.transportOptions(limit.left), ...withoutRestartWait });
    const renew = () => lease.renew(lease.transportOptions(call()));
    await afterRenewal({ clock, what: lease.what, renew, hold: () => lease.knownHold }, () => {});
    if (client.shared.isOver) throw closedError();
    return grant;
  };
  const policy: RetryPolicy = (error, failures) => {
    const pauseMs = updatePauseMs(failures);
    if (grant === undefined || failures > failuresMax) return giveUp(error);
    if (isTransient(error) && limit.outlasts(pauseMs)) return retryAfter(pauseMs);
    if (!meansLeaseLost(error) || !mayAskAgain) return giveUp(error);
    grant = undefined;
    return retryAtOnce;
  };
  try {
    return await retry(attempt, { clock: unasked(clock), signal: limit.left.signal, policy });
  } catch (error) {
    // Only a caller with a key of its own can come back for the lease. Otherwise it would expire.
    if (input.idempotencyKey === undefined) {
      await grant?.lease
        .sendRelease({}, withoutRetries({ timeoutMs: abandonMsMax }))
        .catch(() => {});
    }
    throw error;
  }
}

/** A bounded wait that is over still gets one attempt, which fails as a wait that has run out. */
function waitLeft(waitMs: WaitMs, waitedMs: number): WaitMs {
  return typeof waitMs === "number" && waitMs > 0 ? Math.max(1, waitMs - waitedMs) : waitMs;
}
