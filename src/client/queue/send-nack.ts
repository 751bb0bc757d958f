/** Sends a nack so that an outage costs the job no attempt. */
import { LockdTransportError } from "../../api/errors.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import type { NackRequest, NackResult } from "../../api/queues.ts";
import type { TransportCall } from "../../api/transport-call.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { asUnknown } from "../calls/outcome.ts";
import { isOutcomeUnknown } from "../leases/held-lease.ts";
import { CallLimit } from "../retry/call-limit.ts";
import { isLeaving, isUnreachable } from "../retry/failures.ts";
import { givingBack, type PrecedingFailure } from "../retry/recent-failures.ts";

export type NackReason = Pick<NackRequest, "lastError" | "intent">;

interface Nack {
  readonly clock: ClientClock;
  readonly call: TransportCall;
  readonly reason: NackReason;
  readonly failure: PrecedingFailure | undefined;
  /** True if the outage may have failed the job in a way that `failure` does not show. */
  readonly mayFollowFailure?: boolean | undefined;
  readonly send: (reason: NackReason, call: TransportCall) => Promise<NackResult>;
}

/** True for the error of a payload that has broken off, which is no failure of any call. */
export function isTruncated(error: unknown): boolean {
  const isIt = (one: unknown) => one instanceof LockdTransportError && one.code === "truncated";
  // A handler may throw anything, even a proxy that throws.
  return orUndefined(() => isIt(error) || isIt(Object(error).cause)) === true;
}

/** `isExcused`: a nack that would have counted a failure was sent as a deferral. */
export async function sendNack(nack: Nack): Promise<NackResult & { readonly isExcused?: true }> {
  const { reason, failure, send } = nack;
  const limit = new CallLimit(nack.clock, nack.call);
  const waiting = (why: NackReason) => givingBack(failure, limit.left, (call) => send(why, call));
  const counts = reason.intent === undefined || reason.intent === "failure";
  if (!counts || (failure === undefined && !nack.mayFollowFailure)) return await waiting(reason);
  let isInDoubt = false;
  // A job whose call is always too slow must use up its attempts, so a server that is there counts.
  if (!failure?.isOutage && !failure?.isOutlasted()) {
    try {
      return await send(reason, { ...limit.left, isImmediate: true });
    } catch (error) {
      if (!isUnreachable(error) && !isLeaving(error)) throw error;
      isInDoubt = isOutcomeUnknown(error);
    }
  }
  try {
    return { ...(await waiting({ intent: "defer" })), isExcused: true };
  } catch (error) {
    throw isInDoubt ? asUnknown(error) : error;
  }
}
