/**
 * Sends a client's enqueues. Those of one turn of the event loop are gathered into batches, and
 * each has its own outcome. Those for one unique key or group keep the order of their calls.
 */

import type { EnqueueResult } from "../../api/queues.ts";
import type { TransportCall } from "../../api/transport-call.ts";
import { copyOfError } from "../../api/with-details.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { unknownIfAborted } from "../calls/outcome.ts";
import { CallLimit } from "../retry/call-limit.ts";
import { type Batched, Batcher } from "./batcher.ts";
import type { Batch, EnqueueBatches, OutgoingMessage } from "./enqueue-batches.ts";
import { EnqueueOrder, orderNamesOf, queueNameOf } from "./enqueue-order.ts";
import { sendShared, WaitingBatch } from "./shared-requests.ts";

type Member = OutgoingMessage & Omit<Batched<never, EnqueueResult>, "request">;

/** The place of a batch in the order, for its caller. */
interface Turn {
  /** Undefined if it need not wait. Gives no results if the caller is to send the batch now. */
  readonly wait?: () => Promise<readonly EnqueueResult[] | undefined>;
  readonly leave: () => void;
}

export class BatchedEnqueues {
  readonly batcher: Batcher<OutgoingMessage, EnqueueResult>;
  readonly #order = new EnqueueOrder<WaitingBatch>();
  readonly #batches: EnqueueBatches;
  readonly #clock: ClientClock;

  constructor(batches: EnqueueBatches, clock: ClientClock) {
    this.#batches = batches;
    this.#clock = clock;
    this.batcher = new Batcher(clock, (group) => this.#serve(group));
  }

  /** Sends a message in a call of its own, unless it has to wait. */
  alone(message: OutgoingMessage): Promise<EnqueueResult> {
    this.#sendGatheredBefore([message]);
    return new Promise((resolve, reject) => void this.#send([{ ...message, resolve, reject }]));
  }

  /** Sends messages of one queue, one batch after the other. @throws with `enqueued` set */
  async many(messages: readonly OutgoingMessage[], call: TransportCall): Promise<EnqueueResult[]> {
    const limit = new CallLimit(this.#clock, call);
    const batches = [...this.#batches.split(messages)];
    this.#sendGatheredBefore(messages);
    // A later batch must not be sent before the earlier ones have succeeded.
    const turns = batches.map((batch, at) => this.#turnOf(batch, limit, this.#order, at === 0));
    const enqueued: EnqueueResult[] = [];
    try {
      for (const [at, batch] of batches.entries()) {
        const { wait, leave } = turns[at] as Turn;
        const shared = wait && (await wait());
        // A shared request is not this call's, so its transport has noted nothing.
        if (shared && call.sending) call.sending.wasSent = true;
        enqueued.push(...(shared ?? []));
        for await (const sent of shared ? [] : this.#batches.inOrder(batch, limit)) {
          if ("error" in sent) throw sent.error;
          enqueued.push(...sent.results);
        }
        leave();
      }
      return enqueued;
    } catch (error) {
      throw copyOfError(errorOfCall(error, call), { enqueued: enqueued.length });
    } finally {
      for (const { leave } of turns) leave();
    }
  }

  /** Gathered messages that share a key or group with these were enqueued before them. */
  #sendGatheredBefore(messages: readonly OutgoingMessage[]): void {
    const names = orderNamesOf(messages);
    const isShared = names.size > 0 && !names.isDisjointFrom(orderNamesOf(this.batcher.requests));
    if (isShared) this.batcher.flush();
  }

  #serve(group: readonly Batched<OutgoingMessage, EnqueueResult>[]): void {
    const members = group.map(({ request, resolve, reject }) => ({ ...request, resolve, reject }));
    const queues = Map.groupBy(members, ({ request }) => queueNameOf(request));
    for (const ofQueue of queues.values()) {
      for (const batch of this.#batches.split(ofQueue)) void this.#send(batch);
    }
  }

  #turnOf(
    batch: Batch<OutgoingMessage>,
    limit: CallLimit,
    order: EnqueueOrder<WaitingBatch>,
    mayShare: boolean,
  ): Turn {
    const sizeOf = () => (mayShare ? this.#batches.sizeOf(batch) : Number.POSITIVE_INFINITY);
    const { ready, member, leave } = order.take(
      batch,
      () => new WaitingBatch(batch, limit, sizeOf()),
    );
    if (member === undefined) return { leave };
    // The request continues the trace of its first caller.
    void ready?.then((members) => sendShared(this.#batches, members));
    return {
      wait: () => member.wait(this.#clock),
      leave() {
        member.ended.resolve();
        leave();
      },
    };
  }

  /** Settles each member. The messages of a refused batch come again with an order of their own. */
  async #send(batch: Batch<Member>, order = this.#order): Promise<void> {
    const [{ call }] = batch;
    const limit = new CallLimit(this.#clock, call);
    const { wait, leave } = this.#turnOf(batch, limit, order, true);
    try {
      let results = wait && (await wait());
      const left = wait === undefined ? call : limit.left;
      results ??=
        batch.length === 1
          ? [await this.#sendAlone(batch[0], left)]
          : await this.#together(batch, left);
      if (results === undefined) await this.#oneByOne(batch, limit.left);
      else for (const [at, { resolve }] of batch.entries()) resolve(results[at] as EnqueueResult);
    } catch (error) {
      const isOwn = batch.length === 1 && wait === undefined;
      for (const member of batch) member.reject(isOwn ? error : errorOfCall(error, member.call));
    } finally {
      leave();
    }
  }

  #together(batch: Batch<Member>, call: TransportCall) {
    const hasOneId = batch.every((entry) => entry.call.correlationId === call.correlationId);
    const shared = hasOneId ? call : { ...call, correlationId: undefined };
    return unknownIfAborted(shared, (noted) => this.#batches.together(batch, noted));
  }

  /** For a batch that the server has refused as a whole. */
  #oneByOne(batch: Batch<Member>, { timeoutMs }: TransportCall): Promise<unknown> {
    const order = new EnqueueOrder<WaitingBatch>();
    const members = batch.map((member) => ({ ...member, call: { ...member.call, timeoutMs } }));
    return Promise.all(members.map((member) => this.#send([member], order)));
  }

  #sendAlone(message: OutgoingMessage, call: TransportCall): Promise<EnqueueResult> {
    return unknownIfAborted(call, (noted) => this.#batches.alone(message, noted));
  }
}

/** Each caller gets its own copy of a request's error, but an abort's reason keeps its identity. */
function errorOfCall(error: unknown, { signal, correlationId }: TransportCall): unknown {
  if (error === signal?.reason) return error;
  return copyOfError(error, correlationId ? { correlationId } : {});
}
