import { isReplayable } from "../../../api/bodies.ts";
import { LockdError } from "../../../api/errors.ts";
import type { LockdCall } from "../../../api/lockd.ts";
import { carried } from "../../../api/operations/operation.ts";
import { queueCalls } from "../../../api/operations/queues.ts";
import type { Delivery, DeliveryStream, DequeueRequest, Queues } from "../../../api/queues.ts";
import type { TransportCall } from "../../../api/transport-call.ts";
import { anySignal } from "../../call-options.ts";
import { mintRepeatKey, withRepeatKey } from "../../retry/repeats.ts";
import type { InProcessTransport } from "./in-process-transport.ts";

/** The queues of one store on this machine: through its owner, or in this process. */
export function localQueues(carrier: InProcessTransport): Queues {
  return {
    ...carried(queueCalls, carrier.carry),
    /** Not repeated after a lost answer unless a dedupe key makes that harmless. */
    async enqueue(request, payload, given: TransportCall = {}) {
      const isKeyless = given.repeatKey === undefined && isReplayable(payload);
      const repeatKey = isKeyless && (await carrier.isLog()) ? mintRepeatKey() : given.repeatKey;
      const call = { ...given, repeatKey };
      const keyed = withRepeatKey(request, repeatKey);
      const sent = { operation: "enqueue", body: payload, isOnce: keyed.dedupeKey === undefined };
      let lost = false;
      return await carrier.upload(sent, call, async ({ queues }, body, limited) => {
        try {
          // The generated key is sent only after a lost answer; an inline call is not repeated.
          return await queues.enqueue(lost ? keyed : request, body, limited);
        } catch (error) {
          lost ||= error instanceof LockdError && error.outcomeUnknown;
          throw error;
        }
      });
    },

    dequeue: (request, call) => take(carrier, "dequeue", request, call),

    subscribe: (request, call) => subscribe(carrier, request, call ?? {}),

    /** Ends when a server takes the store over or leaves it; call again to continue. */
    async watch(request, call) {
      const events = await carrier.read("watch", call, ({ queues }, limited) =>
        queues.watch(request, limited),
      );
      return { [Symbol.asyncIterator]: () => carrier.untilMoved(events) };
    },

    deadLetter: (request, call) =>
      carrier.read("dead letter", call, ({ queues }, limited) =>
        queues.deadLetter(request, limited),
      ),
  };
}

/** A subscription that continues when a server takes the store over or leaves it. */
async function subscribe(
  carrier: InProcessTransport,
  request: DequeueRequest,
  given: LockdCall,
): Promise<DeliveryStream> {
  const closed = new AbortController();
  const call = { ...given, signal: anySignal(given.signal, closed.signal) };
  const open = (waitSeconds: number | undefined): Promise<DeliveryStream> =>
    take(carrier, "subscribe", { ...request, waitSeconds }, call);
  let stream = await open(request.waitSeconds);
  const deliveries = async function* (): AsyncGenerator<Delivery> {
    for (;;) {
      yield* carrier.untilMoved(stream);
      if (request.waitSeconds === -1 || call.signal.aborted) return;
      try {
        stream = await open(0);
      } catch (error) {
        if (closed.signal.aborted) return;
        throw error;
      }
    }
  };
  return {
    close: async () => {
      await stream.close();
      closed.abort(new Error("the subscription was closed"));
    },
    [Symbol.asyncIterator]: deliveries,
  };
}

/** A call that takes messages; a retry waits only for the rest of the original time. */
function take<Operation extends "dequeue" | "subscribe">(
  carrier: InProcessTransport,
  operation: Operation,
  request: DequeueRequest,
  call: LockdCall | undefined,
): ReturnType<Queues[Operation]> {
  const { repeatable, waits } = queueCalls[operation];
  const taking = carrier.start(call, {
    operation,
    changes: true,
    repeatable: (outcomeUnknown) => !outcomeUnknown || repeatable?.(request) !== false,
    ...(waits?.(request) === true
      ? { waits: { seconds: request.waitSeconds, exact: request.exact } }
      : {}),
    run: async ({ queues }, limited, waitSeconds = request.waitSeconds) =>
      await queues[operation]({ ...request, waitSeconds }, limited),
  });
  return taking as ReturnType<Queues[Operation]>;
}
