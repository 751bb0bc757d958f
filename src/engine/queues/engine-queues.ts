/**
 * The queues of one engine. A message passes through these files:
 *
 *     enqueue.ts        reads the payload and makes the message durable; in a transaction it is
 *                       staged: invisible until the commit
 *     write-messages.ts writes that message, or the batch of enqueue-many.ts; for a waiting
 *                       consumer, together with its lease (direct-delivery.ts)
 *     stage-messages.ts writes them in a transaction
 *     live-queue.ts     knows what is ready, and in what order (ready-set.ts)
 *     dequeue.ts        gives candidates to consumers, which may wait (waiting-consumers.ts)
 *     deliver.ts        turns a candidate into a delivery: a lease on the message
 *     settle.ts         ends the delivery: ack, nack, extend
 *     ack-many.ts       ends many deliveries and begins the next ones, in one write
 *     dead-letters.ts   keeps messages that failed too often, until redrive or purge
 *     cancel.ts         removes messages at an operator's request
 *     retry.ts          ends their delays at an operator's request
 *     queue-config.ts   holds deliveries back: pause and rate
 *     kept-outcomes.ts  keeps what became of a job, which find-outcome.ts looks up and
 *                       purge-outcomes.ts deletes
 *     schedules.ts      creates a message for each occurrence of a repeating job
 *
 * Each step is a pure function in transitions.ts or nack.ts, and message-records.ts writes its
 * effect in one atomic batch. For a new message, queue-records.ts adds the records of its group,
 * dedupe key (groups-and-dedupe.ts) and unique key (unique-keys.ts).
 */

import type { BodyIn, LockdCall } from "../../api/lockd.ts";
import type { AckBatch, MessageBatch } from "../../api/message-batch.ts";
import type * as api from "../../api/queues.ts";
import type { QueueConsumers } from "../../ports/metrics.ts";
import type { ScanScheduler } from "../../ports/scan-scheduler.ts";
import type { Orphans } from "../sweep/orphans.ts";
import { ackMany } from "./ack-many.ts";
import { cancelMessage, purgeMessages } from "./cancel.ts";
import { cancelByKey } from "./cancel-unique.ts";
import { listLetters, purgeLetters, redriveLetters, showLetter } from "./dead-letters.ts";
import { remove } from "./deliver.ts";
import { type ConsumerDependencies, dequeue } from "./dequeue.ts";
import { type EnqueueDependencies, enqueue } from "./enqueue.ts";
import { enqueueMany } from "./enqueue-many.ts";
import { findOutcome } from "./find-outcome.ts";
import { listQueues, queueStats, queuesInTurn, watchQueue } from "./inspect.ts";
import { MessageIds } from "./message.ts";
import { MessageParticipants } from "./message-participants.ts";
import { purgeOutcomes } from "./purge-outcomes.ts";
import { QueueDirectory } from "./queue-directory.ts";
import { QueueRecords } from "./queue-records.ts";
import { type QueueSettings, queueSettings } from "./queue-settings.ts";
import { checkQueue } from "./requests.ts";
import { retryMessages } from "./retry.ts";
import { EngineSchedules } from "./schedules.ts";
import { ackMessage, extendDelivery, nackMessage } from "./settle.ts";
import { subscribe } from "./subscription.ts";
import { QueueSweeper } from "./sweep-queues.ts";

/** What the queue operations depend on, without the objects that `EngineQueues` creates itself. */
interface QueueDependencies
  extends Omit<
    ConsumerDependencies & EnqueueDependencies,
    "records" | "directory" | "ids" | "schedules" | "drained"
  > {
  readonly scans: ScanScheduler;
  readonly batchStepsMax: number;
  readonly queueSettings: Partial<QueueSettings> | undefined;
  /** When the engine was opened, on the monotonic clock. */
  readonly startedAt: number;
}

const noCall: LockdCall = {};

export class EngineQueues implements api.ServedQueues {
  readonly participants: MessageParticipants;
  readonly #deps: ConsumerDependencies &
    EnqueueDependencies &
    Pick<QueueDependencies, "scans" | "batchStepsMax">;
  readonly #drained = new AbortController();
  #schedules: EngineSchedules | undefined;

  constructor(deps: QueueDependencies) {
    const directory = new QueueDirectory({
      ...deps,
      settings: queueSettings(deps.queueSettings),
      remove: (at) => remove(this.#deps, at),
    });
    this.#deps = {
      ...deps,
      directory,
      records: new QueueRecords(deps, directory),
      ids: new MessageIds(deps),
      schedules: () => this.schedules,
      drained: this.#drained.signal,
    };
    this.participants = new MessageParticipants(this.#deps);
  }

  get schedules(): EngineSchedules {
    this.#schedules ??= new EngineSchedules(this.#deps);
    return this.#schedules;
  }

  sweeper(orphans: Orphans): QueueSweeper {
    return new QueueSweeper(this.#deps, orphans);
  }

  enqueue(request: api.EnqueueRequest, body: BodyIn, call = noCall): Promise<api.EnqueueResult> {
    return enqueue(this.#deps, request, body, call);
  }

  enqueueMany(request: MessageBatch, call = noCall): Promise<api.EnqueueManyResult> {
    return enqueueMany(this.#deps, request, call);
  }

  dequeue(request: api.DequeueRequest, call = noCall): Promise<readonly api.Delivery[]> {
    return dequeue(this.#deps, request, call);
  }

  subscribe(request: api.DequeueRequest, call = noCall): Promise<api.DeliveryStream> {
    return subscribe(this.#deps, request, call);
  }

  ack(request: api.AckRequest, call = noCall): Promise<api.AckResult> {
    return ackMessage(this.#deps, request, call);
  }

  ackMany(request: AckBatch, call = noCall): Promise<api.AckManyResult> {
    return ackMany(this.#deps, request, call);
  }

  nack(request: api.NackRequest, call = noCall): Promise<api.NackResult> {
    return nackMessage(this.#deps, request, call);
  }

  extend(request: api.ExtendRequest): Promise<api.ExtendResult> {
    return extendDelivery(this.#deps, request);
  }

  stats(request: api.StatsRequest, call = noCall): Promise<api.QueueStats> {
    return queueStats(this.#deps, request, call);
  }

  async watch(
    request: api.QueueAddress,
    call = noCall,
  ): Promise<AsyncIterable<api.QueueWatchEvent>> {
    return this.#deps.directory.streams.takeFor(watchQueue(this.#deps, request, call), call).items;
  }

  list(request: api.QueueListRequest, call = noCall): Promise<api.QueueListResult> {
    return listQueues(this.#deps, request, call);
  }

  /** The queues of all namespaces, for a listing with a limit: one of each namespace in turn. */
  inTurn(): AsyncIterable<api.QueueSummary> {
    return queuesInTurn(this.#deps);
  }

  async configure(request: api.ConfigureRequest): Promise<api.QueueConfig> {
    const { directory, records, defaultNamespace } = this.#deps;
    const target = checkQueue(request, defaultNamespace);
    const { outcomes } = records;
    const given = request.keepSeconds;
    const writes = given === undefined ? [] : [outcomes.setWrite(target, given)];
    const keepSeconds = given ?? (await outcomes.read(target));
    const set = await directory.with(target, ({ config }) =>
      config.change(records, request, writes),
    );
    return keepSeconds ? { ...set, keepSeconds } : set;
  }

  outcome(request: api.OutcomeRequest, call = noCall): Promise<api.OutcomeResult> {
    return findOutcome(this.#deps, request, call);
  }

  cancel(request: api.CancelRequest, call = noCall): Promise<api.CancelResult> {
    const cancel = request.unique === undefined ? cancelMessage : cancelByKey;
    return cancel(this.#deps, request, call);
  }

  retry(request: api.RetryRequest): Promise<api.RetryResult> {
    return retryMessages(this.#deps, request);
  }

  purgeMessages(request: api.PurgeRequest): Promise<api.PurgeResult> {
    return purgeMessages(this.#deps, request);
  }

  purgeOutcomes(request: api.PurgeRequest): Promise<api.OutcomePurgeResult> {
    return purgeOutcomes(this.#deps, request);
  }

  deadLetters(request: api.DeadLetterListRequest): Promise<api.DeadLetterList> {
    return listLetters(this.#deps, request);
  }

  deadLetter(request: api.DeadLetterAddress): Promise<api.DeadLetterContent> {
    return showLetter(this.#deps, request);
  }

  redrive(request: api.DeadLetterSelection): Promise<api.DeadLetterChange> {
    return redriveLetters(this.#deps, request);
  }

  purge(request: api.DeadLetterSelection): Promise<api.DeadLetterChange> {
    return purgeLetters(this.#deps, request);
  }

  giveBack(delivery: api.Delivery): Promise<void> {
    return this.#deps.records.giveBack(delivery);
  }

  /** Called when another process has written to the store. */
  storeChanged(): void {
    this.#deps.directory.storeChanged();
    this.#deps.records.jobWaiters.wakeAll();
  }

  /** Ends every wait, subscription and watch; ack, nack and extend keep working. */
  drain(error: () => Error): void {
    this.#drained.abort();
    this.#deps.directory.failAll(error);
  }

  /** The consumers of this process: their total, and how many are waiting at each queue. */
  consumers(): QueueConsumers {
    const { directory } = this.#deps;
    return { total: directory.consumers, queues: directory.waiting() };
  }

  liveLeases(nowMs: number): number {
    return this.#deps.directory.liveLeases(nowMs);
  }

  deliveriesEndMs(txnId: string): number {
    return this.#deps.directory.deliveriesEndMs(txnId);
  }

  /** Stops background work. */
  close(): void {
    this.#deps.directory.close();
    this.#deps.records.expiries.close();
  }
}
