/**
 * The lines that say who did what: one for each administrative call, and a bounded number for the
 * calls that were refused. Only the server that runs a call logs it, so a forwarded call has one.
 */
import { LockdApiError } from "../api/errors.ts";
import { printJson } from "../api/json-text.ts";
import type { LockdCall } from "../api/lockd.ts";
import { type Field, type Json, rowsOf } from "../api/operations/fields.ts";
import type { AnyOperation } from "../api/operations/operation.ts";
import { withoutSecrets } from "../platform/text.ts";
import type { Clock, ScheduledCall } from "../ports/clock.ts";
import type { LogFields, Telemetry } from "../ports/telemetry.ts";
import { ClientGone } from "./http/exchange.ts";

const sys = "api.audit";

/** Each client has its own allowance of refusals in a window, so that it hides no other's. */
const refusalWindowMs = 60_000;
const refusalsMax = 10;

/** Further clients of a window share one allowance. */
const clientsMax = 1_000;
const otherClients = "_other";

/** A longer value is cut off. */
const valueLengthMax = 1_024;

/** The fields that are logged when a call that is not administrative is refused. */
const addressFields: ReadonlySet<string> = new Set(["namespace", "key", "queue"]);

/** Refusals of enrolment, which checks the caller by itself. All others have the status 403. */
const enrolmentRefusals: ReadonlySet<string> = new Set(["enrolment_refused", "invitation_used"]);

/** A call over HTTP or WebSocket. It gets these properties one after the other as it proceeds. */
export interface AuditedCall extends LockdCall {
  /** Undefined on a unix socket. */
  readonly remoteAddress: string | undefined;
  /** Set once this server is to run the call. */
  readonly operation: AnyOperation | undefined;
  readonly parsedRequest: unknown;
  readonly result: unknown;
}

export interface AuditDependencies {
  readonly telemetry: Telemetry;
  readonly clock: Clock;
  /** Logged for a request that names no namespace. */
  readonly defaultNamespace?: string | undefined;
}

export class AuditLog {
  readonly #deps: AuditDependencies;
  /** The refusals of each client in the current window. */
  readonly #refusals = new Map<string, number>();
  #windowEnd: ScheduledCall | undefined;

  constructor(deps: AuditDependencies) {
    this.#deps = deps;
  }

  recordSuccess(name: string, call: AuditedCall): void {
    if (isAdministrative(call)) this.#write("admin.call", name, call, { outcome: "ok" });
  }

  recordFailure(name: string, call: AuditedCall, error: unknown): void {
    const known = error instanceof LockdApiError ? error : undefined;
    const outcome = known?.code ?? (error instanceof ClientGone ? "abandoned" : "internal_error");
    const isForbidden = known?.status === 403 || enrolmentRefusals.has(outcome);
    if (!isForbidden && !isAdministrative(call)) return;
    // An unreadable request fails before its rights are checked, so anybody can send many.
    if (!isForbidden && call.parsedRequest !== undefined) {
      this.#write("admin.call", name, call, { outcome });
    } else if (this.#countRefusal(call) <= refusalsMax) {
      // Other errors may quote the request's payload.
      const detail = isForbidden ? logValue(known?.detail) : undefined;
      this.#write("call.refused", name, call, { outcome, detail });
    }
  }

  /** Ends the window, and logs how many refusals of each client have got no line. */
  flush(): void {
    this.#windowEnd?.cancel();
    this.#windowEnd = undefined;
    for (const [client, all] of this.#refusals) {
      if (all <= refusalsMax) continue;
      const fields = { client_identity: client, count: all - refusalsMax };
      this.#deps.telemetry.info(sys, "call.refused.omitted", fields);
    }
    this.#refusals.clear();
  }

  #countRefusal({ caller, remoteAddress = "local" }: AuditedCall): number {
    const own = caller?.identity ?? remoteAddress;
    const client = this.#refusals.size < clientsMax || this.#refusals.has(own) ? own : otherClients;
    const count = (this.#refusals.get(client) ?? 0) + 1;
    this.#refusals.set(client, count);
    this.#windowEnd ??= this.#deps.clock.schedule(refusalWindowMs, () => this.flush());
    return count;
  }

  #write(event: string, name: string, call: AuditedCall, ending: LogFields): void {
    const { operation, parsedRequest, result } = call;
    const head = {
      operation: name,
      client_identity: call.caller?.identity ?? "anonymous",
      remote: call.remoteAddress,
      outcome: ending.outcome,
    };
    const isWhole = isAdministrative(call);
    const target = Object.entries(loggedFields(operation?.request, parsedRequest, isName))
      .filter(([wire]) => !(wire in head) && (isWhole || addressFields.has(wire)))
      .map(([wire, value]) => [wire, logValue(value)]);
    const results = Object.entries(loggedFields(operation?.response, result, isFigure)).map(
      ([wire, value]) => [`result_${wire}`, logValue(value)],
    );
    const hasNamespace = parsedRequest !== undefined && "namespace" in (operation?.request ?? {});
    this.#deps.telemetry.info(sys, event, {
      ...head,
      namespace: hasNamespace ? (this.#deps.defaultNamespace ?? "default") : undefined,
      ...Object.fromEntries([...target, ...results]),
      ...ending,
      cid: call.correlationId,
    });
  }
}

function isAdministrative({ operation, parsedRequest }: AuditedCall): boolean {
  const mark = operation?.administrative;
  if (typeof mark !== "function") return mark === true;
  return parsedRequest !== undefined && mark(parsedRequest as never);
}

/** Names and settings. Users' content is bytes, free-form JSON, or text with limits of its own. */
function isName({ kind, of, ownLimit }: Field<unknown>): boolean {
  if (kind === "object") return of !== undefined;
  return kind !== "bytes" && kind !== "any" && ownLimit !== true;
}

/** Numbers, flags and fixed words. The texts of a response may repeat a payload. */
function isFigure({ kind, allowed }: Field<unknown>): boolean {
  return kind === "integer" || kind === "boolean" || kind === "true" || allowed !== undefined;
}

/** The fields of `object` that are for the log and not empty, by their wire names. */
function loggedFields(
  fields: object | undefined,
  object: unknown,
  isLogged: (field: Field<unknown>) => boolean,
): Json {
  const json: Json = {};
  for (const { name, wire, field } of fields === undefined ? [] : rowsOf(fields)) {
    const value = (object as Json | undefined)?.[name] ?? "";
    if (!(field.logged ?? isLogged(field))) continue;
    const clean = (one: unknown): unknown => {
      if (field.of !== undefined) return loggedFields(field.of, one, isLogged);
      return typeof one === "string" ? withoutSecrets(one.trim()) : one;
    };
    const cleaned = Array.isArray(value) ? value.map(clean) : clean(value);
    if (!['""', "[]", "{}"].includes(printJson(cleaned))) json[wire] = cleaned;
  }
  return json;
}

/** A list or an object becomes its JSON text. */
function logValue(value: unknown): LogFields[string] {
  if (value === undefined || typeof value === "number" || typeof value === "boolean") return value;
  const text = typeof value === "string" ? value : printJson(value);
  return text.length > valueLengthMax ? `${text.slice(0, valueLengthMax).toWellFormed()}…` : text;
}
