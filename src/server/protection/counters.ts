import type { MeasureLabels } from "../../ports/metrics.ts";

/** Receives what the connection guard and load shedding count; absent when metrics are off. */
export interface ProtectionCounters {
  count(
    name:
      | "lockd.connguard.events"
      | "lockd.lsf.sample"
      | "lockd.qrf.decision"
      | "lockd.qrf.transition",
    by: number,
    labels: MeasureLabels,
  ): void;
}
