import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { Counter, type Histogram, type Registry } from "prom-client";
import {
  type EngineCounter,
  type EngineHistogram,
  engineCounters,
  engineHistograms,
  type HistogramSeries,
  histogramBounds,
  type MeterReader,
} from "../../engine/ports/metrics.ts";
import type { Telemetry } from "../../engine/ports/telemetry.ts";
import { headersTimeoutMs } from "../limits.ts";
import { type ListenerAddress, listen } from "../listener.ts";
import type { LockdMetrics } from "./lockd-metrics.ts";
import { prometheusName } from "./metric-table.ts";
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
    addCounter(registry, meter, name);
  }
  for (const name of Object.keys(engineHistograms) as EngineHistogram[]) {
    addHistogram(registry, meter, name);
  }
}

/** `txn.state` -> `lockd_txn_state`. */
function labelName(label: string): string {
  return `lockd_${label.replaceAll(".", "_")}`;
}

function labelled(labels: readonly string[], values: readonly string[]): Record<string, string> {
  return Object.fromEntries(labels.map((label, at) => [labelName(label), values[at] ?? ""]));
}

function addCounter(registry: Registry, meter: MeterReader, name: EngineCounter): void {
  const { labels, help } = engineCounters[name];
  new Counter({
    name: prometheusName(`lockd.${name}`, { kind: "counter" }),
    help,
    labelNames: labels.map(labelName),
    registers: [registry],
    collect() {
      this.reset();
      for (const { values, total } of meter.counterSeries(name)) {
        this.inc(labelled(labels, values), total);
      }
    },
  });
}

/**
 * Exposes a histogram that the engine keeps, and fills from its start even if nobody scrapes. The
 * registry accepts any object with a name and a `get` method.
 */
function addHistogram(registry: Registry, meter: MeterReader, name: EngineHistogram): void {
  const { labels, help } = engineHistograms[name];
  const unit = name.endsWith("_ms") ? { unit: "ms" as const } : {};
  const prefix = prometheusName(`lockd.${name}`, { kind: "histogram", ...unit });
  const family = { name: prefix, help, type: "histogram", aggregator: "sum" };
  const metric = {
    ...family,
    reset() {},
    async get() {
      const values = meter
        .histogramSeries(name)
        .flatMap((series) => valuesOf(prefix, series, labelled(labels, series.values)));
      return { ...family, values };
    },
  };
  registry.registerMetric(metric as unknown as Histogram);
}

function valuesOf(prefix: string, series: HistogramSeries, labels: Record<string, string>) {
  let sum = 0;
  const buckets = series.buckets.map((count, at) => {
    sum += count;
    const le = String(histogramBounds[at] ?? "+Inf");
    return { metricName: `${prefix}_bucket`, labels: { le, ...labels }, value: sum };
  });
  return [
    ...buckets,
    { metricName: `${prefix}_sum`, labels, value: series.sum },
    { metricName: `${prefix}_count`, labels, value: series.count },
  ];
}
