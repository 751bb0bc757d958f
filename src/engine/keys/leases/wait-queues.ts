/**
 * The wait queues of held keys, first in first out. Only the head of a queue tries to take the key;
 * the other waiters cost only memory.
 *
 * Two races are handled:
 * 1. Lost wake-up: a queue that is woken during its head's attempt tries again.
 * 2. A head that gives up while its grant is being written withdraws the grant before the next
 *    waiter tries. So a caller that has gone never holds the key, unless it has an idempotency key
 *    with which it can come back for the lease.
 */
import { failure, type LockdError } from "../../../api/errors.ts";
import type { KeyWaiter } from "../../../api/lockd.ts";
import { Pool } from "../../pool.ts";
import type { ScheduledCall } from "../../ports/clock.ts";
import type { EnginePorts } from "../../ports/engine-ports.ts";
import { type PostedWaiter, repostMs, type WaitBoard } from "../../ports/wait-board.ts";
import type { Grant, HeldByOther } from "./grant.ts";

/** Callers waiting for one key; beyond it acquire answers `overloaded` instead of queueing. */
const waitersPerKeyMax = 10_000;

/** Callers waiting in one process, over all keys. */
const waitersMax = 50_000;

/** First and longest interval for polling a key that other processes may change. */
const waitPollMsMin = 50;
const waitPollMsMax = 1_000;

/** Growth factor and jitter (a fraction, both ways) of that interval. */
const waitPollGrowth = 1.5;
const waitPollJitter = 0.2;

/** Shortest interval for checking a lease that should have expired by now. */
const waitRetryMsMin = 2;

/** A waiter checks the key at least this often, even if nothing wakes it. */
const waitRecheckMs = 5_000;

/** A shorter wait is not reported to other processes: that would only slow a busy key down. */
const postAfterMs = 250;

/**
 * A proxy's timeout can end a waiting request, which the client then repeats. The positions of so
 * many departed waiters are saved, for so long.
 */
const savedPositions = { countMax: 10_000, msMax: 10_000 };

/** A waiter's position, set by `join`. A repeated request gets that of its earlier attempt. */
interface Position {
  /** The hash of the request's idempotency key, if it has one. */
  readonly keyHash: string | undefined;
  /** The lowest is served first. */
  ticket: number;
  sinceUnixMs: number;
}

export interface Waiter extends Position {
  readonly owner: string;
  attempt(): Promise<Grant | HeldByOther>;
  /** Ends a lease that was granted after the caller had gone. */
  withdraw(granted: Grant): Promise<void>;
  resolve(granted: Grant): void;
  reject(error: unknown): void;
  /** True once the caller has gone (aborted, timed out, refused); set before `leave`. */
  gone: boolean;
}

interface WaitQueue {
  readonly name: string;
  readonly waiters: Waiter[];
  trying: boolean;
  wokenAgain: boolean;
  timer: ScheduledCall | undefined;
  pollMs: number;
  lastHeld: HeldByOther;
}

interface WaitDependencies extends Pick<EnginePorts, "clock" | "random" | "store"> {
  /** Opens the board of a shared store; called once. */
  readonly waitBoard?: (() => Promise<WaitBoard>) | undefined;
}

/** The waiters by record name, each list with the longest wait first. */
export type WaitersByKey = ReadonlyMap<string, readonly KeyWaiter[]>;

export class WaitQueues {
  /** Callers waiting for any key. */
  total = 0;
  /** A caller holds a permit for as long as it waits. */
  readonly permits = new Pool({
    size: waitersMax,
    what: "waiting acquires",
    code: "overloaded",
    details: { retryAfterMs: 1000 },
  });
  readonly #deps: WaitDependencies;
  readonly #queues = new Map<string, WaitQueue>();
  #tickets = 0;
  /** By record name and `keyHash`, oldest first. A position outlasts its queue. */
  readonly #saved = new Map<string, Position & { readonly untilMs: number }>();
  /** Callers that wait for a slot on a change stream. They are reported, but are in no queue. */
  readonly #watchers = new Set<PostedWaiter>();
  #board: Promise<WaitBoard> | undefined;
  #nextPost: ScheduledCall | undefined;
  /** The last post; undefined while there has been none. */
  #posted: Promise<void> | undefined;

  constructor(deps: WaitDependencies) {
    this.#deps = deps;
  }

  waiting(name: string): number {
    return this.#queues.get(name)?.waiters.length ?? 0;
  }

  /** Who waits, here and in other processes, for one key or for any; undefined if unknown. */
  async allWaiters(only?: string): Promise<WaitersByKey | undefined> {
    const { exclusive } = this.#deps.store.capabilities;
    const others = exclusive ? [] : await (await this.#openBoard())?.others();
    if (others === undefined) return undefined;
    const all = new Map<string, KeyWaiter[]>();
    const own = only === undefined ? this.#queues.values() : [this.#queues.get(only)];
    for (const queue of own) if (queue !== undefined) all.set(queue.name, [...queue.waiters]);
    for (const other of [...others, ...this.#watchers]) {
      if (all.get(other.name)?.push(other) === undefined) all.set(other.name, [other]);
    }
    for (const queue of all.values()) queue.sort((a, b) => a.sinceUnixMs - b.sinceUnixMs);
    return all;
  }

  /** Reports `owner` as waiting until the returned function is called. */
  addWatcher(name: string, owner: string): () => void {
    const watcher = { name, owner, sinceUnixMs: this.#deps.clock.wallMs() };
    this.#watchers.add(watcher);
    this.#count(1);
    return () => {
      if (this.#watchers.delete(watcher)) this.#count(-1);
    };
  }

  /** Removes this process's waiters from the board; call `failAll` first. */
  async close(): Promise<void> {
    this.#nextPost?.cancel();
    if (this.#posted !== undefined) await this.#post(() => []);
  }

  /** Who held the key at the queue's last attempt; undefined if the key has no waiters. */
  lastHeld(name: string): HeldByOther | undefined {
    return this.#queues.get(name)?.lastHeld;
  }

  /**
   * Adds a waiter to the queue of a key that was just found held.
   * @throws overloaded if too many wait already
   */
  join(name: string, waiter: Waiter, seen: HeldByOther): void {
    const queue = this.#queues.get(name);
    if ((queue?.waiters.length ?? 0) >= waitersPerKeyMax) {
      throw failure("overloaded", `too many callers wait for ${name}`, { retryAfterMs: 1000 });
    }
    this.#count(1);
    this.#assignPosition(name, waiter);
    if (queue !== undefined) {
      this.#insert(queue, waiter);
      return;
    }
    const fresh: WaitQueue = {
      name,
      waiters: [waiter],
      trying: false,
      wokenAgain: false,
      timer: undefined,
      pollMs: waitPollMsMin,
      lastHeld: seen,
    };
    this.#queues.set(name, fresh);
    // The key may have been freed since the caller saw it held.
    void this.#advance(fresh);
  }

  /** Removes a waiter after an abort or its deadline; idempotent. */
  leave(name: string, waiter: Waiter): void {
    const queue = this.#queues.get(name);
    const at = queue?.waiters.indexOf(waiter) ?? -1;
    if (queue === undefined || at === -1) return;
    // A head that is trying stays until its attempt is over; `gone` makes it withdraw a grant.
    if (at === 0 && queue.trying) return;
    this.#removeAt(queue, at);
  }

  wake(name: string): void {
    const queue = this.#queues.get(name);
    if (queue !== undefined) this.#wakeQueue(queue);
  }

  /** Wakes every queue: another process wrote, so any key may have changed. */
  wakeAll(): void {
    for (const queue of [...this.#queues.values()]) this.#wakeQueue(queue);
  }

  failAll(error: () => LockdError): void {
    for (const queue of [...this.#queues.values()]) {
      for (const waiter of [...queue.waiters]) {
        waiter.gone = true;
        waiter.reject(error());
        this.leave(queue.name, waiter);
      }
    }
  }

  /** Counts a waiter in or out. The board lists this process for as long as it has waiters. */
  #count(change: 1 | -1): void {
    this.total += change;
    if (this.#deps.waitBoard === undefined) return;
    if (change === 1) this.#nextPost ??= this.#postAfter(postAfterMs);
    if (this.total > 0) return;
    this.#nextPost?.cancel();
    this.#nextPost = undefined;
    if (this.#posted !== undefined) void this.#post(() => []);
  }

  #openBoard(): Promise<WaitBoard> | undefined {
    this.#board ??= this.#deps.waitBoard?.();
    return this.#board;
  }

  #postAfter(delayMs: number): ScheduledCall {
    return this.#deps.clock.schedule(delayMs, () => {
      this.#nextPost = this.#postAfter(repostMs);
      void this.#post(() => [
        ...this.#watchers,
        ...[...this.#queues.values()].flatMap(({ name, waiters }) =>
          waiters.map(({ owner, sinceUnixMs }) => ({ name, owner, sinceUnixMs })),
        ),
      ]);
    });
  }

  /** Posts in order, so that an older list never replaces a newer one. Never rejects. */
  #post(waiters: () => readonly PostedWaiter[]): Promise<void> {
    const post = async (): Promise<void> => (await this.#openBoard())?.post(waiters());
    this.#posted = (this.#posted ?? Promise.resolve()).then(post).catch(() => {});
    return this.#posted;
  }

  #wakeQueue(queue: WaitQueue): void {
    if (queue.trying) {
      queue.wokenAgain = true;
      return;
    }
    void this.#advance(queue);
  }

  #assignPosition(name: string, waiter: Waiter): void {
    const { keyHash } = waiter;
    const saved = this.#saved.get(`${name} ${keyHash}`);
    const isSaved = saved !== undefined && saved.untilMs > this.#deps.clock.monotonicMs();
    // The server may not have noticed yet that the earlier request has ended.
    const stillWaiting = () =>
      this.#queues.get(name)?.waiters.find((one) => one.keyHash === keyHash);
    const before = keyHash === undefined ? undefined : isSaved ? saved : stillWaiting();
    waiter.ticket = before?.ticket ?? this.#tickets++;
    waiter.sinceUnixMs = before?.sinceUnixMs ?? waiter.sinceUnixMs;
  }

  #savePosition(name: string, { keyHash, ticket, sinceUnixMs }: Position): void {
    const nowMs = this.#deps.clock.monotonicMs();
    const id = `${name} ${keyHash}`;
    this.#saved.delete(id);
    for (const [other, { untilMs }] of this.#saved) {
      if (untilMs > nowMs && this.#saved.size < savedPositions.countMax) break;
      this.#saved.delete(other);
    }
    this.#saved.set(id, { keyHash, ticket, sinceUnixMs, untilMs: nowMs + savedPositions.msMax });
  }

  #insert({ waiters, trying }: WaitQueue, waiter: Waiter): void {
    const ahead = waiters.findLastIndex(({ ticket }) => ticket <= waiter.ticket) + 1;
    waiters.splice(Math.max(ahead, trying ? 1 : 0), 0, waiter);
  }

  #removeAt(queue: WaitQueue, at: number): void {
    const [left] = queue.waiters.splice(at, 1);
    if (left?.gone && left.keyHash !== undefined) this.#savePosition(queue.name, left);
    this.#count(-1);
    if (queue.waiters.length > 0 || queue.trying) return;
    queue.timer?.cancel();
    this.#queues.delete(queue.name);
  }

  /** Lets each head try until one finds the key held, or the queue is empty. Never rejects. */
  async #advance(queue: WaitQueue): Promise<void> {
    queue.timer?.cancel();
    queue.timer = undefined;
    queue.trying = true;
    for (let head = queue.waiters[0]; head !== undefined; head = queue.waiters[0]) {
      queue.wokenAgain = false;
      const held = head.gone ? undefined : await this.#tryHead(queue, head);
      if (held !== undefined && !head.gone && !queue.wokenAgain) {
        queue.lastHeld = held;
        break;
      }
      if (held === undefined || head.gone) this.#removeAt(queue, 0);
    }
    queue.trying = false;
    if (queue.waiters.length === 0) this.#queues.delete(queue.name);
    else this.#scheduleRetry(queue);
  }

  /** The current holder, or undefined when the head is done (granted, withdrawn or failed). */
  async #tryHead(queue: WaitQueue, head: Waiter): Promise<HeldByOther | undefined> {
    try {
      const result = await head.attempt();
      if (result.kind === "held") return result;
      queue.pollMs = waitPollMsMin;
      if (head.gone) await head.withdraw(result);
      else head.resolve(result);
    } catch (error) {
      head.reject(error);
    }
    return undefined;
  }

  #scheduleRetry(queue: WaitQueue): void {
    const { clock, random, store } = this.#deps;
    const untilExpiryMs = queue.lastHeld.lease.expiresAtMs - clock.wallMs();
    // The wall clock and the timer may run at different rates, so check early rather than late, but
    // keep a minimum interval. A lease that stays overdue is in doubt, and is checked ever less
    // often.
    let delayMs = Math.min(Math.max(waitRetryMsMin, Math.abs(untilExpiryMs)), waitRecheckMs);
    // Other processes may free the key without waking us, so poll.
    if (!store.capabilities.exclusive) {
      const jitter = 1 + (random.fraction() * 2 - 1) * waitPollJitter;
      delayMs = Math.min(delayMs, queue.pollMs * jitter);
      queue.pollMs = Math.min(queue.pollMs * waitPollGrowth, waitPollMsMax);
    }
    queue.timer = clock.schedule(delayMs, () => this.#wakeQueue(queue));
  }
}
