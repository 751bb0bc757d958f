import { isReplayable } from "../../../api/bodies.ts";
import { LockdError } from "../../../api/errors.ts";
import type { LockdCall } from "../../../api/lockd.ts";
import { carried } from "../../../api/operations/operation.ts";
import { queueCalls } from "../../../api/operations/queues.ts";
import type { Delivery, DeliveryStream, DequeueRequest, Queues } from "../../../api/queues.ts";
import type { TransportCall } from "../../../api/transport-call.ts";
import { anySignal } from "../../call-options.ts";
import { mintRepeatKey, withRepeatKey } from "../../retry/repeats.ts";
import {
  giveUp,
  type RetryPolicy,
  retryAtOnce,
  retryStream,
  StreamEnded,
} from "../../retry/retry.ts";
import type { StoreCaller } from "./store-caller.ts";

/** The queues of one store: through its owner, or in this process. */
export function localQueues(caller: StoreCaller): Queues {
  return {
    ...carried(queueCalls, caller.sendCall),
    /** Not repeated after a lost response unless a dedupe key makes that harmless. */
    async enqueue(request, payload, provided: TransportCall = {}) {
      const isKeyless = provided.repeatKey === undefined && isReplayable(payload);
      const repeatKey = isKeyless && (await caller.isLog()) ? mintRepeatKey() : provided.repeatKey;
      const call = { ...provided, repeatKey };
      const keyed = withRepeatKey(request, repeatKey);
      const options = { content: payload, call };
      let isResponseLost = false;
      return await caller.upload(
        queueCalls.enqueue,
        keyed,
        options,
        async ({ queues }, body, limited) => {
          try {
            // The generated key is sent only after a lost response; an inline call is not repeated.
            return await queues.enqueue(isResponseLost ? keyed : request, body, limited);
          } catch (error) {
            isResponseLost ||= error instanceof LockdError && error.outcomeUnknown;
            throw error;
          }
        },
      );
    },

    dequeue: (request, call) => take(caller, "dequeue", request, call),

    subscribe: (request, call) => subscribe(caller, request, call ?? {}),

    /** Ends when a server takes the store over or leaves it; call again to continue. */
    async watch(request, call) {
      const events = await caller.call(queueCalls.watch, request, call, ({ queues }, limited) =>
        queues.watch(request, limited),
      );
      return { [Symbol.asyncIterator]: () => caller.untilRouteChanges(events) };
    },

    deadLetter: (request, call) =>
      caller.call({ name: "dead letter", changes: false }, request, call, ({ queues }, limited) =>
        queues.deadLetter(request, limited),
      ),
  };
}

/** A subscription that continues when a server takes the store over or leaves it. */
async function subscribe(
  caller: StoreCaller,
  request: DequeueRequest,
  provided: LockdCall,
): Promise<DeliveryStream> {
  const closed = new AbortController();
  const call = { ...provided, signal: anySignal(provided.signal, closed.signal) };
  const open = (waitSeconds: number | undefined): Promise<DeliveryStream> =>
    take(caller, "subscribe", { ...request, waitSeconds }, call);
  let stream = await open(request.waitSeconds);
  let hasEnded = false;
  const current = async (): Promise<AsyncIterable<Delivery>> => {
    if (hasEnded) stream = await open(0);
    hasEnded = false;
    return caller.untilRouteChanges(stream);
  };
  // The stream ends when the route changes. `open` waits for the new one, so no pause is needed.
  const policy: RetryPolicy = (error) => {
    if (!(error instanceof StreamEnded)) return giveUp(error);
    hasEnded = true;
    return request.waitSeconds === -1 || call.signal.aborted ? giveUp(error) : retryAtOnce;
  };
  const endsQuietly = (error: unknown) =>
    error instanceof StreamEnded || (hasEnded && closed.signal.aborted);
  const { clock } = caller;
  return {
    close: async () => {
      await stream.close();
      closed.abort(new Error("the subscription was closed"));
    },
    [Symbol.asyncIterator]: () =>
      retryStream(current, { clock, policy, endless: true, endsQuietly }),
  };
}

/** A call that takes messages; a retry waits only for the rest of the original time. */
function take<Operation extends "dequeue" | "subscribe">(
  caller: StoreCaller,
  operation: Operation,
  request: DequeueRequest,
  call: LockdCall | undefined,
): ReturnType<Queues[Operation]> {
  const entry = queueCalls[operation];
  const { waitSeconds: seconds, exact } = request;
  const waits = entry.waits?.(request) === true ? { seconds, exact } : undefined;
  const taking = caller.callWith(
    entry,
    request,
    { call, waits },
    async ({ queues }, limited, waitSeconds = seconds) =>
      await queues[operation]({ ...request, waitSeconds }, limited),
  );
  return taking as ReturnType<Queues[Operation]>;
}
