/**
 * A server's metrics, in their own registry. Loaded only if a metrics listener is configured.
 * Gauges of current state are sampled at each scrape.
 */
import { collectDefaultMetrics, Gauge, Registry } from "prom-client";
import {
  histogramBounds,
  type IndexMeasures,
  type MeasureLabels,
} from "../../engine/ports/metrics.ts";
import { type MetricName, type MetricRow, metricTable, prometheusName } from "./metric-table.ts";
import { expose, SeriesTree } from "./series.ts";

type NamesOf<Kind extends MetricRow["kind"]> = {
  [Name in MetricName]: (typeof metricTable)[Name]["kind"] extends Kind ? Name : never;
}[MetricName];

export interface MetricsSettings {
  readonly version: string;
  /** Also heap, garbage collection and event loop of the runtime. */
  readonly profiling: boolean;
  readonly defaultNamespace: string;
}

export class LockdMetrics implements IndexMeasures {
  readonly registry = new Registry();
  readonly defaultNamespace: string;
  readonly #metrics: ReadonlyMap<string, SeriesTree | Gauge>;
  readonly #namespaces = new LabelValues();
  readonly #queues = new LabelValues();
  #scrapes: Promise<unknown> = Promise.resolve();

  constructor(settings: MetricsSettings) {
    this.defaultNamespace = settings.defaultNamespace;
    const { registry } = this;
    const rows = Object.entries<MetricRow>(metricTable);
    this.#metrics = new Map(rows.map(([name, row]) => [name, declared(name, row, registry)]));
    new Gauge({
      name: "target_info",
      help: "what this is",
      labelNames: ["service_name", "service_version"],
      registers: [registry],
    }).set({ service_name: "lockd", service_version: settings.version }, 1);
    if (settings.profiling) collectDefaultMetrics({ register: registry });
  }

  count(name: NamesOf<"counter">, by: number, labels: MeasureLabels): void {
    (this.#metrics.get(name) as SeriesTree).add(this.#bounded(labels), by);
  }

  observe(name: NamesOf<"histogram">, value: number, labels: MeasureLabels): void {
    (this.#metrics.get(name) as SeriesTree).add(this.#bounded(labels), value);
  }

  gauge(name: NamesOf<"gauge">): Gauge {
    return this.#metrics.get(name) as Gauge;
  }

  /** The label value for a namespace as a caller spelled it. */
  namespaceLabel(namespace: string | undefined): string {
    return this.#namespaces.of(namespace, this.defaultNamespace);
  }

  queueLabels(namespace: string | undefined, queue: string | undefined) {
    const first = this.namespaceLabel(namespace);
    return { lockd_namespace: first, lockd_queue: this.#queues.of(queue, "_none", first) };
  }

  /**
   * Renders a scrape after `sample` has set the gauges. Scrapes run one at a time, as the output
   * format is a property of the registry.
   */
  text(openMetrics: boolean, sample: () => Promise<unknown>) {
    const scrape = this.#scrapes.then(async () => {
      await sample();
      const type = openMetrics
        ? Registry.OPENMETRICS_CONTENT_TYPE
        : Registry.PROMETHEUS_CONTENT_TYPE;
      this.registry.setContentType(type as typeof Registry.PROMETHEUS_CONTENT_TYPE);
      // For OpenMetrics, prom-client permanently strips `_total` from counter names: restore them.
      const named = this.registry.getMetricsAsArray() as unknown as { name: string }[];
      const names = named.map(({ name }) => name);
      try {
        return { type, body: await this.registry.metrics() };
      } finally {
        for (const [at, metric] of named.entries()) metric.name = names[at] ?? metric.name;
      }
    });
    this.#scrapes = scrape.catch(() => {});
    return scrape;
  }

  /** Bounds the namespace label, whose values come from callers even in the engine's metrics. */
  #bounded(labels: MeasureLabels): MeasureLabels {
    const { lockd_namespace: namespace } = labels;
    if (namespace === undefined) return labels;
    return { ...labels, lockd_namespace: this.namespaceLabel(namespace) };
  }
}

function declared(name: string, row: MetricRow, registry: Registry): SeriesTree | Gauge {
  const { kind, labels, help, buckets = histogramBounds } = row;
  const shared = { name: prometheusName(name, row), help, labelNames: labels };
  if (kind === "gauge") return new Gauge({ ...shared, registers: [registry] });
  const family = { ...shared, bounds: kind === "histogram" ? buckets : undefined };
  const tree = new SeriesTree(family);
  expose(registry, family, () => tree.all);
  return tree;
}

/** Maximum number of values of one label; a client that invents names must not fill the memory. */
const valuesMax = 1_000;

/** Bounds the cardinality of a label: values beyond the limit are reported as `_other`. */
export class LabelValues {
  readonly #known = new Set<string>();

  /**
   * `beside` is the value of another label. It is the pairs that are bounded: a thousand of each
   * would make a million series.
   */
  of(raw: string | undefined, fallback: string, beside = ""): string {
    const value = raw?.trim().toLowerCase() || fallback;
    const pair = `${beside}/${value}`;
    if (!this.#known.has(pair)) {
      if (this.#known.size >= valuesMax) return "_other";
      this.#known.add(pair);
    }
    return value;
  }
}
