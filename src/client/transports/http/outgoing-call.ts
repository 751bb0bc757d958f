/** Encodes a call as an HTTP request or a WebSocket packet, as the operation table describes it. */
import { exactHeader, splitExact } from "../../../api/exact-seconds.ts";
import { headerValue } from "../../../api/header-value.ts";
import { printJson, toJsonBytes } from "../../../api/json-text.ts";
import type { KeyAddress } from "../../../api/lockd.ts";
import {
  type FieldRow,
  type Json,
  jsonValueOf,
  rowsOf,
  writeFields,
} from "../../../api/operations/fields.ts";
import type { Operation } from "../../../api/operations/operation.ts";
import type { TransportCall } from "../../../api/transport-call.ts";
import { isWellTyped, type PacketForm, packetFormOf } from "../../../api/websocket/packet-forms.ts";
import {
  packetBodyBytesMax,
  packetLengthMax,
  windowDefault,
} from "../../../api/websocket/protocol.ts";
import { withoutRestartWait } from "../../calls/holder-calls.ts";
import { cautiousSecondsMax } from "../../retry/long-polls.ts";
import { isRepeatable } from "../../retry/may-resend.ts";
import type { BodyWrapper, OutgoingBody } from "../outgoing-body.ts";
import type { OutgoingPacket } from "../websocket/websocket-call.ts";
import type { HttpLimits, OutgoingRequest } from "./http-transport.ts";

/** Additions to, and overrides of, the operation table for one call. */
export interface CallDetails extends Partial<Pick<HttpLimits, "collectBytesMax" | "mayStream">> {
  readonly scope?: { readonly call: TransportCall };
  /** Added to the headers of the request. */
  readonly headers?: string[];
  /** Over HTTP these bytes replace the request's JSON; in a packet they accompany it. */
  readonly body?: OutgoingBody | undefined;
  /** Called only if `body` goes by HTTP. */
  readonly wrapper?: () => BodyWrapper;
  readonly onlyByHttp?: boolean;
  readonly repeatable?: boolean;
  /** Retry after all endpoints have failed; default: as in the operation table. */
  readonly persistent?: boolean;
  readonly attemptLimitMs?: number | undefined;
  /** How many items of a WebSocket stream the server may send ahead of their reader. */
  readonly window?: number | undefined;
  readonly unwanted?: OutgoingPacket["unwanted"];
  /** For an acquire that the server recognises if it is sent again: the key that it waits for. */
  readonly awaitedKey?: KeyAddress | undefined;
  /** For a stream that may be idle: whether it may be cut now, since it is then opened again. */
  readonly mayReopen?: () => boolean;
  /** For a long poll: the request for one poll that waits this long. */
  readonly withWait?: (seconds: number | undefined) => object;
}

/** States up to this size are read whole; longer ones are streamed. */
export const collectedStateBytesMax = 64 * 1024;

/** Default limit of a JSON response; ordinary ones are far below it. */
export const jsonResponseBytesMax = 1024 * 1024;

const jsonType = "application/json";

const loopOperations: ReadonlySet<string> = new Set([
  "queue.subscribe",
  "queue.subscribeWithState",
  "queue.ackMany",
  "queue.watch",
  "x.events",
]);

/** An operation of the table with its types erased. */
type Entry = Operation<Json, unknown>;

/**
 * A call, independent of the endpoint that takes it. It is encoded for each attempt, once the
 * transport is known. Its fields are not validated.
 */
export class OutgoingCall {
  /** The verb, for messages. */
  readonly operation: string;
  /** Undefined if the request is all there is to send. */
  readonly body: OutgoingBody | undefined;
  /** True when the same request may simply be sent again after an unknown outcome. */
  readonly repeatable: boolean;
  readonly persistent: boolean;
  /** True if the call can change something, so that a lost response leaves the outcome unknown. */
  readonly changes: boolean;
  /** How long the server may be silent in one attempt; undefined for no limit. */
  readonly attemptLimitMs: number | undefined;
  readonly collectBytesMax: number;
  readonly mayStream: HttpLimits["mayStream"];
  /** Undefined if only HTTP carries this kind of call. */
  readonly form: PacketForm | undefined;
  /** The headers of the call's trace, as a flat list of names and values. */
  trace: readonly string[] = [];
  /** True if `limitPoll` has shortened the wait of the current poll. */
  isPollLimited = false;
  /** While true, the request is sent without its wait. Its time limits stay those of a wait. */
  isTrial = false;
  readonly #entry: Entry;
  #request: Json;
  readonly #details: CallDetails;

  constructor(operation: object, request: unknown, details: CallDetails, limitMs?: number) {
    const entry = operation as Entry;
    this.#entry = entry;
    this.#request = request as Json;
    this.#details = details;
    this.operation = entry.verb ?? entry.name;
    this.body = details.body;
    this.repeatable = details.repeatable ?? isRepeatable(entry, this.#request, details.body);
    this.persistent = details.persistent ?? entry.persistent ?? false;
    this.changes = entry.changes;
    this.attemptLimitMs = "attemptLimitMs" in details ? details.attemptLimitMs : limitMs;
    this.collectBytesMax =
      details.collectBytesMax ?? entry.responseBytesMax ?? jsonResponseBytesMax;
    this.mayStream = details.mayStream ?? false;
    this.form = details.onlyByHttp === true ? undefined : packetFormOf(entry);
  }

  get isServedByStandby(): boolean {
    return this.#entry.standby === true;
  }

  /** True if the call stages a change and does not commit it; a commit may fail after staging. */
  get onlyStages(): boolean {
    return this.#entry.stages === true && this.#request.release === undefined;
  }

  /** What the server is now asked to wait for, if anything. */
  get waitsFor(): "lease" | "messages" | undefined {
    if (this.#details.withWait === undefined) return undefined;
    const { blockSeconds, waitSeconds = 0 } = this.#request;
    if (blockSeconds !== undefined) return blockSeconds === -1 ? undefined : "lease";
    return Number(waitSeconds) >= 0 ? "messages" : undefined;
  }

  /**
   * A holder's call does not queue behind those of others. The source of a streamed body may be
   * slow, or make calls itself, so no call with its body at hand queues behind it.
   */
  get lane(): string {
    const { name } = this.#entry;
    const lane = (this.#request.leaseId ?? this.#request.txnId) ? holderLane(name) : name;
    return this.body === undefined || this.body.whole !== undefined ? lane : `${lane}, streamed`;
  }

  /** True for a wait for a lease, for messages, or for the outcome of a job. */
  get asksToWait(): boolean {
    if (this.#details.withWait !== undefined) return this.waitsFor !== undefined;
    return Number(this.#request.waitSeconds) > 0;
  }

  get isImmediate(): boolean {
    return this.#details.scope?.call.isImmediate === true;
  }

  /**
   * Who makes the call. Those of a `loop` of the library fail in every outage, and are repeated. A
   * program may wait for messages in a loop of its own too, or in the midst of other work.
   */
  get madeBy(): "loop" | "program" | "waiting program" {
    const { name } = this.#entry;
    const { leaseLeftMs } = this.#details.scope?.call ?? {};
    if (leaseLeftMs === withoutRestartWait.leaseLeftMs || loopOperations.has(name)) return "loop";
    if (!name.startsWith("queue.") || !this.asksToWait) return "program";
    if (this.#request.txnId) return leaseLeftMs?.() ? "program" : "loop";
    return this.waitsFor === "messages" ? "waiting program" : "loop";
  }

  /** False for a subscription, which would end without its wait, and for the wait for a job. */
  get hasTrial(): boolean {
    return this.#details.withWait !== undefined && this.#details.window === undefined;
  }

  /** The key or queue that the call waits for. */
  get target(): string {
    const { namespace, key, queue } = this.#request;
    return `${String(namespace)}/${String(key ?? queue)}`;
  }

  get #sent(): Json {
    if (!this.isTrial) return this.#request;
    return (this.#details.withWait?.(-1) ?? { ...this.#request, waitSeconds: 0 }) as Json;
  }

  /** The wait for messages, in seconds. */
  get pollSeconds(): number {
    return Number(this.#request.waitSeconds) || Infinity;
  }

  /**
   * True for a wait that `limitPoll` cannot bound: a subscription, and a wait for a key that would
   * lose its place if it were sent again. Only a WebSocket shows that its client is frozen.
   */
  get needsPings(): boolean {
    if (this.waitsFor === "lease") return this.awaitedKey === undefined;
    return this.waitsFor === "messages" && this.form?.streams === true;
  }

  get isLong(): boolean {
    return this.#entry.timeout === "long";
  }

  get awaitedKey(): CallDetails["awaitedKey"] {
    return this.#details.awaitedKey;
  }

  get mayReopen(): CallDetails["mayReopen"] {
    return this.#details.mayReopen;
  }

  /**
   * HTTP has no pings. Only the end of a poll shows the client that its connection works, and only
   * the next poll shows the server that its client is not frozen.
   */
  limitPoll(): void {
    const mayRepeat = this.waitsFor === "messages" || this.awaitedKey !== undefined;
    const seconds = Number(this.#request.blockSeconds) || this.pollSeconds;
    if (!mayRepeat || seconds <= cautiousSecondsMax) return;
    this.setWait(cautiousSecondsMax);
    this.isPollLimited = true;
  }

  /** Sets the wait for the next poll of a long poll. */
  setWait(seconds: number | undefined): void {
    this.isPollLimited = false;
    this.#request = (this.#details.withWait?.(seconds) ?? this.#request) as Json;
  }

  /** Subtracts the time already waited from a limited wait for messages. */
  shortenWait(waitedMs: number): void {
    const { waitSeconds } = this.#request;
    if (typeof waitSeconds !== "number" || waitSeconds <= 0) return;
    const left = Math.max(Math.min(1, waitSeconds), waitSeconds - Math.floor(waitedMs / 1_000));
    this.#request = { ...this.#request, waitSeconds: left };
  }

  /** Begins to read the body. `prefix` precedes the path. @throws LockdConfigError */
  asHttp(prefix: string, correlationId: string | undefined): OutgoingRequest {
    const { method = "POST", path, requestType = jsonType } = this.#entry;
    const wrapper = this.#details.wrapper?.();
    const contentType = wrapper?.contentType ?? requestType;
    const { whole, exact } = splitExact(this.#entry.request, this.#sent);
    const { headers, query, json } = spread(this.#entry, whole);
    if (exact !== undefined) headers.push(exactHeader, exact);
    const body = this.body?.open(wrapper) ?? (json && Buffer.from(printJson(json))) ?? null;
    if (body !== null) {
      if (contentType === jsonType) headers.unshift("content-type", jsonType);
      else headers.push("content-type", contentType);
      const size = this.body === undefined ? (body as Uint8Array).length : this.body.size;
      const added = wrapper === undefined ? 0 : wrapper.head.length + wrapper.tail.length;
      if (size !== undefined) headers.push("content-length", String(size + added));
    }
    headers.push(...(this.#details.headers ?? []));
    if (correlationId !== undefined) headers.push("x-correlation-id", correlationId);
    headers.push(...this.trace);
    return { method, path: prefix + path + query, headers, body };
  }

  /** Undefined if the call does not fit into a packet. @throws LockdConfigError */
  asPacket(correlationId: string | undefined): OutgoingPacket | undefined {
    const { form, body, trace } = this;
    const bytes = body?.whole;
    const { whole, exact } = splitExact(this.#entry.request, this.#sent);
    if (form === undefined || !isWellTyped(form, whole)) return undefined;
    if (body !== undefined && (bytes === undefined || bytes.length > packetBodyBytesMax))
      return undefined;
    const args = writeFields(form.request, whole);
    args.body = bytes && toJsonBytes(bytes);
    const optional = takeFields(args, form.inContext);
    const window = form.streams ? (this.#details.window ?? windowDefault) : undefined;
    let text = `"${form.name}",${printJson(args)}`;
    if ((correlationId ?? window ?? exact ?? optional) !== undefined || trace.length > 0) {
      const context: Record<string, unknown> = { correlation_id: correlationId, window };
      context.exact_seconds = exact;
      context.optional = optional;
      for (let at = 0; at < trace.length; at += 2) context[trace[at] ?? ""] = trace[at + 1];
      text += `,${JSON.stringify(context)}`;
    }
    if (text.length > packetLengthMax) return undefined;
    const { changes, neverShed: isUrgent = false } = this.#entry;
    return { text, changes, isUrgent, window, unwanted: this.#details.unwanted };
  }
}

/** Moves these fields out of `args`; undefined if it has none of them. */
function takeFields(args: Json, names: readonly string[]): Json | undefined {
  let taken: Json | undefined;
  for (const name of names) {
    if (args[name] === undefined) continue;
    taken ??= {};
    taken[name] = args[name];
    args[name] = undefined;
  }
  return taken;
}

/** The lane of an operation's calls under a lease or in a transaction. */
export function holderLane(operation: string): string {
  return `${operation} of a holder`;
}

/** Distributes the fields of a request over headers, query string and JSON body. */
function spread<Request>(
  { method, request: fields }: Pick<Operation<Request, never>, "method" | "request">,
  request: Request,
) {
  const headers: string[] = [];
  let query = "";
  let json: Record<string, unknown> | undefined;
  for (const row of rowsOf(fields)) {
    const { name, wire, header, field } = row;
    const value = (request as Record<string, unknown>)[name];
    if (header !== undefined) {
      addHeader(headers, header, flagOrValue(row, value));
      continue;
    }
    const encoded = jsonValueOf(field, value);
    if (method !== undefined || field.inQuery) {
      query += parameter(query, wire, encoded ?? field.fallback);
      continue;
    }
    json ??= {};
    // A flag that is given as text can be sent only in a header, not in the JSON.
    const inHeader = typeof encoded === "string" || field.headerOnly === true;
    if (field.orHeader !== undefined && inHeader) addHeader(headers, field.orHeader, encoded);
    json[wire] = field.kind === "boolean" && inHeader ? undefined : encoded;
  }
  return { headers, query, json };
}

/** A flag with `allowed` is sent as its first word if true, and omitted otherwise. */
function flagOrValue({ field: { kind, allowed } }: FieldRow, value: unknown): unknown {
  if (kind !== "boolean" || allowed === undefined) return value;
  return value === true ? allowed[0] : undefined;
}

/** Adds a header unless its value is absent or blank; servers treat both alike. */
function addHeader(headers: string[], name: string, value: unknown): void {
  if (value === undefined) return;
  const text = headerValue(name, value);
  if (text !== "") headers.push(name.toLowerCase(), text);
}

/** Characters that need no escaping in a query; nearly every key consists of these. */
const plainText = /^[A-Za-z0-9._/-]*$/;

/** `?name=value` or `&name=value`; empty if the value is absent or false. */
function parameter(before: string, name: string, value: unknown): string {
  if (value === undefined || value === false) return "";
  const text = value === true ? "1" : String(value);
  const escaped = plainText.test(text)
    ? text
    : new URLSearchParams([["", text]]).toString().slice(1);
  return `${before === "" ? "?" : "&"}${name}=${escaped}`;
}
