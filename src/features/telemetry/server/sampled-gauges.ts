/** Gauges of current state, sampled at each scrape. */

import { awaitedDecider } from "../../../api/deciders.ts";
import { LockdError } from "../../../api/errors.ts";
import type { ServedLockd } from "../../../api/lockd.ts";
import type { HaStatus, Overview, OverviewTrouble } from "../../../api/observation.ts";
import type { QueueSummary, ServedQueues } from "../../../api/queues.ts";
import { healthOf } from "../../../api/server-health.ts";
import type { MachineSample, QueueConsumers } from "../../../ports/metrics.ts";
import type { Pacer } from "../../../ports/scan-scheduler.ts";
import type { StoreEncryption } from "../../../ports/store-encryption.ts";
import type { StoreSpace } from "../../../ports/store-space.ts";
import type { CallsInFlight } from "../../../server/protection/calls-in-flight.ts";
import type { LoadShedder } from "../../../server/protection/load-shedder.ts";
import { quorumOf } from "../../islands/entry.ts";
import type { LockdMetrics } from "./lockd-metrics.ts";

/** The commits of one namespace that are not indexed yet. */
export interface IndexBacklog {
  readonly namespace: string;
  readonly depth: number;
  readonly lagMs: number;
}

export interface MeteredEngine extends ServedLockd {
  readonly queues: ServedQueues & {
    consumers(): QueueConsumers;
    inTurn(): AsyncIterable<QueueSummary>;
  };
}

export interface GaugeSources {
  /** Undefined on a standby. */
  readonly lockd: () => MeteredEngine | undefined;
  readonly ha?: (() => HaStatus) | undefined;
  readonly indexBacklog: () => readonly IndexBacklog[];
  readonly inFlight: CallsInFlight;
  readonly shedder?: Pick<LoadShedder, "state" | "sample"> | undefined;
  /** Used while the shedder has no sample. */
  readonly sampleMachine: () => MachineSample;
  /** Absent without mutual TLS. */
  readonly certificates?: (() => CertificateInfo) | undefined;
  readonly expiringClients?: (() => number) | undefined;
  /** Returns undefined unless this server owns a disk store. */
  readonly space?: (() => StoreSpace | undefined) | undefined;
  /** Returns undefined for a plaintext store. */
  readonly encryption?: () => Pick<StoreEncryption, "retiredKeysInUse"> | undefined;
}

interface CertificateInfo {
  /** How long before its end each deserves a warning. */
  readonly serverWarningMs: number;
  readonly caWarningMs: number;
  readonly serverEndsAtMs: number;
  readonly caEndsAtMs: number;
  readonly deniedSerials: number;
}

const qrfStateNumbers = { disengaged: 0, soft_arm: 1, engaged: 2, recovery: 3 } as const;

/** Bounds the series and the time of a scrape. The namespaces share this number evenly. */
const gaugedQueuesMax = 1_000;

const queueGauges = [
  ["lockd.queue.pending", "ready"],
  ["lockd.queue.delayed", "delayed"],
  ["lockd.queue.retrying", "retrying"],
  ["lockd.queue.dead_letters", "dead"],
  ["lockd.queue.oldest_age_seconds", "oldestAgeSeconds"],
  ["lockd.queue.paused", "paused"],
] as const;

/** A former owner must not go on reporting these: sums over all servers would count them twice. */
const ownersGauges = [
  "lockd.lease.active",
  ...queueGauges.map(([name]) => name),
  "lockd.queue.truncated",
  "lockd.queue.waiters",
  "lockd.queue.consumers",
  "lockd.txn.pending",
  "lockd.txn.stuck",
  "lockd.txn.prepared.age_seconds",
] as const;

export async function sampleGauges(
  metrics: LockdMetrics,
  sources: GaugeSources,
  pacer: Pacer,
): Promise<void> {
  const lockd = sources.lockd();
  const ha = sources.ha?.();
  metrics.gauge("lockd.ha.active").set(lockd === undefined ? 0 : 1);
  metrics.gauge("lockd.ha.frame").set(ha?.frame ?? 0);
  metrics.gauge("lockd.ha.standby.lag").set(ha?.behindMs ?? 0);
  setIndexGauges(metrics, sources.indexBacklog());
  setLoadGauges(metrics, sources);
  setSecurityGauges(metrics, sources);
  setSpaceGauges(metrics, sources.space?.());
  metrics.gauge("lockd.storage.failed").set(healthOf({ ha }).isAlive ? 0 : 1);
  const fault = metrics.gauge("lockd.storage.fault");
  fault.reset();
  if (ha?.storeFault) fault.set({ lockd_error_code: ha.storeFault.code }, 1);
  try {
    const overview = lockd && (await overviewOf(lockd));
    // The first use of a queue's labels creates the series of all its counters.
    for (const { namespace, queue } of overview?.queues ?? []) {
      metrics.queueLabels(namespace, queue);
      await pacer.restIfDue();
    }
    setIslandGauges(metrics, overview);
    if (lockd !== undefined && overview !== undefined) setLockdGauges(metrics, lockd, overview);
    else for (const name of ownersGauges) metrics.gauge(name).reset();
  } catch (error) {
    // The scrape that reports a failed store must not fail with it.
    if (!(error instanceof LockdError)) throw error;
  }
}

/** An overview with more queues than a dashboard gets, and with the open transactions. */
async function overviewOf({ observation, queues, transactions }: MeteredEngine): Promise<Overview> {
  let overview = await observation.overview({ limit: 0 });
  if (overview.moreTransactions) {
    // The alerts on these must not be hidden by somebody's many ordinary transactions.
    const page = await transactions.list({ inDoubt: true, limit: 1_000 });
    const pending = await transactions.list({ state: "pending", limit: 1_000 });
    const found = [...overview.transactions, ...pending.transactions, ...page.transactions];
    const all = new Map(found.map((one) => [one.txnId, one]));
    overview = { ...overview, transactions: [...all.values()] };
  }
  if (!overview.moreQueues) return overview;
  const all: QueueSummary[] = [];
  for await (const one of queues.inTurn()) {
    if (all.length === gaugedQueuesMax) return { ...overview, queues: all };
    all.push(one);
  }
  return { ...overview, queues: all, moreQueues: false };
}

/** Absent where the space is not known: a zero would raise alerts. */
function setSpaceGauges(metrics: LockdMetrics, space: StoreSpace | undefined): void {
  for (const name of ["left", "warning"] as const) {
    const gauge = metrics.gauge(`lockd.storage.space.${name}.bytes`);
    if (space === undefined || !Number.isFinite(space.leftBytes)) gauge.remove();
    else gauge.set(Math.max(0, space[`${name}Bytes`]));
  }
}

function setSecurityGauges(metrics: LockdMetrics, sources: GaugeSources): void {
  const encryption = sources.encryption?.();
  const encrypted = metrics.gauge("lockd.storage.encrypted");
  // A standby has not opened the store, and must not report it as plaintext.
  if (sources.lockd() === undefined) encrypted.remove();
  else encrypted.set(encryption === undefined ? 0 : 1);
  metrics.gauge("lockd.storage.retired_keys").set(encryption?.retiredKeysInUse() ?? 0);
  const certificates = sources.certificates?.();
  if (certificates === undefined) return;
  const expiry = metrics.gauge("lockd.certificate.expiry.timestamp_seconds");
  const warning = metrics.gauge("lockd.certificate.warning.timestamp_seconds");
  for (const kind of ["server", "ca"] as const) {
    const labels = { lockd_certificate_kind: kind };
    const endsAtMs = certificates[`${kind}EndsAtMs`];
    expiry.set(labels, endsAtMs / 1000);
    warning.set(labels, Math.floor((endsAtMs - certificates[`${kind}WarningMs`]) / 1000));
  }
  metrics.gauge("lockd.denylist.serials").set(certificates.deniedSerials);
  metrics.gauge("lockd.client.certificates.expiring").set(sources.expiringClients?.() ?? 0);
}

/** A gauge whose source could not be read keeps its last value: unknown is not zero. */
function setLockdGauges(metrics: LockdMetrics, lockd: MeteredEngine, overview: Overview): void {
  const { counts, queues, transactions, trouble } = overview;
  const isRead = (part: OverviewTrouble["part"]) => trouble.every((one) => one.part !== part);
  const active = metrics.gauge("lockd.lease.active");
  if (overview.complete) active.set({ lockd_lease_kind: "lock" }, counts.keysHeld);
  if (isRead("queues")) {
    const messages = queues.reduce((sum, { inFlight }) => sum + inFlight, 0);
    active.set({ lockd_lease_kind: "queue_message" }, messages);
    metrics.gauge("lockd.queue.truncated").set(overview.moreQueues ? 1 : 0);
    for (const [name, field] of queueGauges) {
      const gauge = metrics.gauge(name);
      gauge.reset();
      for (const one of queues) {
        gauge.set(
          { lockd_namespace: one.namespace, lockd_queue: one.queue },
          Number(one[field] ?? 0),
        );
      }
    }
  }
  setConsumersGauges(metrics, queues, lockd.queues.consumers());
  if (!isRead("transactions")) return;
  const pending = transactions.filter(({ state }) => state === "pending").length;
  metrics.gauge("lockd.txn.pending").set(pending);
  metrics.gauge("lockd.txn.stuck").set(transactions.filter(({ inDoubt }) => inDoubt).length);
  const age = metrics.gauge("lockd.txn.prepared.age_seconds");
  age.reset();
  const prepared = transactions.filter((txn) => awaitedDecider(txn) !== undefined);
  // The oldest comes last, so that its age stays.
  for (const txn of prepared.sort((one, other) => other.updatedAtUnix - one.updatedAtUnix)) {
    const seconds = Math.floor(overview.nowUnixMs / 1000) - txn.updatedAtUnix;
    age.set({ lockd_txn_waits_for: txn.waitsFor ?? "" }, Math.max(0, seconds));
  }
}

/** Consumers wait at empty queues, which the overview omits, so they are counted separately. */
function setConsumersGauges(
  metrics: LockdMetrics,
  shown: readonly QueueSummary[],
  consumers: QueueConsumers,
): void {
  const gauge = metrics.gauge("lockd.queue.waiters");
  gauge.reset();
  for (const { namespace, queue } of shown) gauge.set(metrics.queueLabels(namespace, queue), 0);
  // `inc`, because queues beyond the label limit share one series.
  for (const { namespace, queue, waiting } of consumers.queues) {
    gauge.inc(metrics.queueLabels(namespace, queue), waiting);
  }
  metrics.gauge("lockd.queue.consumers").set(consumers.total);
}

function setIndexGauges(metrics: LockdMetrics, backlog: readonly IndexBacklog[]): void {
  const depth = metrics.gauge("lockd.index.queue.depth");
  const lag = metrics.gauge("lockd.index.queue.lag_ms");
  depth.reset();
  lag.reset();
  for (const one of backlog) {
    const labels = { lockd_namespace: metrics.namespaceLabel(one.namespace) };
    depth.inc(labels, one.depth);
    lag.set(labels, Math.max(0, one.lagMs));
  }
}

function setLoadGauges(metrics: LockdMetrics, sources: GaugeSources): void {
  const { inFlight, shedder } = sources;
  for (const kind of ["producer", "consumer", "ack"] as const) {
    metrics.gauge("lockd.lsf.queue.inflight").set({ lockd_queue_kind: kind }, inFlight.now[kind]);
  }
  metrics.gauge("lockd.lsf.lock.inflight").set(inFlight.now.lock);
  metrics.gauge("lockd.lsf.query.inflight").set(inFlight.now.query);
  metrics.gauge("lockd.qrf.state").set(qrfStateNumbers[shedder?.state ?? "disengaged"]);
  metrics.gauge("lockd.lsf.lag_ms").set(shedder?.sample?.lagMs ?? 0);
  const sample = shedder?.sample?.machine ?? sources.sampleMachine();
  metrics.gauge("lockd.lsf.rss.bytes").set(sample.rssBytes);
  metrics.gauge("lockd.lsf.goroutines").set(process.getActiveResourcesInfo().length);
  metrics.gauge("lockd.lsf.memory.percent").set(sample.memoryPercent);
  metrics.gauge("lockd.lsf.swap.bytes").set(sample.swapBytes);
  metrics.gauge("lockd.lsf.swap.percent").set(sample.swapPercent);
  metrics.gauge("lockd.lsf.cpu.percent").set(sample.cpuPercent);
  for (const { minutes, load, baseline, multiplier } of sample.windows) {
    const labels = { lockd_load_window: minutes };
    metrics.gauge("lockd.lsf.load").set(labels, load);
    metrics.gauge("lockd.lsf.load.baseline").set(labels, baseline);
    metrics.gauge("lockd.lsf.load.multiplier").set(labels, multiplier);
  }
}

/** Absent unless the server is an active island: a zero would raise alerts. */
const islandGauges = [
  "lockd.tc.leader.known",
  "lockd.tc.members",
  "lockd.tc.epoch",
  "lockd.tc.voters",
  "lockd.tc.voters.answering",
  "lockd.tc.island.up",
  "lockd.tc.island.lag",
  "lockd.tc.in_doubt",
  "lockd.tc.in_doubt.age_seconds",
  "lockd.tc.mark.age_seconds",
  "lockd.tc.mark.overdue_seconds",
] as const;

/** Sets the gauges of leader, voters and in-doubt transactions. A standby has no overview. */
export function setIslandGauges(metrics: LockdMetrics, overview: Overview | undefined): void {
  for (const name of islandGauges) {
    metrics.gauge(name).reset();
    metrics.gauge(name).remove({});
  }
  const status = overview?.islands;
  const leads = overview !== undefined && status?.leaderEndpoint === status?.selfEndpoint;
  metrics.gauge("lockd.tc.leader").set(leads ? 1 : 0);
  metrics.gauge("lockd.tc.term").set(status?.term ?? 0);
  if (overview === undefined || status === undefined) return;
  const { voters, responding } = quorumOf(status);
  metrics.gauge("lockd.tc.leader.known").set(status.leaderEndpoint === undefined ? 0 : 1);
  metrics.gauge("lockd.tc.members").set(status.members.length);
  metrics.gauge("lockd.tc.epoch").set(status.config?.epoch ?? 0);
  metrics.gauge("lockd.tc.voters").set(voters);
  metrics.gauge("lockd.tc.voters.answering").set(responding);
  for (const { backendHash, reachable, lag } of status.islands) {
    const labels = { lockd_txn_backend_hash: backendHash };
    metrics.gauge("lockd.tc.island.up").set(labels, reachable ? 1 : 0);
    metrics.gauge("lockd.tc.island.lag").set(labels, lag);
  }
  const nowUnix = Math.floor(overview.nowUnixMs / 1000);
  // The overview lists only the oldest transactions. The island's own count includes all, but is a
  // few seconds old.
  const since = overview.transactions.flatMap(
    (one) => (one.shared && one.inDoubt && one.inDoubtSinceUnix) || [],
  );
  const own = status.islands.find(({ backendHash }) => backendHash === status.backendHash);
  const counted = overview.moreTransactions ? (own?.inDoubt ?? 0) : 0;
  metrics.gauge("lockd.tc.in_doubt").set(Math.max(since.length, counted));
  metrics.gauge("lockd.tc.in_doubt.age_seconds").set(nowUnix - Math.min(nowUnix, ...since));
  const { votesFrom = 0, retentionSeconds = 0 } = status;
  if (votesFrom > 0) metrics.gauge("lockd.tc.mark.age_seconds").set(nowUnix - votesFrom);
  // Without a watermark, the first one has been due at least since this server started.
  const overdue = votesFrom > 0 ? nowUnix - votesFrom - retentionSeconds : overview.uptimeMs / 1000;
  metrics.gauge("lockd.tc.mark.overdue_seconds").set(Math.max(0, Math.floor(overdue)));
}
