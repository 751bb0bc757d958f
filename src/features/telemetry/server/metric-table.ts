/**
 * The metrics of a server. Every one is declared from the start, so that dashboards and alerts find
 * it, also when nothing was counted yet.
 */

export interface MetricRow {
  readonly kind: "counter" | "histogram" | "gauge";
  readonly unit?: "ms" | "By";
  /** Label names as Prometheus has them. */
  readonly labels: readonly string[];
  readonly help: string;
  /** Bucket bounds, if the default ones for milliseconds do not fit. */
  readonly buckets?: readonly number[];
}

/** Numbers of things: items, documents, leases, operations. */
const countBuckets = [0, 1, 2, 5, 10, 25, 50, 100, 250, 500, 1000, 5000, 10_000];

/** Bytes, a power of four apart. */
const byteBuckets = [1, 4, 16, 64, 256, 1024, 4096, 16_384, 65_536].map((kib) => kib * 1024);

/** Seconds; a drain takes up to 10 by default. */
const drainBuckets = [0.1, 0.25, 0.5, 1, 2, 5, 8, 10, 30, 60];

const lease = ["lockd_namespace", "lockd_lease_result", "lockd_lease_kind"];
const queue = ["lockd_namespace", "lockd_queue"];
const dequeue = [...queue, "lockd_queue_stateful"];
const attachment = ["lockd_namespace", "lockd_attachment_result"];
const flush = ["lockd_namespace", "lockd_index_flush_result"];
const storage = ["lockd_storage_operation", "lockd_storage_result"];
const island = ["lockd_txn_backend_hash"];
const http = ["lockd_operation", "lockd_http_status"];

const counter = (labels: readonly string[], help: string) =>
  ({ kind: "counter", labels, help }) as const;
const bytes = (labels: readonly string[], help: string) =>
  ({ kind: "counter", unit: "By", labels, help }) as const;
const gauge = (labels: readonly string[], help: string) =>
  ({ kind: "gauge", labels, help }) as const;
const ms = (labels: readonly string[], help: string) =>
  ({ kind: "histogram", unit: "ms", labels, help }) as const;
const counts = (labels: readonly string[], help: string, buckets = countBuckets) =>
  ({ kind: "histogram", labels, help, buckets }) as const;

export const metricTable = {
  "lockd.lease.acquire": counter(lease, "leases asked for"),
  "lockd.lease.keepalive": counter(lease, "renewals asked for"),
  "lockd.lease.release": counter(lease, "releases asked for"),
  "lockd.lease.acquire.duration_ms": ms(lease, "time of an acquire, its wait included"),
  "lockd.lease.keepalive.duration_ms": ms(lease, "time of a renewal"),
  "lockd.lease.release.duration_ms": ms(lease, "time of a release"),
  "lockd.lease.active": gauge(["lockd_lease_kind"], "active leases"),

  "lockd.queue.enqueue": counter(queue, "messages taken in"),
  "lockd.queue.enqueue.bytes": bytes(queue, "bytes of payloads taken in"),
  "lockd.queue.enqueue.duration_ms": ms(queue, "time of an enqueue"),
  "lockd.queue.dequeue": counter(dequeue, "deliveries"),
  "lockd.queue.dequeue.bytes": bytes(dequeue, "bytes of payloads delivered"),
  "lockd.queue.dequeue.duration_ms": ms(dequeue, "time of a dequeue, its wait included"),
  "lockd.queue.waiters": gauge(queue, "consumers that wait for a message"),
  "lockd.queue.pending": gauge(queue, "messages ready for delivery"),
  "lockd.queue.delayed": gauge(queue, "messages that are not due yet, or wait in their group"),
  "lockd.queue.retrying": gauge(queue, "the part of the delayed messages that waits for a retry"),
  "lockd.queue.dead_letters": gauge(queue, "dead letters"),
  "lockd.queue.oldest_age_seconds": gauge(queue, "age of the message that is next to be delivered"),
  "lockd.queue.paused": gauge(queue, "1 while the queue is paused"),
  "lockd.queue.truncated": gauge([], "1 if more queues have messages than the gauges cover"),
  "lockd.queue.consumers": gauge([], "consumers that wait or stream, of all queues"),

  "lockd.attachments.attach": counter(attachment, "attachments put"),
  "lockd.attachments.list": counter(attachment, "lists of attachments"),
  "lockd.attachments.retrieve": counter(attachment, "attachments opened for reading"),
  "lockd.attachments.delete": counter(attachment, "deletions of one attachment"),
  "lockd.attachments.delete_all": counter(attachment, "deletions of all attachments of a key"),
  "lockd.attachments.attach.bytes": bytes(attachment, "bytes of attachments put"),
  "lockd.attachments.retrieve.bytes": bytes(attachment, "bytes of attachments opened"),
  "lockd.attachments.attach.duration_ms": ms(attachment, "time of a put, its body included"),
  "lockd.attachments.list.duration_ms": ms(attachment, "time of a list"),
  "lockd.attachments.retrieve.duration_ms": ms(attachment, "time until the body can be read"),
  "lockd.attachments.delete.duration_ms": ms(attachment, "time of a deletion"),
  "lockd.attachments.delete_all.duration_ms": ms(attachment, "time of a deletion of all"),
  "lockd.attachments.list.items": counts(attachment, "attachments in a list"),
  "lockd.attachments.delete_all.items": counts(attachment, "attachments deleted at once"),

  "lockd.index.flush.duration_ms": ms(flush, "time until what was committed can be found"),
  "lockd.index.flush.errors": counter(flush, "publications that failed"),
  "lockd.index.segment.written": counter(flush, "batches of documents written to the index"),
  "lockd.index.segment.docs": counts(flush, "documents of a batch"),
  "lockd.index.segment.size": {
    ...counts(flush, "bytes of the records of a batch", byteBuckets),
    unit: "By",
  },
  "lockd.index.queue.depth": gauge(["lockd_namespace"], "commits the index has not seen yet"),
  "lockd.index.queue.lag_ms": {
    ...gauge(["lockd_namespace"], "age of the oldest commit not yet indexed"),
    unit: "ms",
  },

  "lockd.txn.pending": gauge([], "transactions that are not decided yet, at most 100"),
  "lockd.txn.stuck": gauge(
    [],
    "past their deadline, prepared for over 10 s, or decided but unapplied",
  ),
  "lockd.txn.prepared.age_seconds": gauge(
    ["lockd_txn_waits_for"],
    "for how long the oldest prepared transaction has waited for this database",
  ),

  "lockd.lsf.sample": counter([], "samples of the load taken"),
  "lockd.lsf.queue.inflight": gauge(["lockd_queue_kind"], "queue calls that run or wait"),
  "lockd.lsf.lock.inflight": gauge([], "calls about keys that run or wait"),
  "lockd.lsf.query.inflight": gauge([], "queries in flight"),
  "lockd.lsf.goroutines": gauge([], "active resources of the event loop"),
  "lockd.lsf.rss.bytes": { ...gauge([], "resident memory of the process"), unit: "By" },
  "lockd.lsf.swap.bytes": { ...gauge([], "swap in use on this machine"), unit: "By" },
  "lockd.lsf.memory.percent": gauge([], "memory in use on this machine, or in its control group"),
  "lockd.lsf.swap.percent": gauge([], "swap in use on this machine"),
  "lockd.lsf.cpu.percent": gauge([], "CPU in use on this machine since the last sample"),
  "lockd.lsf.lag_ms": { ...gauge([], "how long a new call waits for its turn"), unit: "ms" },
  "lockd.lsf.load": gauge(["lockd_load_window"], "load of this machine"),
  "lockd.lsf.load.baseline": gauge(["lockd_load_window"], "the usual load"),
  "lockd.lsf.load.multiplier": gauge(["lockd_load_window"], "load divided by its baseline"),
  "lockd.qrf.state": gauge([], "0 disengaged, 1 soft_arm, 2 engaged, 3 recovery"),
  "lockd.qrf.decision": counter(
    ["lockd_qrf_kind", "lockd_qrf_state", "lockd_qrf_throttle"],
    "decisions about pacing",
  ),
  "lockd.qrf.transition": counter(
    ["lockd_qrf_from", "lockd_qrf_to", "lockd_qrf_reason"],
    "changes of the state of pacing",
  ),
  "lockd.shutdown.drain.active_leases": counts([], "leases at the start of a drain"),
  "lockd.shutdown.drain.remaining_leases": counts([], "leases at the end of a drain"),
  "lockd.shutdown.drain.elapsed_seconds": counts([], "time of a drain", drainBuckets),
  "lockd.connguard.events": counter(["lockd_connguard_event"], "what the connection guard did"),
  "lockd.ha.active": gauge([], "1 while this server owns its store"),
  "lockd.ha.changes": counter(["lockd_ha_state"], "times this server became active or passive"),
  "lockd.ha.frame": gauge([], "last frame of the shared log that this server knows"),
  "lockd.ha.standby.lag": {
    ...gauge([], "time since this standby saw the end of the shared log; 0 for the owner"),
    unit: "ms",
  },
  "lockd.tc.leader": gauge(
    [],
    "1 while this server leads, or coordinates a store that is no island",
  ),
  "lockd.tc.term": gauge([], "term of the leader; 0 without one, and without islands"),
  "lockd.tc.leader.known": gauge([], "1 while this island knows a leader"),
  "lockd.tc.members": gauge([], "live servers of all islands, standbys included"),
  "lockd.tc.epoch": gauge([], "epoch of the voters; 0 until the cluster is founded"),
  "lockd.tc.voters": gauge([], "islands and witnesses that have a vote"),
  "lockd.tc.voters.answering": gauge([], "voters that responded when they were last asked"),
  "lockd.tc.island.up": gauge(island, "1 if the island responded when it was last asked"),
  "lockd.tc.island.lag": gauge(island, "votes and outcomes that have yet to be sent there"),
  "lockd.tc.in_doubt": gauge([], "transactions over islands that are in doubt here"),
  "lockd.tc.in_doubt.age_seconds": gauge([], "for how long the oldest of them has been in doubt"),
  "lockd.tc.mark.age_seconds": gauge([], "age of the mark below which votes are forgotten"),
  "lockd.tc.mark.overdue_seconds": gauge([], "by how much that mark is behind the retention"),
  "lockd.storage.failed": gauge([], "1 if the store has failed, and the server needs a restart"),
  "lockd.storage.fault": gauge(["lockd_error_code"], "1 while the store cannot be used, by cause"),
  "lockd.storage.space.left.bytes": gauge([], "disk space left for new data, above the reserve"),
  "lockd.storage.space.warning.bytes": gauge([], "with less space left, a warning is due"),
  "lockd.storage.retries": counter(["lockd_storage_operation"], "retried store calls"),

  // Certificates and keys.
  "lockd.certificate.expiry.timestamp_seconds": gauge(
    ["lockd_certificate_kind"],
    "when the server's certificate and its CA expire, in seconds since the epoch",
  ),
  "lockd.certificate.warning.timestamp_seconds": gauge(
    ["lockd_certificate_kind"],
    "when to warn of that: 30 days before, or in the last quarter of a short life",
  ),
  "lockd.client.certificates.expiring": gauge([], "client certificates that expire soon"),
  "lockd.denylist.serials": gauge([], "revoked certificates that this server knows"),
  "lockd.storage.encrypted": gauge([], "1 if the store is encrypted"),
  "lockd.storage.retired_keys": gauge([], "retired keys that the store still depends on"),

  // HTTP requests and store calls.
  "lockd.http.requests": counter(http, "finished requests, by operation and status"),
  "lockd.http.errors": counter(["lockd_error_code"], "requests refused or failed, by error code"),
  "lockd.http.duration_ms": ms(["lockd_operation"], "time of a request until its response is out"),
  "lockd.http.inflight": gauge([], "requests in flight"),
  "lockd.storage.operations": counter(storage, "calls of the store"),
  "lockd.storage.duration_ms": ms(["lockd_storage_operation"], "time of a call of the store"),
} satisfies Readonly<Record<string, MetricRow>>;

export type MetricName = keyof typeof metricTable;

const unitSuffixes = { ms: "_milliseconds", By: "_bytes" } as const;

/** Dots become `_`; the unit is appended unless present, then `_total` for counters. */
export function prometheusName(
  name: string,
  { kind, unit }: Pick<MetricRow, "kind" | "unit">,
): string {
  let text = name.replaceAll(".", "_");
  const suffix = unit === undefined ? "" : unitSuffixes[unit];
  if (!text.endsWith(suffix)) text += suffix;
  return kind === "counter" ? `${text}_total` : text;
}
