import { LockdApiError, LockdError } from "../../../api/errors.ts";
import type { RunningSpan, Tracing } from "../../../ports/tracing.ts";
import { ClientGone } from "../../../server/http/exchange.ts";
import type { RequestObserver } from "../../../server/request-observer.ts";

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
