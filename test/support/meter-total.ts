import type { Meter } from "../../src/engine/metering/meter.ts";
import type { EngineCounter } from "../../src/engine/ports/metrics.ts";

/** The sum of a counter over all series whose first labels have these values. */
export function meterTotal(
  meter: Meter,
  name: EngineCounter,
  ...values: readonly string[]
): number {
  return meter
    .counterSeries(name)
    .filter((series) => values.every((value, at) => series.values[at] === value))
    .reduce((sum, { total }) => sum + total, 0);
}
