/**
 * The queues of one engine. A message passes through these files:
 *
 *     enqueue.ts             reads the payload and makes the message durable; in a transaction
 *                            it is staged: invisible until the commit
 *     live-queue.ts          knows what is ready, and in what order (ready-set.ts)
 *     dequeue.ts             gives candidates to the consumers that ask or wait (consumer-line.ts)
 *     deliver.ts             turns a candidate into a delivery: a lease on the message
 *     settle.ts              ends the delivery: ack, nack, extend
 *     dead-letters.ts        keeps messages that failed too often, until redrive or purge
 *
 * Each step is a pure function in transitions.ts, written as one atomic plan by queue-records.ts,
 * which also keeps groups in order (groups-and-keys.ts).
 */
import type { BodyIn, LockdCall } from "../../api/lockd.ts";
import type * as api from "../../api/queues.ts";
import type { EngineParts } from "../engine-parts.ts";
import type { QueueConsumers } from "../ports/metrics.ts";
import type { Orphans } from "../sweep/sweeper.ts";
import { listLetters, purgeLetters, redriveLetters, showLetter } from "./dead-letters.ts";
import { remove } from "./deliver.ts";
import { dequeue } from "./dequeue.ts";
import { enqueue } from "./enqueue.ts";
import { ExpiredKeys } from "./expired-keys.ts";
import { listQueues, queueStats, watchQueue } from "./inspect.ts";
import { queueSettings } from "./live-queue.ts";
import { MessageIds } from "./message.ts";
import { MessageParticipants } from "./message-participants.ts";
import { QueueDirectory } from "./queue-directory.ts";
import { type QueueParts, QueueRecords } from "./queue-records.ts";
import { ackMessage, extendDelivery, nackMessage } from "./settle.ts";
import { subscribe } from "./subscription.ts";
import { QueueSweeper } from "./sweep-queues.ts";

const noCall: LockdCall = {};

export class EngineQueues implements api.ServedQueues {
  readonly participants: MessageParticipants;
  readonly #parts: QueueParts;
  readonly #expiredKeys: ExpiredKeys;
  readonly #drained = new AbortController();

  constructor(parts: EngineParts) {
    const { options } = parts;
    const directory = new QueueDirectory({
      ...options,
      settings: queueSettings(options.queues),
      remove: (at) => remove(this.#parts, at),
    });
    this.#expiredKeys = new ExpiredKeys(options);
    this.#parts = {
      ...parts,
      directory,
      records: new QueueRecords(parts, directory, this.#expiredKeys),
      ids: new MessageIds(options),
      drained: this.#drained.signal,
    };
    this.participants = new MessageParticipants(this.#parts);
  }

  sweeper(orphans: Orphans): QueueSweeper {
    return new QueueSweeper(this.#parts, orphans);
  }

  enqueue(request: api.EnqueueRequest, body: BodyIn, call = noCall): Promise<api.EnqueueResult> {
    return enqueue(this.#parts, request, body, call);
  }

  dequeue(request: api.DequeueRequest, call = noCall): Promise<readonly api.Delivery[]> {
    return dequeue(this.#parts, request, call);
  }

  subscribe(request: api.DequeueRequest, call = noCall): Promise<api.DeliveryStream> {
    return subscribe(this.#parts, request, call);
  }

  ack(request: api.AckRequest, call = noCall): Promise<api.AckResult> {
    return ackMessage(this.#parts, request, call);
  }

  nack(request: api.NackRequest, call = noCall): Promise<api.NackResult> {
    return nackMessage(this.#parts, request, call);
  }

  extend(request: api.ExtendRequest): Promise<api.ExtendResult> {
    return extendDelivery(this.#parts, request);
  }

  stats(request: api.QueueAddress, call = noCall): Promise<api.QueueStats> {
    return queueStats(this.#parts, request, call);
  }

  async watch(
    request: api.QueueAddress,
    call = noCall,
  ): Promise<AsyncIterable<api.QueueWatchEvent>> {
    return this.#parts.directory.streams.takeFor(watchQueue(this.#parts, request, call), call)
      .items;
  }

  list(request: api.QueueListRequest, call = noCall): Promise<api.QueueListResult> {
    return listQueues(this.#parts, request, call);
  }

  deadLetters(request: api.DeadLetterListRequest): Promise<api.DeadLetterList> {
    return listLetters(this.#parts, request);
  }

  deadLetter(request: api.DeadLetterAddress): Promise<api.DeadLetterContent> {
    return showLetter(this.#parts, request);
  }

  redrive(request: api.DeadLetterSelection): Promise<api.DeadLetterChange> {
    return redriveLetters(this.#parts, request);
  }

  purge(request: api.DeadLetterSelection): Promise<api.DeadLetterChange> {
    return purgeLetters(this.#parts, request);
  }

  giveBack(delivery: api.Delivery): Promise<void> {
    return this.#parts.records.giveBack(delivery);
  }

  /** Called when another process has written to the store. */
  storeChanged(): void {
    this.#parts.directory.storeChanged();
  }

  /** Ends every wait, subscription and watch; ack, nack and extend keep working. */
  drain(error: () => Error): void {
    this.#drained.abort();
    this.#parts.directory.failAll(error);
  }

  /** The consumers of this process: their total, and how many are waiting at each queue. */
  consumers(): QueueConsumers {
    const { directory } = this.#parts;
    return { total: directory.consumers, queues: directory.waiting() };
  }

  liveLeases(nowUnix: number): number {
    return this.#parts.directory.liveLeases(nowUnix);
  }

  /** Stops background work and waits for it to end. */
  async close(): Promise<void> {
    this.#parts.directory.close();
    await this.#expiredKeys.stop();
  }
}
