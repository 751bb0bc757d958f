/** The hook through which metrics and tracing see each request, and its tracing implementation. */
import { LockdApiError, LockdError } from "../api/errors.ts";
import type { RunningSpan, Tracing } from "../ports/tracing.ts";
import { ClientGone } from "./http/exchange.ts";

/** A request as metrics and tracing see it. */
export interface ObservedRequest {
  /** The name of its endpoint; `unknown` if there is none. */
  readonly operation: string;
  readonly method: string;
  /** Without the query. */
  readonly path: string;
  /** True for the periodic calls between servers. */
  readonly routine: boolean;
  readonly headers: Readonly<Record<string, string | readonly string[] | undefined>>;
  readonly correlationId: string;
  /** True over mutual TLS, where every request has an identity and its rights are checked. */
  readonly hasIdentity: boolean;
  /** The response status so far. */
  status(): number;
}

/** Middleware for metrics and tracing; absent if neither is enabled. */
export interface RequestObserver {
  /** Wraps the whole request, including any error response; `run` never rejects. */
  request(request: ObservedRequest, run: () => Promise<void>): Promise<void>;
  /** Wraps the route's handler and rethrows its errors. */
  operation(request: ObservedRequest, run: () => Promise<void>): Promise<void>;
}

/** The observer that creates the tracing spans of each request. */
export function tracedRequests(tracing: Tracing): RequestObserver {
  return {
    request(request, run) {
      if (request.routine) return run();
      const { operation, method, path, headers, correlationId } = request;
      const attributes = { "http.request.method": method, "url.path": path, "http.route": path };
      const start = { name: `lockd.http.${operation}`, kind: "server", attributes } as const;
      return tracing.within({ ...start, headers, correlationId }, async (span) => {
        await run();
        const status = request.status();
        span.set({ "http.response.status_code": status });
        if (status >= 500) span.fail();
      });
    },
    operation({ operation, path, correlationId, hasIdentity, routine }, run) {
      if (routine) return run();
      const attributes = {
        "lockd.enforce_identity": hasIdentity,
        "lockd.has_client_identity": hasIdentity,
        "lockd.sys": `api.http.router.${operation}`,
        "lockd.operation": operation,
        "lockd.route": path,
        "lockd.correlation_id": correlationId,
      };
      const start = { name: `lockd.tx.${operation}`, kind: "internal", attributes } as const;
      return tracing.within(start, (span) => runInSpan(span, run));
    },
  };
}

async function runInSpan(span: RunningSpan, run: () => Promise<void>): Promise<void> {
  const from = performance.now();
  span.event("lockd.tx.begin");
  let result = "ok";
  try {
    await run();
  } catch (error) {
    result = error instanceof ClientGone ? "context" : "error";
    span.set(failureAttributes(error));
    throw error;
  } finally {
    const ms = Math.round(performance.now() - from);
    span.event("lockd.tx.end", { "lockd.result": result, "lockd.duration_ms": ms });
  }
}

function failureAttributes(error: unknown): Readonly<Record<string, string | number>> {
  const code = error instanceof LockdError ? error.code : "internal_error";
  const status = error instanceof LockdApiError ? error.status : 500;
  return { "lockd.error_code": code, "lockd.error_status": status };
}
