/**
 * At most N at a time: takes whichever of the keys `KEY/1` to `KEY/N` is free first.
 *
 * Slots are asked for one by one, without waiting, so nobody ever holds two. Waiting for all at
 * once would need to call requests off, whose grants may be on their way; and the release of a
 * second slot would end the transaction of the first. While all are held, the change stream tells
 * when one ends. It is only a hint: older servers have none and proxies hold it back, so the slots
 * are looked at regularly, too.
 */

import { giveUp, retry, retryAfter, retryAtOnce, retryStream, StreamEnded, isExhausted, type RetryDecision } from "./retry/retry.ts";
import { failure, LockdApiError, LockdError } from "../api/errors.ts";
import type { AcquireRequest, AcquireResult } from "../api/keys.ts";
import type { Lockd } from "../api/lockd.ts";
import { acquiredKeyText, type Namespace, normalizeKey } from "../api/names.ts";
import type { TransportCall } from "../api/transport-call.ts";
import { type ClientClock, systemClientRandom } from "../platform/client-ports.ts";
import { pause, timerMsMax, untilAborted } from "../platform/pause.ts";
import { anySignal, isTransient, limitedSignal } from "./call-options.ts";
import { doublingPauses } from "./retry/backoff.ts";

/** Slots that are looked at together; over HTTP each needs a connection. */
const lookSlotsMax = 25;

/** The pause between looks at all slots: at least so long, and so many times the last look. */
const lookPause = { watched: { msMin: 1_000, times: 20 }, unwatched: { msMin: 200, times: 4 } };

/** Milliseconds before a change stream that has ended, or was refused, is asked for again. */
const rewatchMs = 10_000;

/** Holders that a message names. */
export const namedHoldersMax = 5;

const failurePauseMs = doublingPauses(250, 5_000);

export interface SlotOptions {
  readonly slots: number;
  readonly clock: ClientClock;
  /** Retries when no server is reached; negative: unlimited. */
  readonly failureRetries: number;
}

export interface SlotGrant {
  readonly lease: AcquireResult;
  /** Monotonic time from before the request was sent. */
  readonly sentAt: number;
}

type SlotRequest = AcquireRequest & { readonly key: string };

interface Caller {
  readonly request: SlotRequest;
  readonly call: TransportCall;
  /** Aborts when the wait is over; absent for a caller that does not wait. */
  readonly over?: AbortSignal;
}

export function slotKey(key: string, slot: number): string {
  return `${key}/${slot}`;
}

/** `a, b and others`; a holder of several slots is named once. */
export function holdersText(owners: readonly string[], slots: number): string {
  const named = owners.slice(0, namedHoldersMax);
  const more = slots > named.length ? " and others" : "";
  return named.length === 0 ? "others" : [...new Set(named)].join(", ") + more;
}

/** Callers of one client wait in line, and only the first one searches. */
const searches = new WeakMap<Lockd, Map<string, SlotSearch>>();

/** Waits as `request.blockSeconds` says. @throws waiting when all are held, what acquire throws */
export async function acquireSlot(
  lockd: Lockd,
  asked: AcquireRequest,
  terms: SlotOptions,
  { timeoutMs, ...given }: TransportCall,
): Promise<SlotGrant> {
  const { clock, slots } = terms;
  // The idempotency key finds a grant again whose answer was lost.
  const { key = "", blockSeconds = 0, idempotencyKey = crypto.randomUUID() } = asked;
  const request = { ...asked, key, idempotencyKey };
  normalizeKey(slotKey(key, slots));
  if (slots === 1) {
    // One key has a line of its own in the engine.
    const sentAt = clock.monotonicMs();
    const only = { ...asked, key: slotKey(key, 1) };
    return { lease: await lockd.acquire(only, { ...given, timeoutMs }), sentAt };
  }
  const limit = limitedSignal(clock, { signal: given.signal, timeoutMs }, "acquire");
  const caller = { request, call: { ...given, signal: limit.signal } };
  try {
    const grant = blockSeconds < 0 ? undefined : await waitInLine(lockd, caller, terms);
    if (grant !== undefined) return grant;
    // A search of its own, so that "all are held" is true now and not hearsay.
    const search = new SlotSearch(lockd, request, terms);
    const last = await search.take(caller);
    if (last === undefined) throw search.busy();
    return last;
  } finally {
    limit.done();
  }
}

/** Undefined when the wait is over. */
async function waitInLine(lockd: Lockd, caller: Caller, terms: SlotOptions) {
  const { request, call } = caller;
  const lines = searches.get(lockd) ?? new Map<string, SlotSearch>();
  const name = [request.namespace, request.key, terms.slots].join("\n");
  const search = lines.get(name) ?? new SlotSearch(lockd, request, terms);
  searches.set(lockd, lines.set(name, search));
  const late = new AbortController();
  const waitMs = (request.blockSeconds || Infinity) * 1_000;
  const timer = waitMs > timerMsMax ? undefined : terms.clock.schedule(waitMs, () => late.abort());
  const over = anySignal(call.signal, late.signal);
  const done = Promise.withResolvers<void>();
  const before = search.lineEnd;
  const lineEnd = before.then(() => done.promise);
  search.lineEnd = lineEnd;
  void lineEnd.then(() => {
    if (search.lineEnd !== lineEnd) return;
    lines.delete(name);
    search.stop();
  });
  try {
    await untilAborted(before, over).catch(() => {});
    const grant = await search.take({ ...caller, over });
    if (grant === undefined) call.signal?.throwIfAborted();
    return grant;
  } finally {
    timer?.cancel();
    done.resolve();
  }
}

/** What is known of the slots of one key. One caller at a time uses it. */
class SlotSearch {
  /** Resolves when the last caller in line is done. */
  lineEnd: Promise<void> = Promise.resolve();
  readonly #lockd: Lockd;
  readonly #terms: SlotOptions;
  /** The slots' names without their numbers, as acquire understands them. */
  readonly #prefix: string;
  #namespace: string | undefined;
  /** Slots that may be free. The first is tried unseen, which saves a request if it is. */
  readonly #free = new Set([1]);
  readonly #owners = new Map<number, string>();
  /** The next slot to look at; beyond the last one between two looks. */
  #next = 1;
  #lookMs = 0;
  #lookAt = 0;
  #isWatched = false;
  #watchAt = Number.NEGATIVE_INFINITY;
  #wake = new AbortController();
  readonly #stopped = new AbortController();

  constructor(lockd: Lockd, { namespace, key }: SlotRequest, terms: SlotOptions) {
    const first = acquiredKeyText(slotKey(key, 1), (namespace || "default") as Namespace);
    this.#lockd = lockd;
    this.#terms = terms;
    this.#namespace = namespace;
    this.#prefix = normalizeKey(first).slice(0, -1);
  }

  /** Undefined if all are held, and the caller does not wait or waits no longer. */
  async take(caller: Caller): Promise<SlotGrant | undefined> {
    let misses = 0;
    while (caller.over?.aborted !== true) {
      caller.call.signal?.throwIfAborted();
      if (this.#free.size > 0) {
        // The lowest first; but a crowd that came together would meet at every slot in turn.
        const free = [...this.#free].sort((a, b) => a - b);
        const at = misses < 2 ? 0 : Math.floor(systemClientRandom.fraction() * free.length);
        const grant = await this.#try(free[at] ?? 1, caller);
        if (grant !== undefined) return grant;
        misses += 1;
      } else if (this.#next <= this.#terms.slots) await this.#look(caller);
      else if (caller.over === undefined) break;
      else await this.#rest(caller.over, caller.request.owner);
    }
    return undefined;
  }

  busy(): LockdError {
    const { slots } = this.#terms;
    const key = [this.#namespace, this.#prefix.slice(0, -1)].filter(Boolean).join("/");
    const holders = holdersText([...this.#owners.values()], slots);
    return failure("waiting", `all ${slots} slots of ${key} are held by ${holders}`);
  }

  stop(): void {
    this.#stopped.abort();
  }

  /** After a failure the same slot is asked for again: it may have been granted. */
  async #try(slot: number, { request, call, over }: Caller): Promise<SlotGrant | undefined> {
    const { clock, failureRetries } = this.#terms;
    const asked = { ...request, key: slotKey(request.key, slot), blockSeconds: -1 };
    const sentAt = clock.monotonicMs();
    this.#free.delete(slot);
    let unreached = 0;
    const policy = async (error: unknown, failures: number): Promise<RetryDecision> => {
      unreached = error instanceof LockdApiError ? 0 : unreached + 1;
      const isLast = over === undefined || over.aborted || isExhausted(unreached, failureRetries);
      if (isLast || !isTransient(error)) return giveUp(error);
      // The end of the wait cuts the pause short, but one more attempt follows.
      await pause(clock, failurePauseMs(failures), over).catch(() => {});
      call.signal?.throwIfAborted();
      return retryAtOnce;
    };
    try {
      const lease = await retry(() => this.#lockd.acquire(asked, call), { clock, policy });
      return { lease, sentAt };
    } catch (error) {
      if (error instanceof LockdApiError && error.code === "waiting") return undefined;
      this.#free.add(slot);
      throw error;
    }
  }

  /** Looks at the next few slots. One that cannot be seen is tried, which tells the reason. */
  async #look({ request: { namespace }, call }: Caller): Promise<void> {
    const { clock, slots } = this.#terms;
    const first = this.#next;
    const count = Math.min(lookSlotsMax, slots - first + 1);
    const startedMs = clock.monotonicMs();
    this.#next += count;
    const see = async (slot: number): Promise<void> => {
      const status = await this.#lockd
        .status({ namespace, key: this.#prefix + slot }, call)
        .catch(unlessBug);
      this.#namespace = status?.namespace ?? this.#namespace;
      if (status?.held === true) this.#owners.set(slot, status.owner ?? "");
      // Without a token the answer is from an older server, and `held` is judged by our clock.
      if (status?.held !== true || status.fencingToken === 0) this.#free.add(slot);
    };
    await Promise.all(Array.from({ length: count }, (_, at) => see(first + at)));
    const nowMs = clock.monotonicMs();
    const { msMin, times } = this.#isWatched ? lookPause.watched : lookPause.unwatched;
    this.#lookMs = (first === 1 ? 0 : this.#lookMs) + nowMs - startedMs;
    // One slow answer must not put the next look off for minutes.
    this.#lookAt =
      nowMs + Math.max(msMin, Math.min(this.#lookMs * times, this.#lookMs + rewatchMs));
  }

  /** Waits for news of a slot, or for the time of the next look. */
  async #rest(over: AbortSignal, owner: string | undefined): Promise<void> {
    const { clock } = this.#terms;
    if (clock.monotonicMs() >= this.#watchAt) void this.#watch(owner);
    this.#wake = new AbortController();
    const wake = (): void => this.#wake.abort();
    over.addEventListener("abort", wake);
    const restMs = Math.max(0, this.#lookAt - clock.monotonicMs());
    await pause(clock, restMs, this.#wake.signal).catch(() => {});
    over.removeEventListener("abort", wake);
    if (clock.monotonicMs() >= this.#lookAt) this.#next = 1;
  }

  /** For as long as it watches, `slotWaiter` is shown as waiting. */
  async #watch(slotWaiter: string | undefined): Promise<void> {
    const { clock, slots } = this.#terms;
    const { signal } = this.#stopped;
    const lookNow = (isWatched: boolean): void => {
      this.#isWatched = isWatched;
      this.#next = 1;
      this.#wake.abort();
    };
    this.#watchAt = Infinity;
    try {
      const subject = { namespace: this.#namespace, prefix: this.#prefix, slotWaiter };
      const changes = await this.#lockd.observation.changes(subject, { signal });
      for await (const { kind, key = "" } of changes) {
        // A slot may have ended before the stream began.
        if (kind === "ready" || kind === "missed") lookNow(true);
        if (kind !== "lease_released" && kind !== "lease_expired") continue;
        const slot = Number(/^[1-9]\d*$/.exec(key.slice(this.#prefix.length))?.[0]);
        if (!(slot <= slots)) continue;
        this.#free.add(slot);
        this.#wake.abort();
      }
    } catch {
      // The looks find the slot without it, and report a failure that matters.
    }
    this.#watchAt = clock.monotonicMs() + rewatchMs;
    if (this.#isWatched) lookNow(false);
  }
}

function unlessBug(error: unknown): undefined {
  if (error instanceof LockdError) return undefined;
  throw error;
}
