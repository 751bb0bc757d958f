import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { healthOf } from "../../../api/server-health.ts";
import type { Telemetry } from "../../../ports/telemetry.ts";
import { foreignHost } from "../../../server/http/origin-check.ts";
import { Query } from "../../../server/http/query-string.ts";
import { headersTimeoutMs } from "../../../server/limits.ts";
import { type ListenerAddress, listen } from "../../../server/listener.ts";
import type { LockdMetrics } from "./lockd-metrics.ts";
import { type GaugeSources, sampleGauges } from "./sampled-gauges.ts";

export interface MetricsOptions extends GaugeSources {
  readonly metrics: LockdMetrics;
  readonly listener: ListenerAddress;
  readonly telemetry: Telemetry;
  /** Whether requests are taken: not before the server listens, and not while it drains. */
  readonly ready: () => boolean;
}

export interface RunningMetrics {
  readonly endpoint: string;
  /** Idempotent. */
  stop(): Promise<void>;
}

/**
 * Serves `/metrics` and, for orchestrators and load balancers without certificates, `/healthz` and
 * `/readyz`. Plain and without authentication: bind it to a private address.
 * @throws listen_failed
 */
export async function startMetrics(options: MetricsOptions): Promise<RunningMetrics> {
  const { metrics, telemetry } = options;
  const respond = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    request.resume();
    const [path, search = ""] = (request.url ?? "/").split("?");
    const foreign = foreignHost(request, options.listener);
    if (foreign !== undefined) response.writeHead(403).end(`${foreign}\n`);
    else if (path === "/healthz" || path === "/readyz") sendHealth(options, path, search, response);
    else if (path !== "/metrics") response.writeHead(404).end();
    else {
      const wantsOpen = request.headers.accept?.includes("application/openmetrics-text") === true;
      const { type, body } = await metrics.text(wantsOpen, (pacer) =>
        sampleGauges(metrics, options, pacer),
      );
      response.writeHead(200, { "Content-Type": type }).end(body);
    }
  };
  const server = createServer({ headersTimeout: headersTimeoutMs }, (request, response) => {
    respond(request, response).catch((error: unknown) => {
      telemetry.warn("observability.telemetry.exporter", "metrics.scrape.failed", {
        error: String(error),
      });
      if (!response.headersSent) response.writeHead(500);
      response.end();
    });
  });
  const endpoint = await listen(server, options.listener);
  telemetry.info("observability.telemetry.exporter", "metrics.listening", { address: endpoint });
  return {
    endpoint,
    stop: () =>
      new Promise((resolve) => {
        server.close(() => resolve());
        server.closeAllConnections();
      }),
  };
}

/** Unlike on the main port, `serving` starts no poll and `renew` is ignored: both can write. */
function sendHealth(
  { ha, ready }: MetricsOptions,
  path: string,
  search: string,
  response: ServerResponse,
): void {
  const health = healthOf({ ha: ha?.(), draining: !ready() });
  const usual = path === "/healthz" ? health.isAlive : health.isReady;
  const passes = new Query(search).flag("serving") ? health.isServing : usual;
  response.writeHead(passes ? 200 : 503).end();
}
