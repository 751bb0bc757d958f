/**
 * The series that counters start with. Prometheus's `increase` needs a sample before an event, so a
 * series that appeared only with its first event would hide that event from alerts.
 */
import { errorRegistry } from "../../../api/error-registry.ts";
import type { MeasureLabels } from "../../../ports/metrics.ts";

const results = ["success", "error"];

/** The labels whose values are known in advance. */
const valuesOf: Readonly<Record<string, readonly string[]>> = {
  lockd_attachment_result: results,
  lockd_connguard_event: ["suspicious", "blocked", "rejected"],
  lockd_error_code: Object.entries(errorRegistry).flatMap(([code, { status }]) =>
    status === 0 || code === "use_http" ? [] : [code],
  ),
  lockd_ha_state: ["active", "passive"],
  lockd_index_flush_result: results,
  lockd_lease_kind: ["lock", "queue_message", "queue_state"],
  lockd_lease_result: results,
  lockd_qrf_kind: ["lock", "query", "queue_producer", "queue_consumer", "queue_ack"],
  lockd_qrf_state: ["disengaged", "soft_arm", "engaged", "recovery"],
  lockd_qrf_throttle: ["false", "true"],
  lockd_queue_stateful: ["false", "true"],
  lockd_staging_kind: ["object"],
  lockd_sweep_mode: ["idle"],
  lockd_sweeper_result: ["complete", "activity", "budget_runtime", "budget_ops", "error"],
  lockd_txn_state: ["pending", "commit", "rollback"],
  lockd_txn_sweep_mode: ["transparent", "idle", "replay", "manual"],
};

/** For counters that use a label in a way of their own. */
const valuesOfCounter: Readonly<Record<string, typeof valuesOf>> = {
  "lockd.storage.retries": { lockd_storage_operation: ["create", "get", "list", "delete"] },
  "lockd.storage.operations": {
    lockd_storage_operation: [
      "apply",
      "get",
      "getMany",
      "list",
      "scan",
      "changes",
      "getStream",
      "putStream",
      "deleteStream",
      "listStreams",
    ],
    lockd_storage_result: results,
  },
};

/**
 * A counter's series for a new namespace or queue, or with `{}` those that exist from the start.
 * None if the counter lacks a label of `given`, or has one whose values are not known.
 */
export function zeroSeries(
  counter: string,
  labels: readonly string[],
  given: MeasureLabels,
): readonly MeasureLabels[] {
  if (Object.keys(given).some((label) => !labels.includes(label))) return [];
  let all: readonly MeasureLabels[] = [{}];
  for (const label of labels) {
    const known = valuesOfCounter[counter]?.[label] ?? valuesOf[label] ?? [];
    const values = given[label] === undefined ? known : [given[label]];
    all = all.flatMap((some) => values.map((value) => ({ ...some, [label]: value })));
  }
  return all;
}
