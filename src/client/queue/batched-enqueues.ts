/** Sends the enqueues of one turn of the event loop in batches; each has its own outcome. */

import type { EnqueueResult } from "../../api/queues.ts";
import { copyOfError } from "../../api/with-details.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { CallLimit } from "../retry/call-limit.ts";
import { type Batched, Batcher } from "./batcher.ts";
import type { Batch, EnqueueBatches, OutgoingMessage } from "./enqueue-batches.ts";

type Member = OutgoingMessage & Omit<Batched<never, EnqueueResult>, "request">;

export function enqueueBatcher(batches: EnqueueBatches, clock: ClientClock) {
  const send = async (batch: Batch<Member>): Promise<void> => {
    const [{ call }] = batch;
    const hasOneId = batch.every((one) => one.call.correlationId === call.correlationId);
    const limit = new CallLimit(clock, hasOneId ? call : { ...call, correlationId: undefined });
    try {
      const results = batch.length === 1 ? undefined : await batches.together(batch, limit.left);
      for (const [at, member] of batch.entries()) {
        if (results !== undefined) member.resolve(results[at] as EnqueueResult);
        else {
          const { timeoutMs } = batch.length === 1 ? call : limit.left;
          batches.alone(member, { ...member.call, timeoutMs }).then(member.resolve, member.reject);
        }
      }
    } catch (error) {
      const isAbort = error === call.signal?.reason;
      for (const {
        call: { correlationId },
        reject,
      } of batch) {
        reject(isAbort ? error : copyOfError(error, correlationId ? { correlationId } : {}));
      }
    }
  };
  return new Batcher<OutgoingMessage, EnqueueResult>(clock, (group) => {
    const members = group.map(({ request, resolve, reject }) => ({ ...request, resolve, reject }));
    const queues = Map.groupBy(
      members,
      ({ request }) => `${request.namespace ?? ""}\n${request.queue}`,
    );
    for (const ofQueue of queues.values()) {
      for (const batch of batches.split(ofQueue)) void send(batch);
    }
  });
}
