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
import { EnqueueOrder, orderNamesOf, type Place, queueNameOf } from "./enqueue-order.ts";

type Member = OutgoingMessage & Omit<Batched<never, EnqueueResult>, "request">;

export class BatchedEnqueues {
  readonly batcher: Batcher<OutgoingMessage, EnqueueResult>;
  readonly order: EnqueueOrder;
  readonly #batches: EnqueueBatches;
  readonly #clock: ClientClock;
  /** The batches that wait for earlier ones, and that later messages may join meanwhile. */
  readonly #waiting = new Map<Place, Member[]>();

  constructor(batches: EnqueueBatches, clock: ClientClock) {
    this.#batches = batches;
    this.#clock = clock;
    this.order = new EnqueueOrder(clock);
    this.batcher = new Batcher(clock, (group) => this.#serve(group));
  }

  /** Sends a message in a call of its own. */
  alone(message: OutgoingMessage): Promise<EnqueueResult> {
    const names = this.#namesBehindGathered([message]);
    return this.#inItsPlace(this.order, names, message, message.call);
  }

  /** Sends messages of one queue, one batch after the other. @throws with `enqueued` set */
  async many(messages: readonly OutgoingMessage[], call: TransportCall): Promise<EnqueueResult[]> {
    const limit = new CallLimit(this.#clock, call);
    const batches = [...this.#batches.split(messages)];
    const places = batches.map((batch) => this.order.take(this.#namesBehindGathered(batch)));
    const enqueued: EnqueueResult[] = [];
    try {
      for (const [at, batch] of batches.entries()) {
        const { ready, leave } = places[at] as Place;
        if (ready !== undefined) await this.order.wait(ready, limit.left);
        for await (const sent of this.#batches.inOrder(batch, limit)) {
          if ("error" in sent) throw sent.error;
          enqueued.push(...sent.results);
        }
        leave();
      }
      return enqueued;
    } catch (error) {
      throw copyOfError(error, { enqueued: enqueued.length });
    } finally {
      for (const { leave } of places) leave();
    }
  }

  /** Their names. Gathered messages that share one were enqueued before, so they are sent now. */
  #namesBehindGathered(messages: readonly OutgoingMessage[]): ReadonlySet<string> {
    const names = orderNamesOf(messages);
    const isShared = names.size > 0 && !names.isDisjointFrom(orderNamesOf(this.batcher.requests));
    if (isShared) this.batcher.flush();
    return names;
  }

  #serve(group: readonly Batched<OutgoingMessage, EnqueueResult>[]): void {
    const members = group.map(({ request, resolve, reject }) => ({ ...request, resolve, reject }));
    const queues = Map.groupBy(members, ({ request }) => queueNameOf(request));
    for (const ofQueue of queues.values()) {
      for (const batch of this.#batches.split(ofQueue)) {
        const names = orderNamesOf(batch);
        if (names.size === 0) void this.#send(batch);
        else if (!this.#joinWaiting(batch, names)) void this.#send(batch, this.order.take(names));
      }
    }
  }

  /**
   * Adds messages to the one batch that they would wait for, if that still waits itself. Otherwise
   * a busy group would get only one call of each turn into a write.
   */
  #joinWaiting(batch: Batch<Member>, names: ReadonlySet<string>): boolean {
    const [place, another] = this.order.before(names);
    const waiting = place && another === undefined ? this.#waiting.get(place) : undefined;
    if (place === undefined || waiting === undefined) return false;
    const [joined] = this.#batches.split([...waiting, ...batch]);
    if (joined?.length !== waiting.length + batch.length) return false;
    waiting.push(...batch);
    this.order.addNames(place, names);
    return true;
  }

  async #send(given: Batch<Member>, place?: Place): Promise<void> {
    const batch: [Member, ...Member[]] = [...given];
    const [{ call }] = batch;
    const limit = new CallLimit(this.#clock, call);
    try {
      if (place?.ready !== undefined) {
        // A time limit counts from each call, so a later one cannot share it.
        if (call.timeoutMs === undefined) this.#waiting.set(place, batch);
        await this.order.wait(place.ready, call).finally(() => this.#waiting.delete(place));
      }
      const left = place?.ready === undefined ? call : limit.left;
      const results = batch.length === 1 ? undefined : await this.#together(batch, left);
      if (results !== undefined) {
        for (const [at, { resolve }] of batch.entries()) resolve(results[at] as EnqueueResult);
      } else await this.#oneByOne(batch, batch.length === 1 ? left : limit.left);
    } catch (error) {
      const isAbort = error === call.signal?.reason;
      for (const member of batch) {
        const { correlationId } = member.call;
        member.reject(isAbort ? error : copyOfError(error, correlationId ? { correlationId } : {}));
      }
    } finally {
      place?.leave();
    }
  }

  #together(batch: Batch<Member>, call: TransportCall) {
    const hasOneId = batch.every((one) => one.call.correlationId === call.correlationId);
    const shared = hasOneId ? call : { ...call, correlationId: undefined };
    return unknownIfAborted(shared, (noted) => this.#batches.together(batch, noted));
  }

  /** For a single message, and for a batch that the server has refused as a whole. */
  #oneByOne(batch: Batch<Member>, { timeoutMs }: TransportCall): Promise<unknown> {
    const [only, second] = batch;
    if (second === undefined) {
      return this.#sendAlone(only, { ...only.call, timeoutMs }).then(only.resolve, only.reject);
    }
    const order = new EnqueueOrder(this.#clock);
    const sending = batch.map((member) => {
      const call = { ...member.call, timeoutMs };
      const sent = this.#inItsPlace(order, orderNamesOf([member]), member, call);
      return sent.then(member.resolve, member.reject);
    });
    return Promise.all(sending);
  }

  async #inItsPlace(
    order: EnqueueOrder,
    names: ReadonlySet<string>,
    message: OutgoingMessage,
    call: TransportCall,
  ): Promise<EnqueueResult> {
    const limit = new CallLimit(this.#clock, call);
    const { ready, leave } = order.take(names);
    try {
      if (ready !== undefined) await order.wait(ready, call);
      return await this.#sendAlone(message, ready === undefined ? call : limit.left);
    } finally {
      leave();
    }
  }

  #sendAlone(message: OutgoingMessage, call: TransportCall): Promise<EnqueueResult> {
    return unknownIfAborted(call, (noted) => this.#batches.alone(message, noted));
  }
}
