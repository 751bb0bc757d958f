/**
 * A server's metrics, in their own registry. Loaded only if a metrics listener is configured.
 * Gauges of current state are sampled at each scrape.
 */

import { Counter, collectDefaultMetrics, Gauge, Histogram, Registry } from "prom-client";
import { SystemClock } from "../../../platform/clock.ts";
import {
  engineCounters,
  engineHistograms,
  histogramBounds,
  type IndexMeasures,
  type MeasureLabels,
  type Meter,
} from "../../../ports/metrics.ts";
import { type Pacer, ScanScheduler } from "../../../ports/scan-scheduler.ts";
import { type MetricName, type MetricRow, metricTable, prometheusName } from "./metric-table.ts";
import { scrapeText } from "./scrape-text.ts";
import { zeroSeries } from "./zero-series.ts";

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
  readonly defaultNamespace: string;
  readonly engineMeter: Meter;
  readonly registry = new Registry();
  readonly #metrics: ReadonlyMap<string, Counter | Histogram | Gauge>;
  readonly #namespaces = new LabelValues((lockd_namespace) =>
    this.#startAtZero({ lockd_namespace }),
  );
  readonly #queues = new LabelValues((lockd_queue, lockd_namespace) =>
    this.#startAtZero({ lockd_namespace, lockd_queue }),
  );
  readonly #scans = new ScanScheduler(new SystemClock());
  #scrapes: Promise<unknown> = Promise.resolve();

  constructor(settings: MetricsSettings) {
    this.defaultNamespace = settings.defaultNamespace;
    const { registry } = this;
    const rows = Object.entries<MetricRow>(metricTable);
    this.#metrics = new Map(rows.map(([name, row]) => [name, declareMetric(name, row, registry)]));
    new Gauge({
      name: "target_info",
      help: "what this is",
      labelNames: ["service_name", "service_version"],
      registers: [registry],
    }).set({ service_name: "lockd", service_version: settings.version }, 1);
    if (settings.profiling) collectDefaultMetrics({ register: registry });
    this.engineMeter = engineMeterIn(registry);
    this.namespaceLabel(undefined);
  }

  count(name: NamesOf<"counter">, by: number, labels: MeasureLabels): void {
    (this.#metrics.get(name) as Counter).inc(this.#bounded(labels), by);
  }

  observe(name: NamesOf<"histogram">, value: number, labels: MeasureLabels): void {
    (this.#metrics.get(name) as Histogram).observe(this.#bounded(labels), value);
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

  /** Renders a scrape after `sample` has set the gauges. Scrapes run one at a time. */
  text(openMetrics: boolean, sample: (pacer: Pacer) => Promise<unknown>) {
    const scrape = this.#scrapes.then(async () => {
      const pacer = this.#scans.newPacer();
      await sample(pacer);
      return await scrapeText(this.registry, openMetrics, pacer);
    });
    this.#scrapes = scrape.catch(() => {});
    return scrape;
  }

  #startAtZero(given: MeasureLabels): void {
    for (const [name, { kind, labels }] of Object.entries<MetricRow>(metricTable)) {
      if (kind !== "counter") continue;
      const counter = this.#metrics.get(name) as Counter;
      for (const series of zeroSeries(name, labels, given)) counter.inc(series, 0);
    }
  }

  /** Bounds the namespace label, whose values come from callers even in the engine's metrics. */
  #bounded(labels: MeasureLabels): MeasureLabels {
    const { lockd_namespace: namespace } = labels;
    if (namespace === undefined) return labels;
    return { ...labels, lockd_namespace: this.namespaceLabel(namespace) };
  }
}

function declareMetric(
  name: string,
  row: MetricRow,
  registry: Registry,
): Counter | Histogram | Gauge {
  const { kind, labels: labelNames, help, buckets = histogramBounds } = row;
  const common = { name: prometheusName(name, row), help, labelNames, registers: [registry] };
  if (kind === "histogram") return new Histogram({ ...common, buckets: [...buckets] });
  if (kind === "gauge") return new Gauge(common);
  const counter = new Counter(common);
  for (const series of zeroSeries(name, labelNames, {})) counter.inc(series, 0);
  return counter;
}

/** Declares the engine's metrics. The label `txn.state` becomes `lockd_txn_state`. */
function engineMeterIn(registry: Registry): Meter {
  const tables = [
    ["counter", engineCounters],
    ["histogram", engineHistograms],
  ] as const;
  const series = new Map<string, (values: readonly string[]) => unknown>();
  for (const [kind, table] of tables) {
    for (const [name, row] of Object.entries<Pick<MetricRow, "labels" | "help">>(table)) {
      const labels = row.labels.map((label) => `lockd_${label.replaceAll(".", "_")}`);
      const unit = name.endsWith("_ms") ? ({ unit: "ms" } as const) : {};
      const metric = declareMetric(`lockd.${name}`, { ...row, ...unit, kind, labels }, registry);
      const known = new LabelValues();
      series.set(name, (values) =>
        metric.labels(...(known.admits(values.join("/")) ? values : values.map(() => "_other"))),
      );
    }
  }
  return {
    count(name, values, by = 1) {
      if (by > 0) (series.get(name)?.(values) as Counter | undefined)?.inc(by);
    },
    observe: (name, values, value) =>
      (series.get(name)?.(values) as Histogram | undefined)?.observe(value),
  };
}

/** Maximum number of values of one label; a client that invents names must not fill the memory. */
const valuesMax = 1_000;

/**
 * As many again are kept for namespaces with fewer queues than this, so that one namespace cannot
 * use up the labels of the others.
 */
const reservedValuesMax = 100;

/** Bounds the cardinality of a label: values beyond the limit are reported as `_other`. */
export class LabelValues {
  readonly #known = new Set<string>();
  /** How many values are known for each value of the second label. */
  readonly #counts = new Map<string, number>();
  readonly #onNew: ((value: string, otherLabel: string) => void) | undefined;

  /** `onNew` is called when `of` admits a value for the first time. */
  constructor(onNew?: (value: string, otherLabel: string) => void) {
    this.#onNew = onNew;
  }

  /**
   * `otherLabel` is the value of a second label. The limit applies to pairs, because a thousand
   * values of each would make a million series.
   */
  of(raw: string | undefined, fallback: string, otherLabel = ""): string {
    const value = raw?.trim().toLowerCase() || fallback;
    const { size } = this.#known;
    const count = this.#counts.get(otherLabel) ?? 0;
    const limit = count < reservedValuesMax ? 2 * valuesMax : valuesMax;
    if (!this.admits(`${otherLabel}/${value}`, limit)) return "_other";
    if (this.#known.size === size) return value;
    this.#counts.set(otherLabel, count + 1);
    this.#onNew?.(value, otherLabel);
    return value;
  }

  admits(value: string, limit = valuesMax): boolean {
    if (this.#known.size < limit) this.#known.add(value);
    return this.#known.has(value);
  }
}
