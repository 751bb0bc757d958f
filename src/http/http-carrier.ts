import { type CarrierCall, closedError } from "../api/carrier-call.ts";
import { callerCorrelationId } from "../api/correlation-id.ts";
import { LockdConfigError, LockdProtocolError } from "../api/errors.ts";
import type { Carry, Operation } from "../api/operations/operation.ts";
import { pause } from "../host/pause.ts";
import { traceHeaders } from "../host/trace-context.ts";
import { errorOfAnswer } from "./answer-error.ts";
import { Connections } from "./connections.ts";
import type { Endpoint } from "./endpoints.ts";
import { type ExchangeFault, exchange, type HttpAnswer } from "./exchange.ts";
import {
  type HttpLockdOptions,
  type ResolvedHttpOptions,
  resolveHttpOptions,
} from "./http-options.ts";
import { headerText, readAnswer } from "./read-answer.ts";
import { type CallProgress, firstAnswer, persist } from "./retry.ts";
import { plainHttpRefusal } from "./tls-refusal.ts";
import { type CallDetails, type WireCall, wireCall } from "./wire-call.ts";

/** How to send one operation and how to read its response. */
export interface Sending<Result> extends CallDetails {
  readonly progress: CallProgress;
  readonly read: (answer: HttpAnswer) => Result;
  /** Retry after all endpoints have failed; default: as in the operation table. */
  readonly persistent?: boolean;
}

export class HttpCarrier {
  readonly options: ResolvedHttpOptions;
  readonly #connections: Connections;
  /** Aborts when the client closes; ends calls that may wait for long. */
  readonly closing = new AbortController();
  #closed: Promise<void> | undefined;

  /** Makes no request. @throws LockdConfigError */
  constructor(options: HttpLockdOptions) {
    this.options = resolveHttpOptions(options);
    this.#connections = new Connections(this.options);
  }

  /** Ends waiting acquires, gives other calls `closeTimeoutMs` to finish, then aborts them. */
  close(): Promise<void> {
    this.#closed ??= this.#shutDown();
    return this.#closed;
  }

  async #shutDown(): Promise<void> {
    const { clock, closeTimeoutMs } = this.options;
    this.closing.abort(closedError());
    const enough = new AbortController();
    const drained = this.#connections.drain().then(() => enough.abort());
    await pause(clock, closeTimeoutMs, enough.signal).catch(() => {});
    await this.#connections.destroy();
    await drained;
  }

  /** Checks a call's options and creates its retry state. @throws LockdConfigError */
  begin(call: CarrierCall = {}, closing?: AbortController): CallProgress {
    if (this.#closed !== undefined) throw closedError();
    const correlationId = callerCorrelationId(call.correlationId);
    const { signal, timeoutMs } = call;
    if (timeoutMs !== undefined && !(timeoutMs > 0)) {
      throw new LockdConfigError("invalid_option", "timeoutMs must be more than 0 milliseconds");
    }
    const signals = [signal, closing?.signal].filter((one) => one !== undefined);
    const { clock } = this.options;
    return {
      call: { ...call, correlationId },
      signal: signals.length > 1 ? AbortSignal.any(signals) : signals[0],
      closing: this.closing.signal,
      deadlineMs: timeoutMs === undefined ? undefined : clock.monotonicMs() + timeoutMs,
      outcomeUnknown: false,
      rotation: 0,
    };
  }

  /** Makes any call of the table that is JSON both ways. */
  readonly carry: Carry = (operation, request, call) => this.call(operation, request, call);

  /** `begin` and `send` in one; the response is read as JSON unless `details` has a `read`. */
  async call<Request, Answer, Result = Answer>(
    operation: Operation<Request, Answer>,
    request: Request,
    call: CarrierCall | undefined,
    details: Partial<Sending<Result>> = {},
  ): Promise<Result> {
    return await this.send(operation, request, {
      progress: this.begin(call),
      read: (answer) => readAnswer(operation.answer, answer, request) as unknown as Result,
      ...details,
    });
  }

  /** Makes any call of the table, with retries as described in `retry.ts`. */
  async send<Request, Result>(
    operation: Operation<Request, never> | Operation<Request, unknown>,
    request: Request,
    { progress, read, persistent = operation.persistent, ...details }: Sending<Result>,
  ): Promise<Result> {
    const tryLimitMs = operation.unlimited ? undefined : this.options.httpTimeoutMs;
    const wire = wireCall(operation, request, { tryLimitMs, ...details });
    const { correlationId } = progress.call;
    if (correlationId !== undefined) wire.headers.push("x-correlation-id", correlationId);
    const attempt = () => this.#attempt(wire, progress, read);
    return persistent ? await persist(this.options, wire, progress, attempt) : await attempt();
  }

  async #attempt<Result>(
    wire: WireCall,
    progress: CallProgress,
    read: (answer: HttpAnswer) => Result,
  ): Promise<Result> {
    // Await the trace context only if there is one.
    const context = this.options.traceContext?.();
    const traced =
      context === undefined
        ? wire
        : { ...wire, headers: [...wire.headers, ...traceHeaders(await context)] };
    const answer = await firstAnswer(this.options, traced, progress, (endpoint, limitMs) =>
      this.#exchange(traced, progress, endpoint, limitMs),
    );
    const { correlationId } = progress.call;
    const details = { operation: wire.operation, endpoint: answer.endpoint, correlationId };
    if (answer.status >= 300) {
      const body = answer.body instanceof Uint8Array ? answer.body : new Uint8Array(0);
      const { outcomeUnknown } = progress;
      throw errorOfAnswer({ ...answer, body }, { ...details, outcomeUnknown });
    }
    try {
      return read(answer);
    } catch (error) {
      if (!(error instanceof LockdProtocolError)) throw error;
      // The server carried out the request; only its response is unreadable.
      const outcomeUnknown = wire.changes;
      throw new LockdProtocolError("protocol", error.message, { ...details, outcomeUnknown });
    }
  }

  async #exchange(
    wire: WireCall,
    { signal, deadlineMs, call }: CallProgress,
    endpoint: Endpoint,
    limitMs: number | undefined,
  ): Promise<HttpAnswer | ExchangeFault> {
    const { clock, onDraining } = this.options;
    const { method, headers, collectBytesMax, mayStream } = wire;
    const path = endpoint.basePath + wire.path;
    const limitCoversStream = deadlineMs !== undefined;
    const outcome = await exchange(
      await this.#connections.to(endpoint),
      { method, path, headers, body: wire.body?.open() ?? null },
      { clock, signal, limitMs, collectBytesMax, mayStream, limitCoversStream },
    );
    if ("kind" in outcome) {
      const leftMs = deadlineMs === undefined ? limitMs : deadlineMs - clock.monotonicMs();
      return await this.#connections.explained(endpoint, outcome, {
        clock,
        signal,
        limitMs: leftMs,
      });
    }
    const { status, body } = outcome;
    const cause =
      status === 400 && body instanceof Uint8Array && plainHttpRefusal(endpoint.url, body);
    if (cause) return { kind: "fault", sent: false, reason: "connection", cause };
    const draining = headerText(outcome.headers, "shutdown-imminent");
    if (/^\s*(1|true|yes|on)\s*$/i.test(draining ?? "")) onDraining?.(endpoint.url);
    call.onEndpoint?.(endpoint.url);
    return { ...outcome, endpoint: endpoint.url };
  }
}
