import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { Registry } from "prom-client";
import {
  type EngineCounter,
  type EngineHistogram,
  engineCounters,
  engineHistograms,
  histogramBounds,
  type MeterReader,
} from "../../engine/ports/metrics.ts";
import type { Telemetry } from "../../engine/ports/telemetry.ts";
import { headersTimeoutMs } from "../limits.ts";
import { type ListenerAddress, listen } from "../listener.ts";
import type { LockdMetrics } from "./lockd-metrics.ts";
import { type MetricRow, prometheusName } from "./metric-table.ts";
import { type GaugeSources, sampleGauges } from "./sampled-gauges.ts";
import { expose, type Family } from "./series.ts";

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
 * Serves `/metrics` and, for orchestrators without certificates, `/healthz` and `/readyz` (503
 * until the server listens and while it drains). Plain and without authentication: bind it to a
 * private address.
 * @throws listen_failed
 */
export async function startMetrics(options: MetricsOptions): Promise<RunningMetrics> {
  const { metrics, telemetry, ready } = options;
  addEngineMetrics(metrics.registry, {
    counterSeries: (name) => options.lockd()?.meter.counterSeries(name) ?? [],
    histogramSeries: (name) => options.lockd()?.meter.histogramSeries(name) ?? [],
  });
  const answer = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    request.resume();
    const path = (request.url ?? "/").split("?")[0];
    if (path === "/healthz") response.writeHead(200).end();
    else if (path === "/readyz") response.writeHead(ready() ? 200 : 503).end();
    else if (path !== "/metrics") response.writeHead(404).end();
    else {
      const wantsOpen = request.headers.accept?.includes("application/openmetrics-text") === true;
      const { type, body } = await metrics.text(wantsOpen, () => sampleGauges(metrics, options));
      response.writeHead(200, { "Content-Type": type }).end(body);
    }
  };
  const server = createServer({ headersTimeout: headersTimeoutMs }, (request, response) => {
    answer(request, response).catch((error: unknown) => {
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

/** Adds every metric of the engine; each scrape reads what the meter has by then. */
function addEngineMetrics(registry: Registry, meter: MeterReader): void {
  for (const name of Object.keys(engineCounters) as EngineCounter[]) {
    const family = familyOf(name, "counter", engineCounters[name]);
    expose(registry, family, () =>
      meter
        .counterSeries(name)
        .map(({ values, total }) => ({ labels: labelled(family, values), sum: total })),
    );
  }
  for (const name of Object.keys(engineHistograms) as EngineHistogram[]) {
    const family = familyOf(name, "histogram", engineHistograms[name]);
    expose(registry, family, () =>
      meter.histogramSeries(name).map((one) => ({ ...one, labels: labelled(family, one.values) })),
    );
  }
}

/** The label `txn.state` becomes `lockd_txn_state`. */
function familyOf(
  name: string,
  kind: MetricRow["kind"],
  { labels, help }: Pick<MetricRow, "labels" | "help">,
): Family {
  return {
    name: prometheusName(`lockd.${name}`, { kind, ...(name.endsWith("_ms") && { unit: "ms" }) }),
    help,
    labelNames: labels.map((label) => `lockd_${label.replaceAll(".", "_")}`),
    bounds: kind === "histogram" ? histogramBounds : undefined,
  };
}

function labelled({ labelNames }: Family, values: readonly string[]): Record<string, string> {
  return Object.fromEntries(labelNames.map((label, at) => [label, values[at] ?? ""]));
}
