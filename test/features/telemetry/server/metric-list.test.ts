/** A running server exposes every expected metric. */
import { afterAll, beforeAll, expect, test } from "vitest";
import {
  type MetricRow,
  metricTable,
  prometheusName,
} from "../../../../src/features/telemetry/server/metric-table.ts";
import { createClient } from "../../../../src/index.ts";
import { engineCounters, engineHistograms } from "../../../../src/ports/metrics.ts";
import { type ObservedServer, startObservedServer } from "../../../support/observed-server.ts";

/**
 * The expected metrics, kept apart from the product's own table: name, type, and labels without
 * their `lockd_` prefix. Includes the engine's transaction metrics.
 */
const promised = `
lockd_lease_acquire_total counter namespace lease_result lease_kind
lockd_lease_keepalive_total counter namespace lease_result lease_kind
lockd_lease_release_total counter namespace lease_result lease_kind
lockd_lease_acquire_duration_ms_milliseconds histogram namespace lease_result lease_kind
lockd_lease_keepalive_duration_ms_milliseconds histogram namespace lease_result lease_kind
lockd_lease_release_duration_ms_milliseconds histogram namespace lease_result lease_kind
lockd_lease_active gauge lease_kind
lockd_queue_enqueue_total counter namespace queue
lockd_queue_enqueue_bytes_total counter namespace queue
lockd_queue_enqueue_duration_ms_milliseconds histogram namespace queue
lockd_queue_dequeue_total counter namespace queue queue_stateful
lockd_queue_dequeue_bytes_total counter namespace queue queue_stateful
lockd_queue_dequeue_duration_ms_milliseconds histogram namespace queue queue_stateful
lockd_queue_waiters gauge namespace queue
lockd_queue_paused gauge namespace queue
lockd_queue_pending gauge namespace queue
lockd_queue_delayed gauge namespace queue
lockd_queue_retrying gauge namespace queue
lockd_queue_dead_letters gauge namespace queue
lockd_queue_oldest_age_seconds gauge namespace queue
lockd_queue_truncated gauge
lockd_queue_consumers gauge
lockd_attachments_attach_total counter namespace attachment_result
lockd_attachments_list_total counter namespace attachment_result
lockd_attachments_retrieve_total counter namespace attachment_result
lockd_attachments_delete_total counter namespace attachment_result
lockd_attachments_delete_all_total counter namespace attachment_result
lockd_attachments_attach_bytes_total counter namespace attachment_result
lockd_attachments_retrieve_bytes_total counter namespace attachment_result
lockd_attachments_attach_duration_ms_milliseconds histogram namespace attachment_result
lockd_attachments_list_duration_ms_milliseconds histogram namespace attachment_result
lockd_attachments_retrieve_duration_ms_milliseconds histogram namespace attachment_result
lockd_attachments_delete_duration_ms_milliseconds histogram namespace attachment_result
lockd_attachments_delete_all_duration_ms_milliseconds histogram namespace attachment_result
lockd_attachments_list_items histogram namespace attachment_result
lockd_attachments_delete_all_items histogram namespace attachment_result
lockd_index_flush_duration_ms_milliseconds histogram namespace index_flush_result
lockd_index_flush_errors_total counter namespace index_flush_result
lockd_index_segment_written_total counter namespace index_flush_result
lockd_index_segment_docs histogram namespace index_flush_result
lockd_index_segment_size_bytes histogram namespace index_flush_result
lockd_index_queue_depth gauge namespace
lockd_index_queue_lag_ms_milliseconds gauge namespace
lockd_txn_decisions_recorded_total counter txn_state
lockd_txn_decide_duration_ms_milliseconds histogram txn_state
lockd_txn_tc_decide_duration_ms_milliseconds histogram txn_state
lockd_txn_apply_duration_ms_milliseconds histogram txn_state
lockd_txn_replay_duration_ms_milliseconds histogram txn_state
lockd_txn_apply_applied_total counter txn_state
lockd_txn_apply_failed_total counter txn_state
lockd_txn_apply_retries_total counter txn_state
lockd_txn_sweep_duration_ms_milliseconds histogram txn_sweep_mode
lockd_txn_sweep_applied_total counter txn_sweep_mode
lockd_txn_sweep_failed_total counter txn_sweep_mode
lockd_txn_sweep_pending_expired_total counter txn_sweep_mode
lockd_txn_sweep_cleanup_deleted_total counter txn_sweep_mode
lockd_txn_sweep_cleanup_failed_total counter txn_sweep_mode
lockd_txn_sweep_load_errors_total counter txn_sweep_mode
lockd_txn_sweep_rollback_cas_failed_total counter txn_sweep_mode
lockd_txn_decision_marker_deleted_total counter txn_sweep_mode
lockd_txn_decision_marker_failed_total counter txn_sweep_mode
lockd_txn_heuristic_total counter
lockd_txn_abandoned_total counter txn_state
lockd_txn_staging_orphans_total counter
lockd_staging_orphans_total counter staging_kind
lockd_txn_fanout_duration_ms_milliseconds histogram txn_state txn_result
lockd_txn_fanout_attempts_total counter txn_state txn_backend_hash
lockd_txn_fanout_failed_total counter txn_state txn_backend_hash txn_fanout_reason
lockd_txn_pending gauge
lockd_txn_stuck gauge
lockd_txn_prepared_age_seconds gauge txn_waits_for
lockd_sweeper_idle_run_total counter sweeper_result
lockd_sweeper_idle_duration_ms_milliseconds histogram sweeper_result
lockd_sweeper_idle_ops histogram sweeper_result
lockd_sweep_keys_deleted_total counter
lockd_sweep_lease_cleared_total counter sweep_mode lease_kind
lockd_lsf_sample_total counter
lockd_lsf_queue_inflight gauge queue_kind
lockd_lsf_lock_inflight gauge
lockd_lsf_query_inflight gauge
lockd_lsf_goroutines gauge
lockd_lsf_rss_bytes gauge
lockd_lsf_swap_bytes gauge
lockd_lsf_memory_percent gauge
lockd_lsf_swap_percent gauge
lockd_lsf_cpu_percent gauge
lockd_lsf_load gauge load_window
lockd_lsf_load_baseline gauge load_window
lockd_lsf_load_multiplier gauge load_window
lockd_qrf_state gauge
lockd_qrf_decision_total counter qrf_kind qrf_state qrf_throttle
lockd_qrf_transition_total counter qrf_from qrf_to qrf_reason
lockd_shutdown_drain_active_leases histogram
lockd_shutdown_drain_remaining_leases histogram
lockd_shutdown_drain_elapsed_seconds histogram
lockd_connguard_events_total counter connguard_event
lockd_storage_retries_total counter storage_operation
lockd_ha_active gauge
lockd_ha_changes_total counter ha_state
lockd_ha_frame gauge
lockd_ha_standby_lag_milliseconds gauge
lockd_tc_leader gauge
lockd_tc_term gauge
lockd_tc_leader_known gauge
lockd_tc_members gauge
lockd_tc_epoch gauge
lockd_tc_voters gauge
lockd_tc_voters_answering gauge
lockd_tc_island_up gauge txn_backend_hash
lockd_tc_island_lag gauge txn_backend_hash
lockd_tc_in_doubt gauge
lockd_tc_in_doubt_age_seconds gauge
lockd_tc_mark_age_seconds gauge
lockd_tc_mark_overdue_seconds gauge
lockd_tc_elections_total counter
lockd_tc_vote_duration_ms_milliseconds histogram tc_voter
lockd_lsf_lag_ms_milliseconds gauge
lockd_certificate_expiry_timestamp_seconds gauge certificate_kind
lockd_certificate_warning_timestamp_seconds gauge certificate_kind
lockd_client_certificates_expiring gauge
lockd_denylist_serials gauge
lockd_storage_failed gauge
lockd_storage_fault gauge error_code
lockd_storage_space_left_bytes gauge
lockd_storage_space_warning_bytes gauge
lockd_storage_encrypted gauge
lockd_storage_retired_keys gauge
`;

const millisecondBounds = "1 2 5 10 25 50 100 250 500 1000 2500 5000 10000 30000 +Inf".split(" ");

let server: ObservedServer;
let firstPage: string;
let page: string;
beforeAll(async () => {
  server = await startObservedServer();
  firstPage = await server.scrape();
  await useALittle(server.url);
  page = await server.scrape();
});
afterAll(() => server.stop());

/** A little of everything, so that most series exist. */
async function useALittle(url: string): Promise<void> {
  await using client = createClient({ endpoints: url });
  const session = await client.acquire({ key: "k", owner: "me", ttlMs: 30_000 });
  await session.save({ n: 1 });
  await session.attachments.attach({ name: "a", body: "text" });
  await session.keepAlive();
  await session.release();
  await client.flushIndex();
  await client.enqueue("jobs", "payload");
  await client.transaction(async (tx) => {
    for (const key of ["a", "b"]) {
      const one = await tx.acquire({ key, owner: "me", ttlMs: 30_000 });
      await one.save({});
    }
  });
  await client.describe("k");
  expect((await fetch(`${url}/nowhere`)).status).toBe(404);
}

/** Names of the labels on the page, by metric; `le` is the histogram's own. */
function labelsOnPage(name: string): Set<string> {
  const labels = new Set<string>();
  const series = new RegExp(`^${name}(?:_bucket|_sum|_count)?\\{([^}]*)\\}`, "gm");
  for (const [, text = ""] of page.matchAll(series)) {
    for (const [, label = ""] of text.matchAll(/(\w+)="/g)) if (label !== "le") labels.add(label);
  }
  return labels;
}

test("every expected metric is there, with its type", () => {
  const types = new Map(
    [...page.matchAll(/^# TYPE (\S+) (\S+)$/gm)].map(([, name = "", type = ""]) => [name, type]),
  );
  const rows = promised.trim().split("\n");
  const missing = rows.filter((row) => {
    const [name = "", type] = row.split(" ");
    return types.get(name) !== type;
  });
  expect(missing).toEqual([]);
  expect(rows.length).toBeGreaterThan(80);
});

/** Every metric that the product declares, in the format of the expected list. */
function declared(): string[] {
  const ofEngine = (
    kind: MetricRow["kind"],
    rows: Readonly<Record<string, Pick<MetricRow, "labels">>>,
  ) =>
    Object.entries(rows).map(([name, { labels }]) => {
      const unit = name.endsWith("_ms") ? ({ unit: "ms" } as const) : {};
      const full = prometheusName(`lockd.${name}`, { kind, ...unit });
      return [full, kind, ...labels.map((label) => label.replaceAll(".", "_"))];
    });
  const ofServer = Object.entries<MetricRow>(metricTable).map(([name, row]) => {
    const labels = row.labels.map((label) => label.replace(/^lockd_/, ""));
    return [prometheusName(name, row), row.kind, ...labels];
  });
  const ours = [...ofEngine("counter", engineCounters), ...ofEngine("histogram", engineHistograms)];
  return [...ours, ...ofServer].map((words) => words.join(" "));
}

test("every metric is declared with the expected labels, counted or not", () => {
  const further = /^lockd_(http_|storage_(operations|duration))/;
  const rows = declared().filter((row) => !further.test(row));
  expect(rows.sort()).toEqual(promised.trim().split("\n").sort());
});

test("series carry the expected labels and no others", () => {
  const seen: string[] = [];
  for (const row of promised.trim().split("\n")) {
    const [name = "", , ...words] = row.split(" ");
    const labels = words.map((word) => `lockd_${word}`);
    const found = labelsOnPage(name);
    if (found.size === 0) continue;
    expect([name, ...found].sort()).toEqual([name, ...labels].sort());
    seen.push(name);
  }
  expect(seen).toContain("lockd_index_segment_docs");
  expect(seen.length).toBeGreaterThan(20);
});

test("histograms of milliseconds have the expected buckets", () => {
  const bounds = [...page.matchAll(/^lockd_\w+_milliseconds_bucket\{.*?le="([^"]+)"/gm)];
  expect(new Set(bounds.map(([, bound]) => bound))).toEqual(new Set(millisecondBounds));
});

test("acquires, HTTP requests and store calls are counted", () => {
  const labels = [
    'lockd_namespace="default"',
    'lockd_lease_result="success"',
    'lockd_lease_kind="lock"',
  ];
  expect(page).toContain(`\nlockd_lease_acquire_total{${labels.join(",")}} 3\n`);
  expect(page).toMatch(/^lockd_http_requests_total\{lockd_operation="acquire",.*="200"\} 3$/m);
  expect(page).toMatch(/^lockd_http_requests_total\{lockd_operation="unknown",.*="404"\} 1$/m);
  const applied = /^lockd_storage_operations_total\{.*="apply",.*="success"\} (\d+)$/m;
  expect(Number(applied.exec(page)?.[1])).toBeGreaterThan(3);
});

test("counters exist before their first event, unless their labels cannot be known", () => {
  const series = (text: string) => text.match(/^lockd_\w+_total(\{.*\})?(?= )/gm) ?? [];
  const isOpen = (name: string) => /_(queue_..queue|http_requests|fanout|transition)_/.test(name);
  const atStart = series(firstPage).map(String);
  const late = series(page).filter((one) => !atStart.includes(one) && !isOpen(one));
  expect(late).toEqual([]);
  const counters = [...firstPage.matchAll(/^# TYPE (\S+) counter$/gm)].map(([, name = ""]) => name);
  const empty = counters.filter((name) => !atStart.some((one) => one.startsWith(name)));
  expect(empty.filter((name) => !isOpen(name))).toEqual([]);
  // Nothing was dequeued.
  expect(page).toMatch(/^lockd_queue_dequeue_total\{.*"jobs".*"false"\} 0$/m);
});
