import assert from "node:assert/strict";
import type { Engine } from "../../src/engine/engine.ts";
import {
  type EngineCounter,
  type EngineHistogram,
  engineCounters,
  engineHistograms,
  type Meter,
} from "../../src/ports/metrics.ts";

type Name = EngineCounter | EngineHistogram;

const metrics = { ...engineCounters, ...engineHistograms };

/** Keeps the sum of each series, and refuses label values that do not fit the metric. */
export class RecordingMeter implements Meter {
  readonly #sums = new Map<string, { name: Name; values: readonly string[]; sum: number }>();

  count(name: Name, values: readonly string[], by = 1): void {
    assert.equal(values.length, metrics[name].labels.length, `the labels of ${name}`);
    const key = JSON.stringify([name, values]);
    this.#sums.set(key, { name, values, sum: (this.#sums.get(key)?.sum ?? 0) + by });
  }

  readonly observe = this.count;

  series(name: Name) {
    return [...this.#sums.values()].filter((one) => one.name === name);
  }
}

export function recordedSeries({ meter }: Engine, name: Name) {
  assert.ok(meter instanceof RecordingMeter);
  return meter.series(name);
}

/** The sum of a counter over all series whose first labels have these values. */
export function meterTotal(engine: Engine, name: Name, ...values: readonly string[]): number {
  return recordedSeries(engine, name)
    .filter((series) => values.every((value, at) => series.values[at] === value))
    .reduce((total, { sum }) => total + sum, 0);
}
