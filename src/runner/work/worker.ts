/** Takes messages and runs a command for each, using the library's consumer loop. */

import { AssertionError } from "node:assert";
import { LockdError } from "../../api/errors.ts";
import type { Delivery, DequeueRequest, QueueSummary, Queues } from "../../api/queues.ts";
import { Consumer } from "../../client/queue/consumer.ts";
import { isNotOurs } from "../../client/queue/queue-terms.ts";
import { abortLater, pause } from "../../platform/pause.ts";
import { plural } from "../../platform/text.ts";
import { checkedQueues } from "../../cli/queue/queue-summary.ts";
import { mayRetry, reconnectPauseMs } from "../../cli/queue/reconnect.ts";
import { giveBack, isEmptyQueue } from "../../cli/queue/take-message.ts";
import { CommandTransaction, type TransactionDependencies } from "../txn/command-transaction.ts";
import { reasonOf } from "../../api/usage-error.ts";
import { FencedMessage, type MessageParts } from "./fenced-message.ts";
import { MessageWork, type MessageWorkParts } from "./message-work.ts";

/** Longest wait of one dequeue, in seconds; then a new one is sent. */
const waitSecondsMax = 30;

/** Milliseconds to pause after a dequeue that returned at once without a message. */
const pollMs = 250;

/** Milliseconds between checks for lost payloads, and the timeout of one check. */
const lostCheckMs = 60_000;
const lostCheckMsMax = 5_000;

export interface WorkPlan {
  readonly concurrency: number;
  /** Messages to take before exiting; may be Infinity. */
  readonly max: number;
  /** Exit after being idle for this long; may be Infinity. */
  readonly idleExitMs: number;
  /** How long running commands may continue once the worker is asked to stop. */
  readonly closeTimeoutMs: number;
  /** Time between SIGTERM and SIGKILL for commands that are still running then. */
  readonly termGraceMs: number;
}

export interface WorkerParts extends MessageWorkParts, MessageParts, TransactionDependencies {
  readonly queues: Queues;
  /** Each message in a transaction of its own. */
  readonly inTransaction: boolean;
  readonly take: DequeueRequest;
  readonly plan: WorkPlan;
  /** Called with each delivery, so that a shortened visibility timeout can be reported. */
  readonly onDelivery?: (delivery: Delivery) => void;
  /** Called now and then while the queue is empty, so that lost payloads can be reported. */
  readonly onQueueChecked?: (queues: readonly QueueSummary[]) => void;
}

/**
 * Modes: taking messages; ending, after a request to stop, a limit, or an error that would hit
 * every message; over, when the last command has ended. Asked to stop, the worker lets commands run
 * for `closeTimeoutMs` and then stops them; asked again, it kills them at once.
 */
export class Worker {
  readonly #parts: WorkerParts;
  readonly #ending = new AbortController();
  readonly #works = new Set<MessageWork>();
  /** Ids of failed messages that will be redelivered after a delay. */
  readonly #later = new Set<string>();
  #taken = 0;
  #idleSince: number;
  #lostCheckedAt = Number.NEGATIVE_INFINITY;
  /** First the timer that stops the commands, then the one that kills them. */
  #timer: NodeJS.Timeout | undefined;
  /** True once the user has asked to stop, as opposed to an error ending the worker. */
  #wasAskedToStop = false;
  #isForced = false;
  #failure: { readonly error: unknown } | undefined;

  constructor(parts: WorkerParts) {
    this.#parts = parts;
    this.#idleSince = parts.clock.nowMs();
  }

  /** @returns whether commands had to be stopped @throws errors that would hit every message */
  async run(): Promise<{ readonly forced: boolean }> {
    const { clock, plan } = this.#parts;
    const consumer = new Consumer<FencedMessage>({
      clock,
      signal: this.#ending.signal,
      parallel: plan.concurrency,
      messages: (waiting) => this.#messages(waiting),
      work: (held) => this.#work(held),
      failed: (error, failures) => this.#recover(error, failures),
    });
    await consumer.run();
    clearTimeout(this.#timer);
    if (this.#failure !== undefined) throw this.#failure.error;
    return { forced: this.#isForced };
  }

  /** Stops taking messages and lets commands finish for a while; a second call kills them. */
  end(): void {
    if (this.#wasAskedToStop && this.#works.size > 0) {
      this.#parts.say("asked to stop again; killing the commands");
      this.#kill();
    } else this.#letEnd();
    this.#wasAskedToStop = true;
  }

  #letEnd(): void {
    const { closeTimeoutMs } = this.#parts.plan;
    const running = this.#works.size;
    this.#ending.abort(new Error("told to end"));
    if (running === 0) return;
    this.#parts.say(
      `ending; ${plural(running, "command")} may go on for ${closeTimeoutMs / 1000}s`,
    );
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#stop(), closeTimeoutMs);
  }

  #stop(): void {
    this.#isForced ||= this.#works.size > 0;
    for (const work of this.#works) work.stop();
    this.#timer = setTimeout(() => this.#kill(), this.#parts.plan.termGraceMs);
  }

  #kill(): void {
    clearTimeout(this.#timer);
    this.#isForced ||= this.#works.size > 0;
    for (const work of this.#works) work.kill();
  }

  /** Ends the worker after an error that would hit every message. */
  #fail(error: unknown): void {
    this.#failure ??= { error };
    if (!this.#ending.signal.aborted) this.#letEnd();
  }

  /** Dequeues one message each time there is room for another command. */
  async *#messages(waiting: AbortSignal): AsyncGenerator<FencedMessage> {
    const { clock, plan, islands } = this.#parts;
    while (this.#taken < plan.max) {
      await islands?.admit([], { signal: waiting });
      const askedAt = clock.nowMs();
      const taken = await this.#take(waiting);
      if (taken !== undefined) {
        this.#taken += 1;
        yield taken;
        continue;
      }
      const now = clock.nowMs();
      if (this.#works.size === 0 && now - this.#idleSince >= plan.idleExitMs) break;
      if (now - askedAt < pollMs) await pause(clock, pollMs, waiting);
      return;
    }
    this.#reportDelayed();
    this.#ending.abort();
  }

  #waitSeconds(): number {
    const { clock, plan } = this.#parts;
    if (plan.idleExitMs < 1_000) return -1;
    const idleMs = this.#works.size > 0 ? 0 : clock.nowMs() - this.#idleSince;
    return Math.min(waitSecondsMax, Math.max(1, Math.ceil((plan.idleExitMs - idleMs) / 1000)));
  }

  /** One message, if there is any. */
  async #take(waiting: AbortSignal): Promise<FencedMessage | undefined> {
    const { queues, take, clock, inTransaction } = this.#parts;
    // Abort only this request: payloads of earlier messages may still be streaming.
    const calledOff = new AbortController();
    const callOff = (): void => calledOff.abort(waiting.reason);
    waiting.addEventListener("abort", callOff);
    const transaction = inTransaction ? new CommandTransaction(this.#parts) : undefined;
    const { txnId, txnLocal } = transaction ?? {};
    const bound = transaction === undefined ? {} : { txnId, txnLocal, txnBound: true };
    const request = { ...take, ...bound, pageSize: 1, waitSeconds: this.#waitSeconds() };
    try {
      const sentAt = clock.nowMs();
      const call = { signal: abortLater(calledOff.signal) };
      const [delivery] = await queues.dequeue(request, call);
      if (delivery === undefined) return undefined;
      this.#parts.onDelivery?.(delivery);
      try {
        if (!waiting.aborted) {
          return await FencedMessage.prepare(this.#parts, delivery, sentAt, transaction);
        }
      } catch (error) {
        if (!isNotOurs(error)) await giveBack(queues, delivery);
        throw error;
      }
      await giveBack(queues, delivery);
      return undefined;
    } catch (error) {
      if (error instanceof AssertionError) throw error;
      // If a message was taken unseen, a rollback requeues it before its lease expires.
      const mayBeTaken = !(error instanceof LockdError) || error.outcomeUnknown;
      if (waiting.aborted || mayBeTaken) await transaction?.rollBack();
      if (isEmptyQueue(error)) await this.#reportLost();
      if (waiting.aborted || isEmptyQueue(error) || isNotOurs(error)) return undefined;
      throw error;
    } finally {
      waiting.removeEventListener("abort", callOff);
    }
  }

  async #work(held: FencedMessage): Promise<void> {
    const work = new MessageWork(this.#parts, held);
    this.#works.add(work);
    const failure = await work.done.catch((error: unknown) => error);
    this.#works.delete(work);
    this.#idleSince = this.#parts.clock.nowMs();
    const { messageId } = held.delivery;
    if (work.comesLater && this.#parts.plan.idleExitMs < Infinity) this.#later.add(messageId);
    else this.#later.delete(messageId);
    if (failure !== undefined) this.#fail(failure);
  }

  /** @returns the pause before the next request for a message */
  async #recover(error: unknown, failures: number): Promise<number> {
    if (!mayRetry(error)) {
      this.#fail(error);
      return 0;
    }
    // One line for all failures in a row.
    if (failures === 1)
      this.#parts.say(`no messages can be taken: ${reasonOf(error)}; trying again`);
    return reconnectPauseMs(failures - 1, error);
  }

  /** Warns a user of --idle-exit that the queue is not really empty. */
  #reportDelayed(): void {
    const count = this.#later.size;
    if (count === 0) return;
    const what = plural(count, "message that failed comes", "messages that failed come");
    this.#parts.say(`${what} again later; --nack-delay 0 tries them at once`);
  }

  /** Reports messages whose payload is lost, as they are never delivered. */
  async #reportLost(): Promise<void> {
    const { queues, take, clock, onQueueChecked } = this.#parts;
    if (clock.nowMs() - this.#lostCheckedAt < lostCheckMs) return;
    this.#lostCheckedAt = clock.nowMs();
    const { namespace, queue } = take;
    const call = { signal: AbortSignal.timeout(lostCheckMsMax) };
    // Ignore errors: the next dequeue reports any real problem with the queue.
    const found = await checkedQueues(queues, { namespace, queue }, call).catch(() => []);
    onQueueChecked?.(found);
  }
}
