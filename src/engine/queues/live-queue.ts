/**
 * One queue in memory: its known messages, its waiting consumers, and one timer for both. It exists
 * while the queue is in use and can be dropped and reloaded at any time.
 *
 * If this process is the only writer, the queue is read once. Otherwise the store is scanned
 * (`scan`) before the queue is reported empty, and polled while consumers wait. A notification of
 * another process makes it scan before the next poll.
 */
import type { ScheduledCall } from "../../ports/clock.ts";
import type { EnginePorts } from "../../ports/engine-ports.ts";
import type { ScanScheduler } from "../../ports/scan-scheduler.ts";
import type { Subscription } from "../../ports/shared-log.ts";
import { topics } from "../topics.ts";
import { DeliveryWindows } from "./delivery-window.ts";
import { type Message, type MessageLocator, type QueueId, scheduleOf } from "./message.ts";
import { pollIntervalMs } from "./poll-interval.ts";
import { LiveConfig } from "./queue-config.ts";
import { QueueScanner } from "./queue-scanner.ts";
import type { QueueSettings } from "./queue-settings.ts";
import { type ReadyCounts, ReadySet } from "./ready-set.ts";
import { RecentWorkers } from "./recent-workers.ts";
import { StoreErrors } from "./store-errors.ts";
import type { Obstacle } from "./transitions.ts";
import { WaitingConsumers } from "./waiting-consumers.ts";

/** Minimum milliseconds before a candidate that could not be delivered is tried again. */
export const candidateRetryMs = 50;

/** Concurrent removals of expired or exhausted messages. */
const removalsMax = 64;

/** A process that keeps losing jobs to others reacts to a notification at most this late. */
const wakeDelayMsMax = 200;

/** Milliseconds for which a delivery may miss a message of another process that should go first. */
const lagMsMax = 250;

/**
 * The same where notifications wake idle workers about as fast. A busy one does not listen for
 * them, but has the log's records in memory.
 */
const notifiedLagMsMax = 20;

/** Longest timer delay in milliseconds, because the wall clock may be changed meanwhile. */
const timerMsMax = 60_000;

export interface LiveQueuePorts extends EnginePorts {
  readonly scans: ScanScheduler;
  readonly settings: QueueSettings;
  /** Removes an expired or exhausted message; the result is "gone", or why it must stay. */
  readonly remove: (at: MessageLocator) => Promise<Obstacle>;
}

/**
 * What the queue knows is in one of two states:
 *
 * - Incomplete: `known` is only a hint. This is the first state, and the only one on a store with
 *   other writers. Callers scan, and the timer polls while the queue is watched.
 * - Complete (`isComplete`): a scan of an exclusive store has ended, and `changed` keeps `known` up
 *   to date. No scan runs until a write of unknown outcome calls `markIncomplete`.
 *
 * Independently of that, its use is in one of four states:
 *
 * - Idle: no call, consumer or watcher uses it. Only now may `QueueDirectory` evict it.
 * - In use: `users` is above 0, but nobody waits.
 * - Watched: a consumer waits, or `watch` was called. The timer is set for the next due message,
 *   poll or delivery that the rate allows. It is cancelled when the last of them leaves.
 * - Closed: it was evicted, or the engine has closed. It never sets a timer or subscribes again.
 *
 * These always hold:
 *
 * - At most one scan runs (`#scanning`), and at most `removalsMax` removals.
 * - A candidate from `next` belongs to one caller, until `changed` or `setAside` reports on it.
 * - While a call is about to choose in its turn (`#choosers`), waiting consumers get no candidate.
 */
export class LiveQueue {
  readonly target: QueueId;
  readonly known = new ReadySet();
  readonly consumers: WaitingConsumers;
  readonly workers: RecentWorkers;
  readonly config: LiveConfig;
  readonly #ports: LiveQueuePorts;
  readonly windows = new DeliveryWindows();
  readonly storeErrors = new StoreErrors();
  /** Called on every change, and when a timer or a scan has run. */
  readonly #listeners = new Set<() => void>();
  /** Subscriptions and watches. */
  readonly #watchers = new Set<object>();
  /** The number of calls that use the queue right now. */
  users = 0;
  isComplete = false;
  readonly #scanner: QueueScanner;
  #scanning: Promise<void> | undefined;
  /** A write had an unknown outcome after the last scan began, so that scan may have missed it. */
  #isScanOutdated = false;
  /** Calls that wait to scan from the head, and so must not join a scan that reads ahead. */
  #scansWanted = 0;
  /** Calls that are about to choose in a turn. They were served before those that still wait. */
  #choosers = 0;
  #removals = 0;
  #timer: ScheduledCall | undefined;
  #timerAt = 0;
  #pollAt = 0;
  /** When the last scan began that did more than read ahead. */
  #scannedAt = 0;
  /** When the last scan or refresh began; 0 once another process is known to have written since. */
  #refreshedAt = 0;
  #refreshing: Promise<void> | undefined;
  /** When the rate allows the delivery that `next` last refused. */
  #allowedAt = Number.POSITIVE_INFINITY;
  #closed = false;
  #subscription: Subscription | undefined;

  constructor(target: QueueId, ports: LiveQueuePorts) {
    this.target = target;
    this.#ports = ports;
    this.consumers = new WaitingConsumers(ports.clock, () => this.#arm());
    this.workers = new RecentWorkers(ports.clock);
    this.config = new LiveConfig(target, ports, () => {
      this.#notify();
      this.serve();
    });
    this.#scanner = new QueueScanner(target, {
      store: ports.store,
      clock: ports.clock,
      scans: ports.scans,
      settings: ports.settings,
      known: this.known,
      config: this.config,
      knowsEnough: () => this.#knowsEnough(),
      onDamage: (error) => this.#warn(error),
    });
  }

  get isIdle(): boolean {
    return this.users === 0 && !this.#isWatched();
  }

  /** True when memory held the whole queue as of the last scan. */
  get knowsAll(): boolean {
    return this.isComplete || this.#scanner.sawEnd;
  }

  /** True if no known message is ready, and the last scan stopped before the end of the queue. */
  get hasRunOut(): boolean {
    return this.#scanner.scannedTo !== undefined && this.counts().ready === 0;
  }

  /** True if a message that this process has not read may have to go before the known ones. */
  get needsScan(): boolean {
    if (this.#ports.store.capabilities.exclusive) return false;
    if (this.known.hasPriorities) return !this.#scanner.sawEnd;
    if (this.#scanner.isHeadAfter()) return true;
    // Nothing polls an unwatched queue, so this process's own messages could starve all others.
    const isHeadNewer = this.#watchers.size === 0 && this.known.headDueMs >= this.#scannedAt;
    return isHeadNewer && this.#ports.clock.wallMs() >= this.#scannedAt + lagMsMax;
  }

  /** As `needsScan`, right after `load`: a further scan that has begun since does not count. */
  get endsPage(): boolean {
    return this.known.hasPriorities ? this.#scanner.scannedTo !== undefined : this.needsScan;
  }

  /** How many known messages are ready, delayed or in flight. */
  counts(): ReadyCounts {
    this.known.advance(this.#ports.clock.wallMs());
    return this.known.counts();
  }

  /** True if memory shows without a read that a message is gone. */
  isGone(messageId: string): boolean {
    return (this.isComplete || this.#scanner.sawLeave(messageId)) && !this.known.has(messageId);
  }

  /** Records that this process wrote a message, or (undefined) that the message is gone. */
  changed(messageId: string, message: Message | undefined): void {
    if (message?.staged !== undefined) return;
    this.#scanner.written(messageId);
    if (message?.lease !== undefined) this.#subscription?.found();
    const nowMs = this.#ports.clock.wallMs();
    this.known.advance(nowMs);
    // A worker that settles a long job is about to ask for the next.
    const holder = this.known.holderOf(messageId);
    if (holder !== undefined) this.workers.saw(holder);
    if (message === undefined) this.#scanner.remove(messageId);
    else this.known.set(messageId, scheduleOf(message), this.#scanner.scanNumber);
    this.windows.changed(messageId, message);
    this.#notify();
    this.serve(nowMs);
  }

  /** Called when another process may have written. */
  storeChanged(): void {
    if (this.isIdle) this.#refreshedAt = 0;
    else if (!this.isComplete) this.#rescan();
  }

  /** A write with unknown outcome may have created a message, so memory may be incomplete. */
  markIncomplete(): void {
    this.isComplete = false;
    this.#isScanOutdated = true;
    if (this.#isWatched()) this.#rescan();
  }

  /** Takes the next candidate; undefined when none is known to be ready, or none is allowed. */
  next(): string | undefined {
    const { nextDeliveryMs, hasRate } = this.config;
    const isEarly = nextDeliveryMs > 0 && nextDeliveryMs > this.#ports.clock.wallMs();
    this.#allowedAt = isEarly ? nextDeliveryMs : Number.POSITIVE_INFINITY;
    // Under a rate, each delivery decides when the next is due, so they are made one at a time.
    if (this.#removesFirst() || isEarly || (hasRate && this.known.taken > 0)) return undefined;
    return this.known.take();
  }

  /**
   * Runs `choose` in this process's turn at the store, once memory shows what others have leased.
   * All processes would otherwise try the same messages. Undefined if writers take no turns now.
   * @param taken a candidate that is put back first
   */
  inTurn<Result>(choose: () => Result, taken?: string): Promise<Result> | undefined {
    return this.#ports.store.log?.turn?.()?.then(async () => {
      this.#choosers += 1;
      if (taken !== undefined) this.setAside(taken, { kind: "later", untilMs: 0 });
      // The write that follows reports a store that fails.
      await this.scan().catch(() => {});
      this.#choosers -= 1;
      try {
        return choose();
      } finally {
        this.serve();
      }
    });
  }

  /** The message that would be delivered next, without taking it. */
  head(): string | undefined {
    return this.#removesFirst() ? undefined : this.known.peek();
  }

  /** Returns a taken candidate that was not delivered; it is offered again after the obstacle. */
  setAside(messageId: string, obstacle: Obstacle): void {
    this.known.advance(this.#ports.clock.wallMs());
    this.#scanner.readAgain(messageId);
    switch (obstacle.kind) {
      case "gone":
        // Unless it has been redriven from the dead letters since.
        if (this.known.isTaken(messageId)) this.#scanner.remove(messageId);
        break;
      case "behind":
        if (!this.known.waitBehind(messageId, obstacle.messageId)) this.retryLater(messageId);
        break;
      case "held":
        this.known.holdBack(messageId, obstacle.untilMs);
        break;
      default:
        this.known.putBack(messageId, obstacle.untilMs);
    }
    this.serve();
  }

  /** Holds back a candidate that could not be delivered this time. */
  retryLater(messageId: string, delayMs = candidateRetryMs): void {
    this.setAside(messageId, { kind: "held", untilMs: this.#ports.clock.wallMs() + delayMs });
  }

  /** Hands candidates to waiting consumers and re-arms the timer. */
  serve(nowMs?: number): void {
    while (this.consumers.length > 0 && this.#choosers === 0) {
      const candidate = this.next();
      if (candidate === undefined) break;
      this.consumers.serve(candidate);
    }
    this.#arm(nowMs);
  }

  /** Keeps the queue in memory and up to date until the returned function is called. */
  watch(listener?: () => void): () => void {
    const leave = (): void => {
      this.#watchers.delete(leave);
      if (listener !== undefined) this.#listeners.delete(listener);
      this.#arm();
    };
    this.#watchers.add(leave);
    if (listener !== undefined) this.#listeners.add(listener);
    this.#arm();
    return leave;
  }

  /** Loads the whole queue if this process is the only writer; otherwise see `refresh`. */
  async load(): Promise<void> {
    if (!this.#ports.store.capabilities.exclusive) {
      return this.counts().ready > 0 ? this.refresh() : undefined;
    }
    if (!this.isComplete) await this.#joinScan();
    // That scan was outdated. The next one begins after this call, so it sees all earlier writes.
    if (!this.isComplete) await this.#joinScan();
  }

  /**
   * Looks for messages that must go before the known ones, which may last for hours. In a queue
   * without priorities that usually reads only the mark. Undefined if there is nothing to wait for.
   * Never rejects: the write that follows reports a store that fails.
   */
  refresh(): Promise<void> | undefined {
    const { store, clock, settings } = this.#ports;
    if (store.capabilities.exclusive || this.#refreshing) return this.#refreshing;
    const isFed = this.#watchers.size > 0 && store.capabilities.watch && settings.usesWatch;
    const lagMs = store.log?.notifications === undefined ? lagMsMax : notifiedLagMsMax;
    if (!this.needsScan && (isFed || clock.wallMs() < this.#refreshedAt + lagMs)) return undefined;
    const { ready, delayed } = this.counts();
    if (ready + delayed === 0) return undefined;
    this.#refreshedAt = clock.wallMs();
    this.#refreshing = this.#refresh()
      .catch((error: unknown) => this.#warn(error))
      .finally(() => {
        this.#refreshing = undefined;
      });
    return this.#refreshing;
  }

  async #refresh(): Promise<void> {
    if (!this.needsScan) await this.#scanner.readMark();
    if (this.needsScan || this.known.hasPriorities) await this.scan();
  }

  /** Waits for a scan that starts after this call. Does nothing once the queue is complete. */
  async scan(): Promise<void> {
    if (this.#ports.store.capabilities.exclusive) return this.load();
    // A scan in progress may have missed writes made since it began.
    this.#scansWanted += 1;
    if (this.#scanning !== undefined) await this.#scanning.catch(() => undefined);
    this.#scansWanted -= 1;
    return this.#joinScan();
  }

  /** Continues the last scan in the background, before the known ready messages run out. */
  readAhead(): void {
    if (this.#scansWanted > 0 || this.#scanning || this.#scanner.scannedTo === undefined) return;
    if (this.#knowsEnough()) return;
    this.#joinScan(true).catch((error: unknown) => this.#warn(error));
  }

  /**
   * Subscribes when somebody begins to wait. The subscription lasts while the queue is in use, so
   * that it remembers how often this process was woken for nothing.
   */
  updateSubscription(): void {
    const { store, settings } = this.#ports;
    const notifications = store.log?.notifications;
    if (notifications === undefined || !settings.usesWatch) return;
    const isWaiting = this.consumers.length > 0 || this.#listeners.size > 0;
    if (this.#closed || this.isIdle) {
      this.#subscription?.close();
      this.#subscription = undefined;
    } else if (isWaiting && this.#subscription === undefined) {
      const wake = (): void => this.storeChanged();
      this.#subscription = notifications.subscribe(topics.queue(this.target), wake, wakeDelayMsMax);
    } else this.#subscription?.setWaiting(isWaiting);
  }

  close(): void {
    this.#closed = true;
    this.updateSubscription();
    this.#timer?.cancel();
    this.#listeners.clear();
    this.#watchers.clear();
  }

  #joinScan(readsAhead = false): Promise<void> {
    this.#scanning ??= this.#scan(readsAhead).finally(() => {
      this.#scanning = undefined;
    });
    return this.#scanning;
  }

  async #scan(readsAhead: boolean): Promise<void> {
    this.#isScanOutdated = false;
    if (!readsAhead) this.#scannedAt = this.#refreshedAt = this.#ports.clock.wallMs();
    await this.#scanner.read(readsAhead);
    this.storeErrors.ofScan = undefined;
    this.isComplete = this.#ports.store.capabilities.exclusive && !this.#isScanOutdated;
    this.#notify();
    this.serve();
  }

  /** Without priorities, a page of ready messages is enough, and two for each subscription. */
  #knowsEnough(): boolean {
    const wanted = Math.max(this.#ports.settings.pageSize, 2 * this.#watchers.size);
    return !this.known.hasPriorities && this.known.counts().ready >= wanted;
  }

  /** Starts removing expired or exhausted messages from the head; true if more may remain. */
  #removesFirst(): boolean {
    this.known.advance(this.#ports.clock.wallMs());
    while (this.#removals < removalsMax) {
      const messageId = this.known.takeUndeliverable();
      if (messageId === undefined) return false;
      void this.#remove(messageId);
    }
    return true;
  }

  async #remove(messageId: string): Promise<void> {
    this.#removals += 1;
    let obstacle: Obstacle | undefined;
    try {
      obstacle = await this.#ports.remove({ ...this.target, messageId });
    } catch (error) {
      this.#warn(error);
    }
    this.#removals -= 1;
    if (obstacle?.kind === "gone" || obstacle?.kind === "behind") {
      this.setAside(messageId, obstacle);
    } else {
      // It is leased, or no longer expired after a clock change, or the store failed.
      if (obstacle?.kind === "later") this.known.clearExpiry(messageId);
      this.retryLater(messageId);
    }
    this.#notify();
  }

  /** Logs the failure of a background scan or removal. */
  #warn(error: unknown): void {
    const fields = { ...this.target, error: String(error) };
    this.#ports.telemetry.warn("queue.dispatcher.core", "queue.look_failed", fields);
  }

  #notify(): void {
    for (const listener of this.#listeners) listener();
  }

  #isWatched(): boolean {
    return this.consumers.length > 0 || this.#watchers.size > 0;
  }

  /** Sets the timer for the next due message or poll, only while a consumer or watcher waits. */
  #arm(knownMs?: number): void {
    this.updateSubscription();
    if (this.#closed || !this.#isWatched()) {
      this.#timer?.cancel();
      this.#timer = undefined;
      return;
    }
    const { clock, settings } = this.#ports;
    const nowMs = knownMs ?? clock.wallMs();
    if (!this.isComplete && this.#pollAt <= nowMs) {
      this.#pollAt = nowMs + pollIntervalMs(this.#ports, this.#watchers.size > 0);
    }
    // The commit behind such a message has been reported already, and there may be no other.
    if (this.#scanner.hasUnread) this.#pollAt = Math.min(this.#pollAt, nowMs + settings.pollMs);
    // No advance here: a message that fell due since the last one would be ready, yet not served.
    const dueMs = this.known.nextChangeMs() ?? Number.POSITIVE_INFINITY;
    const pollMs = this.isComplete ? Number.POSITIVE_INFINITY : this.#pollAt;
    const allowedMs = this.consumers.length > 0 ? this.#allowedAt : Number.POSITIVE_INFINITY;
    const latestMs = clock.isManual === true ? Number.POSITIVE_INFINITY : nowMs + timerMsMax;
    const at = Math.min(dueMs, pollMs, allowedMs, latestMs);
    // An earlier timer can stay: it re-arms when it fires.
    if (this.#timer !== undefined && this.#timerAt <= at) return;
    this.#timer?.cancel();
    this.#timerAt = at;
    this.#timer = clock.schedule(Math.max(1, at - nowMs), () => this.#onTimer());
  }

  #onTimer(): void {
    this.#timer = undefined;
    const nowMs = this.#ports.clock.wallMs();
    this.known.advance(nowMs);
    if (!this.isComplete && this.#pollAt <= nowMs) {
      this.#pollAt = 0;
      if (this.#isWatched()) this.#rescan();
    }
    this.#notify();
    this.serve();
  }

  #rescan(): void {
    this.scan().catch((error: unknown) => {
      this.#warn(error);
      // Waiting consumers sit out one failure, but not a store that stays unreadable.
      if (this.storeErrors.isLasting(error)) this.consumers.failAll(() => error);
      this.storeErrors.ofScan = error;
    });
  }
}
