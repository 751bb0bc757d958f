/** One call that arrived over a WebSocket; also the call context that the engine gets. */

import type { IncomingMessage } from "node:http";
import { type Caller, permissionsFor } from "../../api/access.ts";
import { failure, LockdApiError, LockdError } from "../../api/errors.ts";
import { blockSecondsLeft, joinExact } from "../../api/exact-seconds.ts";
import { printJson } from "../../api/json-text.ts";
import type { AcquireRequest } from "../../api/keys.ts";
import type { ResponseReader } from "../../api/lockd.ts";
import type { HaStatus } from "../../api/observation.ts";
import { type AnyFields, type Json, writeFields } from "../../api/operations/fields.ts";
import { keepsCaseHeader, keyCalls } from "../../api/operations/keys.ts";
import type { AnyOperation } from "../../api/operations/operation.ts";
import { queueCalls } from "../../api/operations/queues.ts";
import type { DequeueRequest } from "../../api/queues.ts";
import {
  type MessageContext,
  packetBodyBytesMax,
  windowDefault,
} from "../../api/websocket/protocol.ts";
import { requestOfPacket } from "../endpoints/from-table.ts";
import { ClientGone, errorResponse } from "../http/exchange.ts";
import type { ObservedRequest } from "../request-observer.ts";
import type { OpenCall, Router } from "../router.ts";
import type { RoutedCall, WebSocketRoute } from "./routes.ts";

/** What a call uses of its connection. Packets are JSON text. */
export interface CallSession {
  /** True once the connection accepts no new calls. */
  readonly isRetired: boolean;
  /** True while the client does not read what it is sent. */
  readonly isCongested: boolean;
  send(packet: string): void;
  /** Sends the last packet of the call with this id. */
  end(id: number, packet: string): void;
  retire(): void;
}

/** The calls that the engine serves in turn with a key or a message. */
const waitingCalls: ReadonlySet<object | undefined> = new Set([
  keyCalls.acquire,
  keyCalls.awaitSlot,
  queueCalls.dequeue,
  queueCalls.dequeueWithState,
  queueCalls.subscribe,
  queueCalls.subscribeWithState,
]);

interface CallDependencies {
  readonly id: number;
  /** Not validated: any field may have any type. */
  readonly context: { readonly [Name in keyof MessageContext]?: unknown };
  readonly request: IncomingMessage;
  readonly router: Router;
  readonly session: CallSession;
}

/**
 * One call over a WebSocket. The session refuses it at once with `fail`, or calls `run`, which
 * takes it through these states:
 *
 * - Waiting: the gate has not admitted it yet. On a standby it ends here, with `use_http`.
 * - Running: the request is parsed, the caller's rights are checked, and the engine is called.
 * - Streaming: `#relay` sends items. Each item takes one from `#window`, and `addWindow` refills
 *   it.
 * - Stalled (`#stalledSince`): the window is empty, or the connection is congested. The stream goes
 *   on when there is room. It ends if the connection is retired, and fails after `breakOff`.
 * - Suspended: a subscription of a silent client has left the engine. It is stalled until `resume`,
 *   and then subscribes again. The client notices nothing, and so stays on the WebSocket. A limited
 *   wait for a key is suspended in the same way, but only until its limit.
 * - Ended: `session.end` has sent the last packet, which is a result, an error or the bare id.
 *
 * `cancel` may come in any state. It sets `#isCancelled` for good and aborts `signal`, but does not
 * end the call: the engine may still finish, and then its result is sent. `dismiss` aborts
 * `signal` too. It suspends those two calls, and ends any other wait with an error.
 *
 * These always hold:
 *
 * - Every call gets a last packet, even a cancelled one, because the client counts it as open until
 *   then. A call that its client has cancelled gets the bare id in place of an error.
 * - A call that was cancelled while it waited never reaches the engine.
 * - A stream asks the engine for the next item only when the client has room for it.
 */
export class WebSocketCall implements RoutedCall, ResponseReader, OpenCall {
  readonly id: number;
  readonly correlationId: string;
  readonly caller: Caller | undefined;
  readonly remoteAddress: string | undefined;
  readonly timeoutMs = undefined;
  readonly payloadBytesMax = packetBodyBytesMax;
  /** For the log, as in `Exchange`. */
  operation: AnyOperation | undefined;
  parsedRequest: unknown;
  result: unknown;
  readonly #deps: CallDependencies;
  #name = "";
  #abort: AbortController | undefined;
  #isCancelled = false;
  /** From `dismiss` until a suspended call has left the engine. */
  #isDismissed = false;
  #isClientSilent = false;
  /** True once the client has been told that its stream is open. */
  #isStreaming = false;
  /** Items of a stream that the client still has room for. */
  #window: number;
  readonly #wholeWindow: number;
  #wake: (() => void) | undefined;
  #onCredit: (() => void) | undefined;
  #stalledSince: number | undefined;
  #isEvicted = false;
  /** The status that HTTP would have sent, for metrics and traces. */
  #status = 200;

  constructor(deps: CallDependencies) {
    const { id, context, router, request } = deps;
    this.#deps = deps;
    this.id = id;
    this.correlationId = router.correlationIdFor(context.correlation_id);
    // Read for each call: a connection's rights change when certificates are reloaded.
    this.caller = router.callerOf(request);
    this.remoteAddress = request.socket.remoteAddress;
    this.#window = Number.isSafeInteger(context.window) ? Number(context.window) : windowDefault;
    this.#wholeWindow = this.#window;
  }

  get keepsCase(): boolean {
    return keepsCaseHeader in this.#deps.request.headers;
  }

  /** Created lazily, because most calls finish without waiting. */
  get signal(): AbortSignal {
    this.#abort ??= new AbortController();
    if (this.isAbandoned) this.#abort.abort(new ClientGone());
    return this.#abort.signal;
  }

  get isAbandoned(): boolean {
    return this.#isCancelled || this.#isDismissed;
  }

  /** The prefix is part of a log field, so it keeps its released spelling. */
  get title(): string {
    return `frame ${this.#name}`;
  }

  /** Called when the client cancels the call or disconnects. */
  cancel(): void {
    this.#isCancelled = true;
    this.#interrupt();
  }

  #interrupt(): void {
    this.#abort?.abort(new ClientGone());
    this.#wake?.();
  }

  get waitsInLine(): boolean {
    return !this.#isCancelled && waitingCalls.has(this.operation);
  }

  /** Takes a silent client out of the line. Its event loop may only be blocked. */
  dismiss(): void {
    this.#isDismissed = true;
    this.#isClientSilent = true;
    this.#interrupt();
  }

  /** The client has been heard from. */
  resume(): void {
    if (!this.#isClientSilent) return;
    this.#isClientSilent = false;
    this.#wake?.();
  }

  /** Lets a stream send `count` more items. Also wakes a waiting stream, even for 0. */
  addWindow(count: number): void {
    this.#window += count;
    this.#wake?.();
    this.#onCredit?.();
  }

  isWaiting(wake: () => void): boolean {
    this.#onCredit = wake;
    return this.#window >= this.#wholeWindow;
  }

  get reader(): ResponseReader {
    return this;
  }

  stalledMs(): number {
    return this.#stalledSince === undefined ? 0 : performance.now() - this.#stalledSince;
  }

  breakOff(): void {
    this.#isEvicted = true;
    this.#wake?.();
  }

  haStatus(): HaStatus | undefined {
    return this.#deps.router.gate?.status();
  }

  /** Runs the call and responds, as `Router.handle` does for HTTP; never rejects. */
  run(route: WebSocketRoute, args: unknown): Promise<void> {
    const { router } = this.#deps;
    router.lastActivityAt = performance.now();
    if (router.observer === undefined) return this.#respond(route, args, undefined);
    const observed = this.#observedRequest(route);
    return router.observer.request(observed, () => this.#respond(route, args, observed));
  }

  async #respond(route: WebSocketRoute, args: unknown, observed: ObservedRequest | undefined) {
    const { router, session } = this.#deps;
    const { operation } = route.form;
    const startedAt = router.lastActivityAt;
    this.#name = route.form.name;
    const slot = router.enter(this);
    try {
      const waiting = router.gate?.admit();
      if (waiting !== undefined && (await waiting) !== undefined) {
        // Over HTTP the call is forwarded to the owner, or refused with a time at which to retry.
        session.retire();
        throw failure("use_http", "this server does not own its store");
      }
      // A takeover closes the connections of revoked clients, and "close" comes only later.
      if (this.isAbandoned || this.#deps.request.socket.destroyed) throw new ClientGone();
      await router.runAsOwner(observed, () => this.#execute(route, args));
      router.log.recordSuccess(operation, this, this.#status, startedAt);
    } catch (error) {
      this.fail(error);
      router.log.recordFailure(operation, this, error, this.isAbandoned);
    } finally {
      router.leave(slot);
    }
  }

  async #execute(route: WebSocketRoute, args: unknown): Promise<void> {
    const { form, run } = route;
    const { router, session, context } = this.#deps;
    this.operation = form.operation;
    const whole = requestOfPacket(form, args, context.optional);
    const request = joinExact(form.request, whole, context.exact_seconds) as never;
    this.parsedRequest = request;
    this.caller?.require(permissionsFor(form.operation, request));
    if (form.streams) {
      await this.#stream(route, request);
      return session.end(this.id, `[${this.id}]`);
    }
    const isLimited = this.operation === keyCalls.acquire && Object(request).blockSeconds > 0;
    const result = await (isLimited
      ? this.#acquireWithinLimit(route, request)
      : run(router.lockd, request, this));
    this.result = result;
    session.end(this.id, `[${this.id},${printJson(writeFields(form.response, result as Json))}]`);
  }

  /**
   * The library would not repeat a wait that has run out during its silence. So a dismissed call
   * joins the line again when its client is back, or tries once more at its limit.
   */
  async #acquireWithinLimit({ run }: WebSocketRoute, request: AcquireRequest): Promise<unknown> {
    const { router } = this.#deps;
    const { clock } = router;
    const limitSeconds = request.blockSeconds ?? 0;
    const startedMs = clock.monotonicMs();
    const endsMs = startedMs + limitSeconds * 1000;
    let blockSeconds = limitSeconds;
    for (;;) {
      try {
        return await run(router.lockd, { ...request, blockSeconds } as never, this);
      } catch (error) {
        if (!this.#isDismissed || !(error instanceof ClientGone)) throw error;
      }
      let isOver = false;
      const timer = clock.schedule(Math.max(endsMs - clock.monotonicMs(), 0), () => {
        isOver = true;
        this.resume();
      });
      const mayTry = await this.#outlastSuspension().finally(() => timer.cancel());
      if (!mayTry) throw failure("use_http", "this connection is closing");
      const waitedMs = clock.monotonicMs() - startedMs;
      blockSeconds = isOver ? -1 : blockSecondsLeft(limitSeconds, waitedMs, request.exact);
    }
  }

  /** Opens a stream and sends it, and does so again after each suspension. */
  async #stream({ form, run }: WebSocketRoute, request: Pick<DequeueRequest, "waitSeconds">) {
    // Only the first message is awaited for a limited time, and the client counts that time too.
    const isLimited = (request.waitSeconds ?? 0) > 0;
    do {
      const rest = this.#isStreaming && isLimited ? { ...request, waitSeconds: 0 } : request;
      try {
        this.result = await run(this.#deps.router.lockd, rest as never, this);
        await this.#relay(form.response, this.result as AsyncIterable<Json>);
      } catch (error) {
        if (this.#isStreaming && error instanceof LockdError && error.code === "waiting") return;
        const isSuspended = this.#isDismissed && error instanceof ClientGone;
        if (!isSuspended || (isLimited && !this.#isStreaming)) throw error;
      }
    } while (await this.#outlastSuspension());
    if (!this.#isStreaming) throw failure("use_http", "this connection is closing");
  }

  /** True if the call was suspended, and its client is back and has room. */
  async #outlastSuspension(): Promise<boolean> {
    while (this.#isDismissed && !this.#isCancelled) {
      this.#isDismissed = false;
      this.#abort = undefined;
      if (await this.#waitForWindow()) return !this.#deps.session.isRetired;
    }
    return false;
  }

  /** Sends a stream. The next item is requested only when the client has room for it. */
  async #relay(fields: AnyFields, items: AsyncIterable<Json> & Partial<Closable>): Promise<void> {
    const { session } = this.#deps;
    if (!this.#isStreaming) session.send(`[${this.id},null]`);
    this.#isStreaming = true;
    try {
      if (!(await this.#waitForWindow())) return;
      for await (const item of items) {
        session.send(`[${this.id},${printJson(writeFields(fields, item))}]`);
        this.#window -= 1;
        if (!(await this.#waitForWindow())) return;
      }
    } finally {
      await items.close?.();
      // A stream that was never read, and has no `close`, learns of its end only by the signal.
      this.#abort?.abort(new ClientGone());
    }
  }

  /** Waits for room; false if the stream is to end. A slow reader must not hold up a shutdown. */
  async #waitForWindow(): Promise<boolean> {
    const { session } = this.#deps;
    while (
      !this.isAbandoned &&
      (this.#window <= 0 || session.isCongested || this.#isClientSilent)
    ) {
      if (session.isRetired) return false;
      this.#stalledSince ??= performance.now();
      await new Promise<void>((resolve) => (this.#wake = resolve));
      if (this.#isEvicted) {
        const detail = "the stream was not read, and another call needed its capacity";
        throw failure("overloaded", detail, { retryAfterMs: 1_000 });
      }
    }
    this.#stalledSince = undefined;
    return !this.isAbandoned;
  }

  /** Ends the call with the HTTP error body, plus the values of HTTP's status and headers. */
  fail(cause: unknown): void {
    const { session } = this.#deps;
    if (this.#isCancelled) {
      session.end(this.id, `[${this.id}]`);
      return;
    }
    const error =
      this.#isDismissed && cause instanceof ClientGone
        ? failure("use_http", "the server ended the wait, because this client was silent for 30 s")
        : cause;
    const { status, body } = errorResponse(error);
    this.#status = status;
    // A failure that concerns a message carries that message's correlation id.
    const cid = (error instanceof LockdError && error.correlationId) || this.correlationId;
    const state = (error instanceof LockdApiError && error.qrfState) || undefined;
    const json = printJson({ ...body, status, correlation_id: cid, qrf_state: state });
    session.end(this.id, `[${this.id},null,${json}]`);
  }

  #observedRequest({ form: { operation } }: WebSocketRoute): ObservedRequest {
    const { traceparent, tracestate, baggage } = this.#deps.context;
    const text = (value: unknown) => (typeof value === "string" ? value : undefined);
    return {
      operation: operation.name,
      method: operation.method ?? "POST",
      path: operation.path,
      routine: false,
      headers: {
        traceparent: text(traceparent),
        tracestate: text(tracestate),
        baggage: text(baggage),
      },
      correlationId: this.correlationId,
      hasIdentity: this.caller !== undefined,
      status: () => this.#status,
    };
  }
}

interface Closable {
  close(): Promise<void>;
}
