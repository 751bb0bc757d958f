/**
 * Counters and histograms that are kept outside prom-client, and handed to it at each scrape. Its
 * own would build and look up a text of all labels for every value.
 */
import { Counter, type Histogram, type Registry } from "prom-client";
import type { MeasureLabels } from "../../engine/ports/metrics.ts";

export interface Family {
  readonly name: string;
  readonly help: string;
  readonly labelNames: readonly string[];
  /** Upper bounds of the buckets; undefined for a counter. */
  readonly bounds: readonly number[] | undefined;
}

export interface Series {
  readonly labels: MeasureLabels;
  readonly sum: number;
  /** Of a histogram: count per bucket, not cumulative; the last bucket is above all bounds. */
  readonly buckets?: readonly number[];
}

/** One level of the tree for each label. */
interface Branch {
  next?: Map<string | undefined, Branch>;
  series?: { readonly labels: MeasureLabels; sum: number; readonly buckets: number[] };
}

/** The series of one metric. */
export class SeriesTree {
  readonly all: Series[] = [];
  readonly #family: Family;
  readonly #root: Branch = {};

  constructor(family: Family) {
    this.#family = family;
    // A metric without labels is shown before anything was counted.
    if (family.labelNames.length === 0) this.#seriesOf({});
  }

  add(labels: MeasureLabels, value: number): void {
    const series = this.#seriesOf(labels);
    series.sum += value;
    const { bounds } = this.#family;
    if (bounds === undefined) return;
    let at = 0;
    while (value > (bounds[at] ?? Infinity)) at += 1;
    series.buckets[at] = (series.buckets[at] ?? 0) + 1;
  }

  #seriesOf(labels: MeasureLabels): NonNullable<Branch["series"]> {
    const { labelNames, bounds = [] } = this.#family;
    let branch = this.#root;
    for (const name of labelNames) {
      branch.next ??= new Map();
      let next = branch.next.get(labels[name]);
      if (next === undefined) {
        next = {};
        branch.next.set(labels[name], next);
      }
      branch = next;
    }
    if (branch.series === undefined) {
      branch.series = { labels, sum: 0, buckets: new Array(bounds.length + 1).fill(0) };
      this.all.push(branch.series);
    }
    return branch.series;
  }
}

/** Adds a metric whose series `read` gives at each scrape. */
export function expose(registry: Registry, family: Family, read: () => readonly Series[]): void {
  const { name, help, labelNames, bounds } = family;
  if (bounds === undefined) {
    new Counter({
      name,
      help,
      labelNames,
      registers: [registry],
      collect() {
        this.reset();
        for (const { labels, sum } of read()) this.inc(labels, sum);
      },
    });
    return;
  }
  // The registry accepts any object with a name and a `get` method.
  const head = { name, help, type: "histogram", aggregator: "sum" };
  const get = async () => ({ ...head, values: read().flatMap((one) => linesOf(family, one)) });
  registry.registerMetric({ ...head, reset() {}, get } as unknown as Histogram);
}

function linesOf({ name, bounds = [] }: Family, { labels, sum, buckets = [] }: Series) {
  let count = 0;
  const lines = buckets.map((own, at) => {
    count += own;
    const le = String(bounds[at] ?? "+Inf");
    return { metricName: `${name}_bucket`, labels: { le, ...labels }, value: count };
  });
  return [
    ...lines,
    { metricName: `${name}_sum`, labels, value: sum },
    { metricName: `${name}_count`, labels, value: count },
  ];
}
