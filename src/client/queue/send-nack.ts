/** Sends a nack so that an outage costs the job no attempt. */
import { orUndefined } from "../../api/or-undefined.ts";
import type { NackRequest, NackResult } from "../../api/queues.ts";
import type { TransportCall } from "../../api/transport-call.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { asUnknown } from "../calls/outcome.ts";
import { isOutcomeUnknown } from "../leases/held-lease.ts";
import { CallLimit } from "../retry/call-limit.ts";
import { isLeaving, isUnreachable } from "../retry/failures.ts";
import { givingBack, type PrecedingFailure } from "../retry/recent-failures.ts";
import type { Failure } from "./permanent-error.ts";

export type NackReason = Pick<NackRequest, "lastError" | "intent">;

export type Blame = "surely" | "maybe" | undefined;

interface Nack {
  readonly clock: ClientClock;
  readonly call: TransportCall;
  readonly reason: NackReason;
  readonly failure: PrecedingFailure | undefined;
  /** Whether an outage has failed the job, as far as `failure` does not show it. */
  readonly blamesOutage?: Blame;
  readonly send: (reason: NackReason, call: TransportCall) => Promise<NackResult>;
}

/**
 * A handler may throw the error of a call long after the server is back, or that of a payload which
 * has broken off. `wasRefused`: a call of its client has failed in an outage since its delivery.
 */
export function blameOf({ error, isOfCommand }: Failure, wasRefused: boolean): Blame {
  if (isOfCommand) return "maybe";
  // A handler may throw anything, even a proxy that throws.
  if (!orUndefined(() => foundNoServer(error) || foundNoServer(Object(error).cause))) return;
  return wasRefused ? "surely" : "maybe";
}

function foundNoServer(error: unknown): boolean {
  return isUnreachable(error) || isLeaving(error);
}

/** `isExcused`: a nack that would have counted a failure was sent as a deferral. */
export async function sendNack(nack: Nack): Promise<NackResult & { readonly isExcused?: true }> {
  const { reason, failure, blamesOutage, send } = nack;
  const limit = new CallLimit(nack.clock, nack.call);
  const waiting = (why: NackReason) => givingBack(failure, limit.left, (call) => send(why, call));
  const counts = reason.intent === undefined || reason.intent === "failure";
  if (!counts || (failure ?? blamesOutage) === undefined) return await waiting(reason);
  let isInDoubt = false;
  // A job whose call is always too slow must use up its attempts, so a server that is there counts.
  if (blamesOutage !== "surely" && !failure?.isOutage && !failure?.isOutlasted()) {
    try {
      return await send(reason, { ...limit.left, isImmediate: true });
    } catch (error) {
      if (!foundNoServer(error)) throw error;
      isInDoubt = isOutcomeUnknown(error);
    }
  }
  try {
    return { ...(await waiting({ intent: "defer" })), isExcused: true };
  } catch (error) {
    throw isInDoubt ? asUnknown(error) : error;
  }
}
