import assert from "node:assert";
import {
  LockdApiError,
  LockdError,
  LockdTimeoutError,
  LockdTransportError,
} from "../../../api/errors.ts";
import type { Exact } from "../../../api/exact-seconds.ts";
import type { BodyIn, Lockd, LockdCall } from "../../../api/lockd.ts";
import type { Carry } from "../../../api/operations/operation.ts";
import { closedError } from "../../../api/transport-call.ts";
import { withDetails } from "../../../api/with-details.ts";
import { LogOwned } from "../../../engine/ports/store.ts";
import type { ClientClock } from "../../../platform/client-ports.ts";
import { SystemClock } from "../../../platform/clock.ts";
import { pause, withinGrace } from "../../../platform/pause.ts";
import { anySignal, blockSecondsLeft } from "../../call-options.ts";
import { updatePauseMs } from "../../retry/backoff.ts";
import { isLeaving } from "../../retry/repeats.ts";
import type { HttpLockd } from "../http/http-lockd.ts";
import { OutgoingBody } from "../http/outgoing-body.ts";
import { InlineCalls } from "./inline-calls.ts";
import { type InlineEngine, storeFailureIn } from "./inline-engine.ts";
import { InlineEngines } from "./inline-engines.ts";
import { type LocalLockdOptions, type OpenedLink, openLink } from "./local-options.ts";

/** Retries of one call after the connection to the owner broke; each is routed anew. */
const brokenRepeatsMax = 5;

/** Milliseconds between checks whether an owner came or went, while a call or stream waits. */
const ownerWatchMs = 200;

/** Milliseconds that a stream gets to yield an item already in flight when the owner changes. */
const inFlightMs = 50;

/** Aborts an in-process wait when an owner appears or the engine is replaced. */
class RouteChanged extends Error {
  override readonly name = "RouteChanged";
}

/** A call that can go to the owner or to the in-process engine. */
export interface LocalCall<T> {
  readonly operation: string;
  readonly changes: boolean;
  /** True while the same call may be made once more. */
  readonly repeatable: (outcomeUnknown: boolean) => boolean;
  /** Set for a call that may block: for this many seconds; 0 or undefined means forever. */
  readonly waits?: Exact & { readonly seconds: number | undefined };
  /** `waitSeconds` is the rest of the wait; -1 when it is over, for one last try. */
  readonly run: (lockd: Lockd, call: LockdCall, waitSeconds: number | undefined) => Promise<T>;
}

/** Items that come over time; a stream of deliveries or changes has to be closed. */
type Source<T> = AsyncIterable<T> & { readonly close?: () => Promise<void> };

/** The state of one call across its retries. */
interface LocalProgress {
  readonly startedMs: number;
  readonly call: LockdCall;
  /** How often the connection broke, and to which owner. */
  broken: { readonly at: Lockd | undefined; readonly count: number };
  outcomeUnknown: boolean;
}

/** Where a call went: to the owner, or to an engine of this process. */
type Route = HttpLockd | InlineEngine;

/**
 * Routes calls to one store: to the server that owns it, if one does, otherwise to an engine in
 * this process. The choice is made per call, so servers may come and go. A call of unknown outcome
 * is retried only if its `repeatable` allows it.
 */
export class InProcessTransport {
  readonly #options: LocalLockdOptions;
  readonly #clock: ClientClock;
  readonly inline: InlineCalls;
  readonly #engines: InlineEngines;
  #linking: Promise<OpenedLink> | undefined;
  #linked: OpenedLink | undefined;
  /** Where each open stream comes from. */
  readonly #routes = new WeakMap<object, Route>();
  #carrier: "inline" | "owner" | undefined;
  #closed: Promise<void> | undefined;

  /** Opens nothing yet; a wrong URL shows with the first call. */
  constructor(options: LocalLockdOptions) {
    this.#options = options;
    this.#clock = options.clock ?? new SystemClock();
    this.inline = new InlineCalls(this.#clock);
    this.#engines = new InlineEngines(options.store, async () => (await this.#link()).openEngine());
  }

  /**
   * Opens what the first call would need: the way to the server that owns the store, or the engine.
   * @throws invalid_store, store_unusable, store_version_unknown, store_owned
   */
  open(): Promise<void> {
    return this.read("open", undefined, async () => {});
  }

  /** True for a store that several machines share. @throws invalid_store */
  async isLog(): Promise<boolean> {
    return (this.#linked ?? (await this.#link())).isLog;
  }

  close(): Promise<void> {
    this.#closed ??= this.inline.whileAwake(async () => {
      const linked = await this.#linking?.catch(() => undefined);
      await Promise.all([linked?.link?.close(), this.#engines.close()]);
    });
    return this.#closed;
  }

  /**
   * Yields the items of a stream that a call has returned, until a server takes the store over or
   * leaves it; the caller then reopens the stream on the new route.
   */
  async *untilMoved<T>(source: Source<T>): AsyncGenerator<T> {
    const route = this.#routes.get(source);
    assert(route !== undefined, "a stream comes from a call of this carrier");
    const moved = new AbortController();
    const unwatch = this.#watchRoute(route, () => moved.abort());
    const items = source[Symbol.asyncIterator]();
    try {
      for (;;) {
        const next = await this.inline.whileAwake(() =>
          withinGrace(this.#clock, items.next(), moved.signal, inFlightMs),
        );
        if (next === undefined || next.done === true) return;
        yield next.value;
      }
    } catch (error) {
      if (!this.#hasMoved(route, error)) throw error;
    } finally {
      unwatch();
      // Not awaited: `return` would block behind a read that is still pending.
      if (source.close === undefined) void items.return?.();
      else await source.close();
    }
  }

  #hasMoved(route: Route, error: unknown): boolean {
    if (isInline(route)) {
      this.#engines.failed(route, error);
      return isOwned(error) || this.#isReplaced(route, error);
    }
    return (error instanceof LockdTransportError && !error.fatal) || isLeaving(error);
  }

  /** Calls `moved` when calls no longer take this route. @returns a cancel function */
  #watchRoute(route: Route, moved: () => void): () => void {
    let timer: { cancel(): void } | undefined;
    let over = false;
    const look = async (): Promise<void> => {
      const { link } = this.#linked ?? {};
      const isOpen = !isInline(route) || (await this.#engines.isCurrent(route));
      await link?.search?.catch(() => {});
      if (over) return;
      const isSame = link?.lockd === (isInline(route) ? undefined : route);
      if (isOpen && isSame && link?.search === undefined) arm();
      else moved();
    };
    const arm = (): void => {
      timer = this.#clock.schedule(ownerWatchMs, () => void look());
    };
    arm();
    return () => {
      over = true;
      timer?.cancel();
    };
  }

  /** A call that changes nothing. */
  read<T>(operation: string, call: LockdCall | undefined, run: LocalCall<T>["run"]): Promise<T> {
    return this.start(call, { operation, changes: false, repeatable: () => true, run });
  }

  /** A call with a body: repeated only while that can be sent whole again. */
  upload<T>(
    sent: { readonly operation: string; readonly body: BodyIn; readonly isOnce?: boolean },
    call: LockdCall | undefined,
    run: (lockd: Lockd, body: BodyIn, call: LockdCall) => Promise<T>,
  ): Promise<T> {
    const { operation, body, isOnce = false } = sent;
    const outgoing = new OutgoingBody(body);
    return this.start(call, {
      operation,
      changes: true,
      repeatable: (isUnknown) => (isUnknown ? outgoing.replayable && !isOnce : outgoing.sendable),
      run: (lockd, limited) => run(lockd, outgoing.replayable ? body : outgoing.open(), limited),
    });
  }

  /** Makes any JSON call from the tables in `api/operations`. */
  readonly carry: Carry = (operation, request, call) => {
    const { name, verb = name, changes, run } = operation;
    return this.start(call, {
      operation: verb,
      changes,
      repeatable: () => true,
      run: (lockd, limited) => run(lockd, request, limited),
    });
  };

  async start<T>(call: LockdCall | undefined, local: LocalCall<T>): Promise<T> {
    const progress: LocalProgress = {
      startedMs: this.#clock.monotonicMs(),
      call: call ?? {},
      broken: { at: undefined, count: 0 },
      outcomeUnknown: false,
    };
    for (;;) {
      if (this.#closed !== undefined) throw closedError();
      this.#linked ??= await this.#link();
      const { link } = this.#linked;
      let route: Route | undefined = link?.lockd;
      if (link?.search !== undefined) {
        await this.#prepare(local, progress, link.search).catch((error: unknown) => {
          throw explained(error, progress);
        });
        continue;
      }
      try {
        route ??= await this.#engine(local, progress);
        const result = await this.#runOn(route, local, progress);
        if (isSource(result)) this.#routes.set(result, route);
        return result;
      } catch (error) {
        const next =
          route === undefined || isInline(route)
            ? this.#afterInline(error, route, local, progress)
            : this.#afterOwner(error, route, local, progress);
        if (typeof next !== "number") throw explained(next.error, progress);
        if (next > 0) await pause(this.#clock, next, progress.call.signal);
      }
    }
  }

  /** A shared log may be slow to answer, so the call's limit and signal hold while it is read. */
  #engine(local: LocalCall<unknown>, progress: LocalProgress): Promise<InlineEngine> {
    const opening = this.#engines.current();
    return this.#linked?.isLog === true ? this.#prepare(local, progress, opening) : opening;
  }

  #prepare<T>({ operation }: LocalCall<unknown>, progress: LocalProgress, work: Promise<T>) {
    // An aborted call does not wait for it.
    work.catch(() => {});
    const facts = { operation, changes: progress.outcomeUnknown };
    return this.inline.run(facts, this.#limited(progress), () => work);
  }

  async #runOn<T>(route: Route, local: LocalCall<T>, progress: LocalProgress): Promise<T> {
    this.#notice(isInline(route) ? "inline" : "owner");
    const call = this.#limited(progress);
    const waitSeconds = this.#waitLeft(local, progress);
    if (!isInline(route)) return await local.run(route, call, waitSeconds);
    const run = (limited: LockdCall) => local.run(route.lockd, limited, waitSeconds);
    if (local.waits === undefined) return await this.inline.run(local, call, run);
    const moved = new AbortController();
    const unwatch = this.#watchRoute(route, () => moved.abort(new RouteChanged()));
    const signal = anySignal(call.signal, moved.signal);
    try {
      return await this.inline.run(local, { ...call, signal }, run);
    } finally {
      // Do not abort the signal: a stream that the call returned may still listen to it.
      unwatch();
    }
  }

  #waitLeft({ waits }: LocalCall<unknown>, progress: LocalProgress): number | undefined {
    const { seconds, exact } = waits ?? {};
    return seconds === undefined
      ? undefined
      : blockSecondsLeft(seconds, this.#elapsedMs(progress), exact);
  }

  /** After the owner went away, or the connection to it broke. */
  #afterOwner(
    error: unknown,
    at: HttpLockd,
    local: LocalCall<unknown>,
    progress: LocalProgress,
  ): Next {
    const { link, isLog } = this.#linked ?? {};
    const isHandedOver = isLog === true || (error as LockdError).code === "node_passive";
    if (isLeaving(error) && (local.waits !== undefined || isHandedOver)) {
      const isOver = !isHandedOver && this.#waitLeft(local, progress) === -1;
      // The owner is shutting down; the retry goes to its successor or to the engine.
      return isOver || !local.repeatable(progress.outcomeUnknown) ? { error } : ownerWatchMs;
    }
    const failure = link?.failed(error, at);
    if (failure === undefined) return { error };
    progress.outcomeUnknown ||= (error as LockdError).outcomeUnknown;
    const isLate = error instanceof LockdTimeoutError && progress.call.timeoutMs !== undefined;
    if (isLate || !local.repeatable(progress.outcomeUnknown)) return { error };
    if (failure === "moved") return 0;
    const count = progress.broken.at === at ? progress.broken.count + 1 : 1;
    progress.broken = { at, count };
    return count > brokenRepeatsMax ? { error } : updatePauseMs(count);
  }

  /** A call that the store refused has changed nothing, unless its error says so. */
  #afterInline(
    error: unknown,
    engine: InlineEngine | undefined,
    local: LocalCall<unknown>,
    progress: LocalProgress,
  ): Next {
    if (error instanceof RouteChanged) return 0;
    if (engine !== undefined) this.#engines.failed(engine, error);
    if (!(error instanceof LockdError) || error.outcomeUnknown) return { error };
    if (!local.repeatable(progress.outcomeUnknown)) return { error };
    if (this.#isReplaced(engine, error)) {
      progress.broken = { at: undefined, count: progress.broken.count + 1 };
      return progress.broken.count > brokenRepeatsMax ? { error } : 0;
    }
    if (this.#linked?.isLog === false && storeFailureIn(error) instanceof LogOwned) {
      // The directory has become a shared log meanwhile.
      void this.#linked.link?.close();
      [this.#linked, this.#linking] = [undefined, undefined];
      return ownerWatchMs;
    }
    const next = this.#linked?.link?.refused(error, this.#elapsedMs(progress)) ?? error;
    return typeof next === "number" ? next : { error: next };
  }

  /** True if the error says only that the engine's store has ended, or was closed for that. */
  #isReplaced(engine: InlineEngine | undefined, error: unknown): boolean {
    if (this.#closed !== undefined) return false;
    const kind = storeFailureIn(error)?.kind;
    if (kind === "rekeyed" || kind === "outdated" || kind === "closed") return true;
    return engine?.log !== undefined && isLeaving(error);
  }

  #limited(progress: LocalProgress): LockdCall {
    const { timeoutMs } = progress.call;
    if (timeoutMs === undefined) return progress.call;
    return { ...progress.call, timeoutMs: Math.max(1, timeoutMs - this.#elapsedMs(progress)) };
  }

  #elapsedMs(progress: LocalProgress): number {
    return this.#clock.monotonicMs() - progress.startedMs;
  }

  #notice(carrier: "inline" | "owner"): void {
    if (this.#carrier === carrier) return;
    this.#carrier = carrier;
    this.#options.onCarrier?.(carrier);
    // The link to a shared log names its owner itself.
    if (carrier === "inline") this.#options.onRoute?.("on the store itself: no server owns it");
    else if (!this.#linked?.isLog) this.#options.onRoute?.("through the socket of the owner");
  }

  #link(): Promise<OpenedLink> {
    this.#linking ??= openLink(this.#options, this.#clock, () => this.#engines.ownerDied());
    return this.#linking;
  }
}

/** The pause before a call is routed anew, or the error for its caller. */
type Next = number | { readonly error: unknown };

function isInline(route: Route): route is InlineEngine {
  return "catchUp" in route;
}

function isSource(result: unknown): result is object {
  return typeof result === "object" && result !== null && Symbol.asyncIterator in result;
}

function isOwned(error: unknown): boolean {
  return error instanceof LockdError && error.code === "store_owned";
}

/** An earlier try may have succeeded, so a conflict may be with our own change. */
function explained(error: unknown, { outcomeUnknown }: LocalProgress): unknown {
  const isDoubtful = outcomeUnknown && error instanceof LockdApiError;
  return isDoubtful ? withDetails(error, { outcomeUnknown }) : error;
}
