import { callerCorrelationId } from "../../../api/correlation-id.ts";
import { LockdConfigError, LockdProtocolError } from "../../../api/errors.ts";
import type { HaStatus } from "../../../api/observation.ts";
import { haStatus } from "../../../api/operations/observation.ts";
import type { Carry, Operation } from "../../../api/operations/operation.ts";
import { renewalPath } from "../../../api/owner-path.ts";
import { closedError, type TransportCall } from "../../../api/transport-call.ts";
import { webSocketHeader, webSocketProtocol } from "../../../api/websocket/protocol.ts";
import { pause } from "../../../platform/pause.ts";
import { traceHeaders } from "../../../platform/trace-context.ts";
import type { FrameOutcome } from "../websocket/frame-exchange.ts";
import type { WebSocketLink } from "../websocket/websocket-link.ts";
import { limitsLeft } from "./call-limits.ts";
import { Connections } from "./connections.ts";
import { EndpointWatch } from "./endpoint-watch.ts";
import type { Endpoint } from "./endpoints.ts";
import {
  type Answer,
  type ExchangeFault,
  type ExchangeLimits,
  exchange,
  type HttpAnswer,
} from "./exchange.ts";
import { firstAnswer, type Outcome, tryLimitMs, unavailable } from "./failover.ts";
import {
  type HttpLockdOptions,
  type ResolvedHttpOptions,
  resolveHttpOptions,
} from "./http-options.ts";
import { insist } from "./insist.ts";
import { LongPolls } from "./long-polls.ts";
import { notTheOwner } from "./not-the-owner.ts";
import { type CallDetails, OutgoingCall } from "./outgoing-call.ts";
import { isGatewayFailure, unreadable } from "./proxy-response.ts";
import { headerText, readAnswer, readFrame } from "./read-response.ts";
import { errorOfAnswer } from "./response-error.ts";
import { awaitLeader, type CallProgress, persist } from "./retry.ts";
import { plainHttpRefusal } from "./tls-refusal.ts";

/** How to send one operation and how to read its response. */
export interface Sending<Result> extends CallDetails {
  readonly progress: CallProgress;
  readonly read: (answer: HttpAnswer) => Result;
  /** Gets the result of a frame, or its `FrameStream`; without it, that is the result. */
  readonly framed?: (result: never) => Result;
  /** It is a long poll, whose caller decides when it is sent again. */
  readonly waits?: boolean;
}

const readiness: Operation<object, object> = {
  name: "probe",
  path: "/readyz?serving=1",
  method: "GET",
  access: () => [],
  changes: false,
  request: {},
  answer: {},
};

export const haProbe: Operation<object, HaStatus> = {
  ...readiness,
  path: "/readyz?verbose=1",
  answer: haStatus,
};

export const renewalProbe: Operation<object, HaStatus> = { ...haProbe, path: renewalPath };

export class HttpTransport {
  readonly options: ResolvedHttpOptions;
  readonly longPolls: LongPolls;
  readonly #connections: Connections;
  readonly #watch: EndpointWatch;
  /** Undefined where a call needs more than a try at a known server from its start. */
  readonly #onlyEndpoint: Endpoint | undefined;
  /** Aborts when the client closes; ends calls that may wait for long. */
  readonly closing = new AbortController();
  #closed: Promise<void> | undefined;

  /** Makes no request. @throws LockdConfigError */
  constructor(options: HttpLockdOptions) {
    this.options = resolveHttpOptions(options);
    this.longPolls = new LongPolls(this.options);
    this.#connections = new Connections(this.options);
    const { endpoints, owner, insistence } = this.options;
    const isPlain = endpoints.length === 1 && owner === undefined && insistence === undefined;
    this.#onlyEndpoint = isPlain ? endpoints[0] : undefined;
    this.#watch = new EndpointWatch({
      clock: this.options.clock,
      probe: (endpoint, limitMs) => this.#serves(endpoint, limitMs),
      isReplaced: (silent) => this.options.owner?.isReplaced() ?? this.#otherServes(silent),
    });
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
  begin(call: TransportCall = {}, closing?: AbortController): CallProgress {
    if (this.#closed !== undefined) throw closedError();
    const correlationId = callerCorrelationId(call.correlationId);
    const { signal, timeoutMs } = call;
    if (timeoutMs !== undefined && !(timeoutMs > 0)) {
      throw new LockdConfigError("invalid_option", "timeoutMs must be more than 0 milliseconds");
    }
    const { clock } = this.options;
    return {
      call: correlationId === call.correlationId ? call : { ...call, correlationId },
      signal:
        signal && closing ? AbortSignal.any([signal, closing.signal]) : (signal ?? closing?.signal),
      closing: this.closing.signal,
      deadlineMs: timeoutMs === undefined ? undefined : clock.monotonicMs() + timeoutMs,
      outcomeUnknown: false,
      lostAnswers: 0,
      rotation: 0,
      takeoverEndsMs: undefined,
    };
  }

  /** Resolves if a lockd that takes calls answers in time. @throws as any call */
  ready(call: TransportCall): Promise<void> {
    const read = ({ body }: HttpAnswer): void => {
      if (body instanceof Uint8Array && body.byteLength === 0) return;
      throw new LockdProtocolError("protocol", "something other than lockd answers there");
    };
    return this.call(readiness, {}, call, { read });
  }

  /** Makes any call of the table that is JSON both ways. */
  readonly carry: Carry = (operation, request, call) => this.call(operation, request, call);

  /** `begin` and `send` in one; the response is read as JSON unless `details` has a `read`. */
  async call<Request, Answer, Result = Answer>(
    operation: Operation<Request, Answer>,
    request: Request,
    call: TransportCall | undefined,
    details: Partial<Sending<Result>> = {},
  ): Promise<Result> {
    return await this.send(operation, request, {
      progress: this.begin(call),
      read: (answer) => readAnswer(operation.answer, answer, request) as unknown as Result,
      ...details,
    });
  }

  /** Makes any call of the table, with retries as described in `retry.ts`. */
  send<Request, Result>(
    operation: Operation<Request, never> | Operation<Request, unknown>,
    request: Request,
    sending: Sending<Result>,
  ): Promise<Result> {
    const limitMs = operation.unlimited ? undefined : this.options.httpTimeoutMs;
    const outgoing = new OutgoingCall(operation, request, sending, limitMs);
    const context = this.options.traceContext?.();
    if (context === undefined) return this.#sent(outgoing, sending);
    return Promise.resolve(context).then((found) => {
      outgoing.trace = traceHeaders(found);
      return this.#sent(outgoing, sending);
    });
  }

  /**
   * With one server and an open wire there is nothing to choose or wait for, so the frame leaves at
   * once. Only if that brings no result are the retries set up, and told of this first try.
   */
  #sent<Result>(outgoing: OutgoingCall, sending: Sending<Result>): Promise<Result> {
    const { clock } = this.options;
    const { progress } = sending;
    const { signal, deadlineMs, call } = progress;
    const endpoint = this.#onlyEndpoint;
    const wire = endpoint && this.#connections.wireTo(endpoint)?.ready;
    const limitMs = wire && tryLimitMs(clock, outgoing, progress, 1);
    const frame = wire && (limitMs ?? 1) > 0 && outgoing.asFrame(call.correlationId);
    if (!frame) return this.#retried(outgoing, sending);
    const startedAt = clock.monotonicMs();
    const limits = { clock, signal, limitMs, limitCoversStream: deadlineMs !== undefined };
    return wire.call(frame, limits).then((outcome) => {
      if (outcome !== undefined && "status" in outcome && outcome.status === 200) {
        return resultOf(outgoing, sending, this.#answerOf(endpoint, outcome, call));
      }
      outgoing.firstTry = { startedAt, limitMs, outcome };
      return this.#retried(outgoing, sending);
    });
  }

  #retried<Result>(outgoing: OutgoingCall, sending: Sending<Result>): Promise<Result> {
    const { progress, waits = false } = sending;
    const attempt = () => this.#attempt(outgoing, sending);
    const persists = !waits && (outgoing.persistent || outgoing.changes);
    // An acquire that waits has a loop of its own.
    const insists = this.options.insistence && !(waits && outgoing.operation === "acquire");
    const sent = () => {
      if (insists) return insist(this.options, outgoing, { progress, waits }, attempt);
      return persists ? persist(this.options, outgoing, progress, attempt) : attempt();
    };
    return outgoing.onlyStages ? awaitLeader(this.options, outgoing, progress, sent) : sent();
  }

  async #attempt<Result>(outgoing: OutgoingCall, sending: Sending<Result>): Promise<Result> {
    const { progress } = sending;
    const answer = await firstAnswer(
      {
        options: this.options,
        watch: this.#watch,
        send: (endpoint, limitMs) => this.#tried(outgoing, progress, endpoint, limitMs),
        probe: (endpoint, limitMs) => this.#probe(endpoint, limitMs, progress.signal),
      },
      outgoing,
      progress,
    );
    return resultOf(outgoing, sending, answer);
  }

  async #otherServes(silent: Endpoint): Promise<boolean> {
    const others = this.options.endpoints.filter((endpoint) => endpoint !== silent);
    return (await Promise.all(others.map((endpoint) => this.#serves(endpoint)))).includes(true);
  }

  /** A probe that no call waits for; closing ends it. */
  async #serves(endpoint: Endpoint, limitMs = this.options.httpTimeoutMs): Promise<boolean> {
    if (this.closing.signal.aborted) return false;
    const probed = await this.#probe(endpoint, limitMs, this.closing.signal).catch(() => undefined);
    return probed !== undefined && !("kind" in probed) && probed.status === 200;
  }

  #probe(endpoint: Endpoint, limitMs: number, signal: AbortSignal | undefined): Promise<Outcome> {
    const progress = { signal, deadlineMs: undefined, call: {} };
    return this.#tried(new OutgoingCall(readiness, {}, {}), progress, endpoint, limitMs);
  }

  /** One request, and what it shows about the endpoint. */
  async #tried(
    outgoing: OutgoingCall,
    progress: Pick<CallProgress, "signal" | "deadlineMs" | "call">,
    endpoint: Endpoint,
    limitMs: number | undefined,
  ): Promise<Outcome> {
    const { clock, owner, endpoints } = this.options;
    const { signal, deadlineMs, call } = progress;
    const { collectBytesMax, mayStream } = outgoing;
    const mayBeReplaced = endpoints.length > 1 || owner !== undefined;
    const watch =
      mayBeReplaced && outgoing.operation !== readiness.name
        ? (cut: (cause: Error) => void) => this.#watch.during(endpoint, cut)
        : undefined;
    const limitCoversStream = deadlineMs !== undefined;
    const limits = { clock, signal, limitMs, collectBytesMax, mayStream, limitCoversStream, watch };
    const came = await this.#either(outgoing, endpoint, limits, call.correlationId);
    let outcome: Outcome;
    if ("kind" in came) {
      const leftMs = deadlineMs === undefined ? limitMs : deadlineMs - clock.monotonicMs();
      outcome = await this.#connections.explained(endpoint, came, { ...limits, limitMs: leftMs });
    } else outcome = plainHttpFault(endpoint, came) ?? this.#answerOf(endpoint, came, call);
    outcome = (owner && notTheOwner(outcome, owner)) ?? outcome;
    if ("kind" in outcome) this.#watch.heard(endpoint, "failed");
    else {
      const error = unavailable(outcome);
      if (isGatewayFailure(error)) this.#watch.heard(endpoint, "failed");
      else this.#watch.heard(endpoint, error?.code === "node_passive" ? "passive" : "serving");
    }
    return outcome;
  }

  /** Also tells those who want to know which endpoint answered, and whether it drains. */
  #answerOf({ url }: Endpoint, answer: Answer, call: TransportCall): HttpAnswer {
    const { status, headers, body, frame } = answer;
    const draining = headerText(headers, "shutdown-imminent");
    if (draining && /^\s*(1|true|yes|on)\s*$/i.test(draining)) this.options.onDraining?.(url);
    call.onEndpoint?.(url);
    return { endpoint: url, status, headers, body, frame };
  }

  /** Over the wire where that is open and takes the call, otherwise over HTTP. */
  async #either(
    outgoing: OutgoingCall,
    endpoint: Endpoint,
    limits: ExchangeLimits,
    correlationId: string | undefined,
  ): Promise<Answer | ExchangeFault> {
    const link = this.#connections.wireTo(endpoint);
    let left = limits;
    if (link !== undefined && outgoing.form !== undefined) {
      const { firstTry } = outgoing;
      outgoing.firstTry = undefined;
      const startedAt = firstTry?.startedAt ?? limits.clock.monotonicMs();
      const { outcome } = firstTry ?? {
        outcome: await overWire(link, outgoing, limits, correlationId),
      };
      if (outcome !== undefined) return outcome;
      // A consumer may have waited long for the message that is too long for a frame.
      outgoing.shortenWait(limits.clock.monotonicMs() - startedAt);
      left = limitsLeft(limits, startedAt);
    }
    const dispatcher = await this.#connections.to(endpoint);
    const request = outgoing.asHttp(this.#connections.prefixAt(endpoint), correlationId);
    if (link?.isAnnounced === false) request.headers.push(webSocketHeader, webSocketProtocol);
    const outcome = await exchange(dispatcher, request, left);
    if ("headers" in outcome && webSocketHeader in outcome.headers && link) link.isAnnounced = true;
    return outcome;
  }
}

/** Opens the wire first where that is worth it. */
async function overWire(
  link: WebSocketLink,
  outgoing: OutgoingCall,
  limits: ExchangeLimits,
  correlationId: string | undefined,
): Promise<FrameOutcome> {
  let left = limits;
  if (link.ready === undefined) {
    const startedAt = limits.clock.monotonicMs();
    const cause = await link.open(outgoing.form?.streams === true, limits);
    if (cause !== undefined) return { kind: "fault", sent: false, reason: "connection", cause };
    left = limitsLeft(limits, startedAt);
  }
  const frame = link.ready && outgoing.asFrame(correlationId);
  return frame && (await link.ready?.call(frame, left));
}

function plainHttpFault({ url }: Endpoint, { status, body }: Answer): ExchangeFault | undefined {
  const cause = status === 400 && body instanceof Uint8Array && plainHttpRefusal(url, body);
  return cause ? { kind: "fault", sent: false, reason: "connection", cause } : undefined;
}

/** @throws the error that the answer stands for, LockdProtocolError */
function resultOf<Result>(
  outgoing: OutgoingCall,
  { progress, read, framed }: Sending<Result>,
  answer: HttpAnswer,
): Result {
  const { correlationId } = progress.call;
  const details = { operation: outgoing.operation, endpoint: answer.endpoint, correlationId };
  if (answer.status >= 300) {
    const body = answer.body instanceof Uint8Array ? answer.body : new Uint8Array(0);
    const { outcomeUnknown } = progress;
    throw errorOfAnswer({ ...answer, body }, { ...details, outcomeUnknown });
  }
  try {
    if (answer.frame === undefined || outgoing.form === undefined) return read(checked(answer));
    const result = readFrame(outgoing.form, answer.frame);
    return framed === undefined ? (result as Result) : framed(result as never);
  } catch (error) {
    if (!(error instanceof LockdProtocolError)) throw error;
    if (!(answer.body instanceof Uint8Array)) void answer.body.close();
    // The server may have carried out the request; only its response is unreadable.
    const outcomeUnknown = outgoing.changes;
    throw new LockdProtocolError("protocol", error.message, { ...details, outcomeUnknown });
  }
}

/** @throws LockdProtocolError for a login page and the like */
function checked(answer: HttpAnswer): HttpAnswer {
  const reason = unreadable(answer, answer.body);
  if (reason === undefined) return answer;
  throw new LockdProtocolError("protocol", reason);
}
