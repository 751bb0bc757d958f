/**
 * Waits and streams that outlast a proxy's patience. Proxies end a silent request, with a 504 or by
 * cutting the connection. That is no failure of the server, so the call is made again for the time
 * that is left, and no retry is used up.
 */
import { LockdApiError, LockdTransportError } from "../../../api/errors.ts";
import { pause } from "../../../platform/pause.ts";
import { doublingPauses } from "../../retry/backoff.ts";
import type { ResolvedHttpOptions } from "./http-options.ts";
import { isGatewayFailure } from "./proxy-response.ts";
import { type CallProgress, isUnreached } from "./retry.ts";

/** A connection that breaks sooner has failed; it was not cut for its silence. */
export const heldMsMin = 900;

/** Least time from one request to the next, in case a proxy answers 504 at once. */
const roundMsMin = 100;

/** The part of a proxy's patience that a wait for messages uses, once that is known. */
const patienceShare = 0.8;

/** Below the timeouts that proxies have by default, which begin at 30 s. */
const cautiousSecondsMax = 20;

/** While a proxy restarts: 3 s in all with the default of five retries. */
const comebackPauseMs = doublingPauses(100, 5_000);

export interface Wait {
  readonly progress: CallProgress;
  /** Below 0: not at all; 0 or absent: for ever. */
  readonly seconds: number | undefined;
  /**
   * A `lease` is found again by its idempotency key, and `acquireWaiting` retries its failures.
   * A message that is leased just as the proxy gives up stays away until its lease ends, so waits
   * for `messages` are kept short enough for lockd to end them. One that has joined a `transaction`
   * unseen would be acked by the commit, so that wait is never repeated after a cut.
   */
  readonly waitsFor: "lease" | "messages" | "transaction";
  /** It takes the place of a stream that was cut. */
  readonly isSequel?: boolean;
}

export class LongPolls {
  readonly #options: ResolvedHttpOptions;
  #patienceSeconds = Infinity;

  constructor(options: ResolvedHttpOptions) {
    this.#options = options;
  }

  /** `attempt` is passed the seconds that one request may wait. */
  wait<T>(wait: Wait, attempt: (seconds: number | undefined) => Promise<T>): Promise<T> {
    const { seconds = 0 } = wait;
    const isPlain = !(seconds >= 0) || this.#options.isStoresOwn;
    return isPlain ? attempt(wait.seconds) : this.#repeat(wait, attempt);
  }

  async #repeat<T>(
    { progress, seconds: given, waitsFor, isSequel = false }: Wait,
    attempt: (seconds: number | undefined) => Promise<T>,
  ): Promise<T> {
    const { clock, failureRetries, insistence } = this.#options;
    const endMs = clock.monotonicMs() + (given || Infinity) * 1_000;
    let wasCut = isSequel;
    let failures = 0;
    // Once the time is over, a request that does not wait finds out how things stand.
    for (let left = given; ; left = secondsIn(endMs - clock.monotonicMs())) {
      const most = this.#secondsMax(waitsFor);
      const isPart = (left || Infinity) > most;
      const { lostAnswers } = progress;
      const began = clock.monotonicMs();
      try {
        return await attempt(isPart ? most : left);
      } catch (error) {
        const heldMs = clock.monotonicMs() - began;
        const isPartOver = isPart && isEmpty(error) && heldMs >= most * heldMsMin;
        const isLost = progress.lostAnswers > lostAnswers && isUnreached(error);
        const isCut = isLost && this.#isImpatience(error, heldMs) && waitsFor !== "transaction";
        const isFailure = wasCut ? isUnreached(error) : isGatewayFailure(error);
        const isAway = isFailure && !insistence && waitsFor === "messages";
        if (!(isPartOver || isCut || isAway) || left === -1) throw error;
        failures = isPartOver || isCut ? 0 : failures + 1;
        if (failureRetries >= 0 && failures > failureRetries) throw error;
        wasCut ||= !isPartOver;
        const pauseMs = failures === 0 ? roundMsMin - heldMs : comebackPauseMs(failures);
        if (clock.monotonicMs() + pauseMs >= (progress.deadlineMs ?? Infinity)) throw error;
        if (pauseMs > 0) await pause(clock, pauseMs, progress.signal);
      }
    }
  }

  #secondsMax(waitsFor: Wait["waitsFor"]): number {
    // A grant whose answer is cut off is found again, so this wait need not end early.
    if (waitsFor === "lease") return Infinity;
    return Math.min(this.#patienceSeconds, waitsFor === "messages" ? Infinity : cautiousSecondsMax);
  }

  /** Also learns how long the proxy waits. */
  #isImpatience(error: unknown, heldMs: number): boolean {
    if (!isGatewayFailure(error) || error.status !== 504) return heldMs >= heldMsMin;
    this.#patienceSeconds = Math.floor((heldMs * patienceShare) / 1_000) || this.#patienceSeconds;
    return true;
  }

  /** The items of `first` and, whenever a connection is cut, those of the stream from `reopen`. */
  unbroken<Item>(
    first: Items<Item>,
    progress: CallProgress,
    reopen: (progress: CallProgress) => Promise<Items<Item>>,
  ): Required<Items<Item>> {
    const { clock, isStoresOwn } = this.#options;
    const closing = new AbortController();
    let current = Promise.resolve(first);
    let open: Items<Item> | undefined = first;
    let isClosed = false;
    const next = async (): Promise<Items<Item>> => {
      open = undefined;
      const signal = AbortSignal.any([closing.signal, progress.signal ?? closing.signal]);
      await pause(clock, roundMsMin, signal);
      open = await reopen({ ...progress, signal });
      return open;
    };
    const close = async (): Promise<void> => {
      isClosed = true;
      // An open stream must give back its unread messages before the signal cuts it.
      if (open === undefined) closing.abort();
      await (await current.catch(() => undefined))?.close?.();
    };
    async function* items(): AsyncGenerator<Item> {
      for (let cut: unknown; ; current = next()) {
        try {
          return yield* await current;
        } catch (error) {
          if (isClosed) return;
          const isLate = clock.monotonicMs() >= (progress.deadlineMs ?? Infinity);
          const isCut = error instanceof LockdTransportError && error.code === "truncated";
          // If nobody is there any more, the stream has simply broken off.
          const isGone = error instanceof LockdTransportError && !error.fatal;
          if (open === undefined) throw isGone ? cut : error;
          if (!isCut || isLate || isStoresOwn) throw error;
          cut = error;
        }
      }
    }
    return { close, [Symbol.asyncIterator]: items };
  }
}

interface Items<Item> extends AsyncIterable<Item> {
  close?(): Promise<void>;
}

/** As a request says it: 0 is for ever, -1 not at all. */
function secondsIn(ms: number): number {
  if (ms === Infinity) return 0;
  return ms > 0 ? Math.ceil(ms) / 1_000 : -1;
}

function isEmpty(error: unknown): boolean {
  return error instanceof LockdApiError && error.code === "waiting";
}
