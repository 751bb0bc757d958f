/** Logs finished calls, from HTTP and WebSocket alike. */
import { AssertionError } from "node:assert";
import { LockdError } from "../api/errors.ts";
import type { Telemetry } from "../ports/telemetry.ts";
import { type AuditDependencies, type AuditedCall, AuditLog } from "./audit-log.ts";
import { ClientGone, errorResponse, StreamBroken } from "./http/exchange.ts";

interface LoggedOperation {
  readonly name: string;
  readonly routine?: boolean | undefined;
}

export class CallLog {
  readonly #telemetry: Telemetry;
  readonly #onBug: (error: AssertionError) => void;
  readonly audit: AuditLog;

  constructor(deps: AuditDependencies, onBug: (error: AssertionError) => void) {
    this.#telemetry = deps.telemetry;
    this.#onBug = onBug;
    this.audit = new AuditLog(deps);
  }

  /** `startedAt` is from `performance.now`. */
  recordSuccess(
    { name, routine }: LoggedOperation,
    call: AuditedCall,
    status: number,
    startedAt: number,
  ): void {
    this.audit.recordSuccess(name, call);
    if (routine) return;
    this.#telemetry.trace(`api.http.router.${name}`, "http.request.complete", {
      cid: call.correlationId,
      client_identity: call.caller?.identity,
      status,
      duration_ms: Math.round(performance.now() - startedAt),
    });
  }

  /** Also reports a broken invariant to the owner of the process. */
  recordFailure(
    { name, routine }: LoggedOperation,
    call: AuditedCall,
    error: unknown,
    isGone: boolean,
  ): void {
    this.audit.recordFailure(name, call, error);
    const telemetry = this.#telemetry;
    const sys = `api.http.router.${name}`;
    const who = { cid: call.correlationId, client_identity: call.caller?.identity };
    if (isGone || error instanceof ClientGone) telemetry.debug(sys, "http.request.abandoned", who);
    else if (error instanceof StreamBroken) {
      telemetry.error(sys, "http.stream.failure", { ...who, error: String(error.cause) });
      if (error.cause instanceof AssertionError) this.#onBug(error.cause);
    } else if (error instanceof LockdError) {
      const { status, body } = errorResponse(error);
      telemetry[routine ? "trace" : "debug"](sys, "http.request.failure", {
        ...who,
        status,
        code: error.code,
        detail: error.message,
        leader_endpoint: body.leader_endpoint,
        version: body.current_version,
        etag: body.current_etag,
        retry_after: body.retry_after_seconds,
      });
    } else {
      const stack = error instanceof Error ? error.stack : String(error);
      telemetry.error(sys, "http.request.panic", { ...who, error: stack });
      if (error instanceof AssertionError) this.#onBug(error);
    }
  }
}
