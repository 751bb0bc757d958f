import assert from "node:assert";
import { failure, LockdError, LockdTimeoutError, LockdTransportError } from "../api/errors.ts";
import { blockSecondsLeft } from "../api/exact-seconds.ts";
import type { BodyIn, Lockd, LockdCall } from "../api/lockd.ts";
import { inlinePayloadBytesMax } from "../api/message-batch.ts";
import type { PlainCallSender } from "../api/operations/operation.ts";
import { closedError } from "../api/transport-call.ts";
import { anySignal } from "../client/calls/call-options.ts";
import { closeTimeoutMsDefault } from "../client/calls/common-options.ts";
import { AttemptFailed, isLeaving, isOwned } from "../client/retry/failures.ts";
import { isRepeatable } from "../client/retry/may-resend.ts";
import { retry } from "../client/retry/retry.ts";
import {
  emptyStoreHistory,
  ownerWatchMs,
  type RouteFailure,
} from "../client/retry/store-policy.ts";
import type { HttpLockd } from "../client/transports/http/http-lockd.ts";
import { InProcessTransport } from "../client/transports/in-process-transport.ts";
import { OutgoingBody } from "../client/transports/outgoing-body.ts";
import { BusySet } from "../platform/bytes/busy-map.ts";
import type { ClientClock } from "../platform/client-ports.ts";
import { SystemClock } from "../platform/clock.ts";
import { withinGrace } from "../platform/pause.ts";
import { unasked } from "../ports/clock.ts";
import { LogOwned, type StoreFailure, storeFailureIn } from "../ports/store.ts";
import { unlessHung } from "./hung-mount.ts";
import { openLink } from "./inline-engine.ts";
import { InlineEngines } from "./inline-engines.ts";
import type { InlineEngine, LocalLockdOptions, StoreLink } from "./local-options.ts";
import {
  type Attempt,
  decide,
  type StoreCall,
  type StoreCallOptions,
  type StoreOperation,
} from "./store-call.ts";

/** Milliseconds that a stream gets to yield an item already in flight when the owner changes. */
const inFlightMs = 50;

/** Aborts an in-process wait when an owner appears or the engine is replaced. */
class RouteChanged extends Error {
  override readonly name = "RouteChanged";
}

/** A stream of items. One of deliveries or changes has to be closed. */
type Source<T> = AsyncIterable<T> & { readonly close?: () => Promise<void> };

/** Where a call went: to the owner, or to an engine of this process. */
type Route = HttpLockd | InlineEngine;

/**
 * Routes calls to one store: to the server that owns it, if one does, otherwise to an engine in
 * this process. The choice is made for each attempt, so servers may come and go. This class
 * classifies the failures; `store-policy.ts` decides what follows.
 */
export class StoreCaller {
  readonly #options: LocalLockdOptions;
  readonly clock: ClientClock;
  readonly inline: InProcessTransport;
  readonly #engines: InlineEngines;
  #linking: Promise<StoreLink> | undefined;
  #linked: StoreLink | undefined;
  /** The route of each open stream. */
  readonly #routes = new WeakMap<object, Route>();
  /** The calls with a large body that are under way. Each writes a file, and then its record. */
  readonly #uploads = new Set<Promise<unknown>>();
  /** Each ends a call that waits in the engine of this process. */
  readonly #waits = new BusySet<AbortController>();
  #routeKind: "inline" | "owner" | undefined;
  #closed: Promise<void> | undefined;

  /** Opens nothing yet; the first call reports a wrong URL. */
  constructor(options: LocalLockdOptions) {
    this.#options = options;
    this.clock = options.clock ?? new SystemClock();
    this.inline = new InProcessTransport(this.clock);
    this.#engines = new InlineEngines(options.store, async () => (await this.#link()).openEngine());
  }

  /**
   * Opens what the first call would need: the link to the store's owner, or the engine.
   * @throws invalid_store, store_unusable, store_version_unknown, store_owned
   */
  open(): Promise<void> {
    return this.call({ name: "open", changes: false }, {}, {}, async () => {});
  }

  /** True for a store that several machines share. @throws invalid_store */
  async isLog(): Promise<boolean> {
    return (this.#linked ?? (await this.#link())).isLog;
  }

  close(graceMs?: number): Promise<void> {
    this.#closed ??= this.inline.whileAwake(async () => {
      const linked = await this.#linking?.catch(() => undefined);
      const closing = Promise.all([linked?.link?.close(graceMs), this.#closeEngines(graceMs)]);
      const directory = linked?.logDirectory;
      if (directory === undefined) return void (await closing);
      await unlessHung({ clock: this.clock, directory, afterMs: 0 }, async (hung) => {
        hung.addEventListener("abort", () => this.#engines.abandon());
        await withinGrace(this.clock, closing, hung, 0);
      });
    });
    return this.#closed;
  }

  endWaits(): void {
    this.#linked?.link?.lockd?.endWaits();
    for (const wait of this.#waits) wait.abort(closedError());
  }

  /** Leaves the uploads some time to end, as a connection to a server does. */
  async #closeEngines(graceMs: number | undefined): Promise<void> {
    if (this.#uploads.size > 0) {
      const { closeTimeoutMs = closeTimeoutMsDefault } = this.#options.owner ?? {};
      const ended = Promise.allSettled(this.#uploads);
      await withinGrace(this.clock, ended, AbortSignal.abort(), graceMs ?? closeTimeoutMs);
    }
    await this.#engines.close();
  }

  /**
   * Yields the items of a stream that a call has returned, until a server takes the store over or
   * leaves it; the caller then reopens the stream on the new route.
   */
  async *untilRouteChanges<T>(source: Source<T>): AsyncGenerator<T> {
    const route = this.#routes.get(source);
    assert(route !== undefined, "a stream comes from a call of this caller");
    const moved = new AbortController();
    const unwatch = this.#watchRoute(route, () => moved.abort());
    const items = source[Symbol.asyncIterator]();
    try {
      for (;;) {
        const next = await this.inline.whileAwake(() =>
          withinGrace(this.clock, items.next(), moved.signal, inFlightMs),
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
      this.#engines.discardIfEnded(route, error);
      return isOwned(error) || this.#isReplaced(route, error);
    }
    return (error instanceof LockdTransportError && !error.fatal) || isLeaving(error);
  }

  /** Calls `moved` when calls no longer take this route. @returns a cancel function */
  #watchRoute(route: Route, moved: () => void): () => void {
    let timer: { cancel(): void } | undefined;
    let isOver = false;
    const check = async (): Promise<void> => {
      const { link } = this.#linked ?? {};
      const isOpen = !isInline(route) || (await this.#engines.isCurrent(route));
      await link?.search?.catch(() => {});
      if (isOver) return;
      const isSame = link?.lockd === (isInline(route) ? undefined : route);
      if (isOpen && isSame && link?.search === undefined) arm();
      else moved();
    };
    const arm = (): void => {
      timer = this.clock.schedule(ownerWatchMs, () => void check());
    };
    // No server can own a store in memory, so its route never changes.
    if (this.#linked === undefined || this.#linked.link !== undefined) arm();
    return () => {
      isOver = true;
      timer?.cancel();
    };
  }

  /** Makes any JSON call of the operation table. */
  readonly sendCall: PlainCallSender = (operation, request, call) =>
    this.call(operation, request, { call }, (lockd, limited) =>
      operation.run(lockd, request, limited),
    );

  /** A call with a body, which is sent again only while it can be read from its start. */
  upload<Request, T>(
    operation: StoreOperation<Request>,
    request: Request,
    { content, call, repeatMs }: { readonly content: BodyIn } & StoreCallOptions,
    attempt: (lockd: Lockd, content: BodyIn, call: LockdCall) => Promise<T>,
  ): Promise<T> {
    const body = new OutgoingBody(content);
    const upload = this.call(operation, request, { call, body, repeatMs }, (lockd, limited) =>
      attempt(lockd, body.replayable ? content : body.open(), limited),
    );
    if (content instanceof Uint8Array && content.length <= inlinePayloadBytesMax) return upload;
    this.#uploads.add(upload);
    return upload.finally(() => this.#uploads.delete(upload));
  }

  call<Request, T>(
    operation: StoreOperation<Request>,
    request: Request,
    options: StoreCallOptions,
    attempt: Attempt<T>,
  ): Promise<T> {
    const { body, waits, repeatMs } = options;
    const call: StoreCall = {
      operation: operation.verb ?? operation.name,
      changes: operation.changes,
      // A stream could not be sent again, if the write showed that a server has taken the store.
      writesFirst: operation.byHolder === true && body?.replayable !== false,
      isRepeatable: options.isRepeatable ?? (() => isRepeatable(operation, request, body)),
      body,
      waits,
      repeatMs,
      options: options.call ?? {},
      startedMs: this.clock.monotonicMs(),
      history: emptyStoreHistory,
    };
    const result = retry(() => this.#attempt(call, attempt), {
      clock: unasked(this.clock),
      signal: call.options.signal,
      policy: (error) => decide(call, error, this.#elapsedMs(call)),
    });
    if (operation.renews) this.#engines.noteRenewal(result);
    return result;
  }

  #attempt<T>(call: StoreCall, attempt: Attempt<T>): Promise<T> {
    if (this.#closed !== undefined) return Promise.reject(closedError());
    if (this.#linked === undefined) {
      return this.#link().then((linked) => {
        this.#linked = linked;
        return this.#attempt(call, attempt);
      });
    }
    const directory = this.#linked.logDirectory;
    const waitSeconds = directory === undefined ? undefined : this.#waitLeft(call);
    if (directory === undefined || !waitSeconds) return this.#route(call, attempt);
    const afterMs = Math.max(0, waitSeconds) * 1_000;
    return unlessHung({ clock: this.clock, directory, afterMs }, (hung) => {
      const options = { ...call.options, signal: anySignal(call.options.signal, hung) };
      return this.#route({ ...call, options }, attempt);
    });
  }

  async #route<T>(call: StoreCall, attempt: Attempt<T>): Promise<T> {
    const link = this.#linked?.link;
    let route: Route | undefined = link?.lockd;
    if (link?.search !== undefined) {
      // Nothing is sent until it is known who owns the store.
      await this.#awaitWithinLimits(call, link.search);
      return await this.#attempt(call, attempt);
    }
    try {
      route ??= await this.#engine(call);
      const result = await this.#runOn(route, call, attempt);
      if (call.changes && isInline(route)) route.sweep.changed();
      if (isSource(result)) this.#routes.set(result, route);
      return result;
    } catch (error) {
      throw new AttemptFailed(
        route === undefined || isInline(route)
          ? this.#inlineFailure(error, route, call)
          : this.#ownerFailure(error, route, call),
      );
    }
  }

  /** A shared log may be slow to respond, so the call's timeout and signal hold while it opens. */
  #engine(call: StoreCall): Promise<InlineEngine> {
    const opening = this.#engines.current(call.writesFirst);
    return this.#linked?.isLog === true ? this.#awaitWithinLimits(call, opening) : opening;
  }

  #awaitWithinLimits<T>(call: StoreCall, work: Promise<T>): Promise<T> {
    // An aborted call does not wait for the work, which may still fail.
    work.catch(() => {});
    const info = { operation: call.operation, changes: call.history.outcomeUnknown };
    return this.inline.run(info, this.#optionsLeft(call), () => work);
  }

  #runOn<T>(route: Route, call: StoreCall, attempt: Attempt<T>): Promise<T> {
    this.#reportRoute(isInline(route) ? "inline" : "owner");
    const options = this.#optionsLeft(call);
    const waitSeconds = this.#waitLeft(call);
    if (!isInline(route)) return attempt(route, options, waitSeconds);
    const run = (limited: LockdCall): Promise<T> => {
      const send = (): Promise<T> => attempt(route.lockd, limited, waitSeconds);
      return call.changes && route.confirmed ? route.confirmed(send) : send();
    };
    if (call.waits === undefined) return this.inline.run(call, options, run);
    return this.#runWaiting(route, call, options, run);
  }

  /** Runs a call that may wait in the engine, until the route changes or all waits are ended. */
  async #runWaiting<T>(
    route: InlineEngine,
    call: StoreCall,
    options: LockdCall,
    run: (limited: LockdCall) => Promise<T>,
  ): Promise<T> {
    const moved = new AbortController();
    const unwatch = this.#watchRoute(route, () => moved.abort(new RouteChanged()));
    const signal = anySignal(options.signal, moved.signal);
    this.#waits.add(moved);
    try {
      return await this.inline.run(call, { ...options, signal }, run);
    } finally {
      // Do not abort the signal: a stream that the call returned may still listen to it.
      this.#waits.delete(moved);
      unwatch();
    }
  }

  #waitLeft(call: StoreCall): number | undefined {
    const { seconds, exact } = call.waits ?? {};
    return seconds === undefined
      ? undefined
      : blockSecondsLeft(seconds, this.#elapsedMs(call), exact);
  }

  /** Classifies a failure at the owner, and notifies the link of it. */
  #ownerFailure(error: unknown, owner: HttpLockd, call: StoreCall): RouteFailure {
    const { link, isLog } = this.#linked ?? {};
    const isHandedOver = isLog === true || (error as LockdError).code === "node_passive";
    if (isLeaving(error) && (call.waits !== undefined || isHandedOver)) {
      const isWaitOver = !isHandedOver && this.#waitLeft(call) === -1;
      // The owner is shutting down; the retry goes to its successor or to the engine.
      return isWaitOver
        ? { kind: "final", error }
        : { kind: "moved", error, pauseMs: ownerWatchMs };
    }
    const kind = link?.onOwnerFailure(error, owner);
    const isLate = error instanceof LockdTimeoutError && call.options.timeoutMs !== undefined;
    return kind === undefined || isLate ? { kind: "final", error } : { kind, error, owner };
  }

  /** The same for the engine. A call that the store refused has changed nothing. */
  #inlineFailure(error: unknown, engine: InlineEngine | undefined, call: StoreCall): RouteFailure {
    if (error instanceof RouteChanged) {
      return { kind: "moved", error: unknownWriteError(engine, call) ?? error };
    }
    if (engine !== undefined) this.#engines.discardIfEnded(engine, error);
    if (!(error instanceof LockdError) || error.outcomeUnknown) return { kind: "final", error };
    if (this.#isReplaced(engine, error)) return { kind: "engine-replaced", error };
    if (this.#linked?.isLog === false && storeFailureIn(error) instanceof LogOwned) {
      // The directory has become a shared log meanwhile.
      void this.#linked.link?.close();
      this.#linked = undefined;
      this.#linking = undefined;
      return { kind: "moved", error, pauseMs: ownerWatchMs };
    }
    const next = this.#linked?.link?.onStoreRefusal(error, this.#elapsedMs(call)) ?? error;
    if (typeof next === "number") return { kind: "moved", error, pauseMs: next };
    return { kind: "final", error: next };
  }

  /** True if the error says only that the engine's store has ended, or was closed for that. */
  #isReplaced(engine: InlineEngine | undefined, error: unknown): boolean {
    if (this.#closed !== undefined) return false;
    const kind = storeFailureIn(error)?.kind;
    if (kind === "rekeyed" || kind === "outdated" || kind === "closed") return true;
    return engine?.log !== undefined && isLeaving(error);
  }

  /** The caller's options, with what is left of the timeout. */
  #optionsLeft(call: StoreCall): LockdCall {
    const { timeoutMs } = call.options;
    if (timeoutMs === undefined) return call.options;
    return { ...call.options, timeoutMs: Math.max(1, timeoutMs - this.#elapsedMs(call)) };
  }

  #elapsedMs({ startedMs }: StoreCall): number {
    return this.clock.monotonicMs() - startedMs;
  }

  #reportRoute(kind: "inline" | "owner"): void {
    if (this.#routeKind === kind) return;
    this.#routeKind = kind;
    this.#options.onRouteKind?.(kind);
    // The link to a shared log names its owner itself.
    if (kind === "inline") this.#options.onRoute?.("on the store itself: no server owns it");
    else if (!this.#linked?.isLog) this.#options.onRoute?.("through the socket of the owner");
  }

  #link(): Promise<StoreLink> {
    this.#linking ??= openLink(this.#options, this.clock, () => this.#engines.ownerDied());
    // A failure is not kept: the store's mount may be back by the next call.
    this.#linking.catch(() => {
      this.#linking = undefined;
    });
    return this.#linking;
  }
}

/** A log that has failed in a write may have landed it for the call that has just been moved. */
function unknownWriteError(engine: InlineEngine | undefined, call: StoreCall): Error | undefined {
  const cause = engine?.log?.ended.reason as StoreFailure | undefined;
  if (cause?.kind !== "outdated" || !call.changes || !call.isRepeatable()) return undefined;
  return failure("store_unavailable", cause.message, { cause, outcomeUnknown: true });
}

function isInline(route: Route): route is InlineEngine {
  return "catchUp" in route;
}

function isSource(result: unknown): result is object {
  return typeof result === "object" && result !== null && Symbol.asyncIterator in result;
}
