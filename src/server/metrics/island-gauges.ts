/** The gauges of leader, voters and what is in doubt. */
import { quorumOf } from "../../api/island-health.ts";
import type { Overview } from "../../api/observation.ts";
import type { LockdMetrics } from "./lockd-metrics.ts";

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

/** A standby has no overview. */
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
  const { voters, answering } = quorumOf(status);
  metrics.gauge("lockd.tc.leader.known").set(status.leaderEndpoint === undefined ? 0 : 1);
  metrics.gauge("lockd.tc.members").set(status.members.length);
  metrics.gauge("lockd.tc.epoch").set(status.config?.epoch ?? 0);
  metrics.gauge("lockd.tc.voters").set(voters);
  metrics.gauge("lockd.tc.voters.answering").set(answering);
  for (const { backendHash, reachable, lag } of status.islands) {
    const labels = { lockd_txn_backend_hash: backendHash };
    metrics.gauge("lockd.tc.island.up").set(labels, reachable ? 1 : 0);
    metrics.gauge("lockd.tc.island.lag").set(labels, lag);
  }
  const nowUnix = Math.floor(overview.nowUnixMs / 1000);
  // The overview has the oldest transactions only; the island counts all, every few seconds.
  const since = overview.transactions.flatMap((one) => (one.inDoubt && one.inDoubtSinceUnix) || []);
  const own = status.islands.find(({ backendHash }) => backendHash === status.backendHash);
  const counted = overview.moreTransactions ? (own?.inDoubt ?? 0) : 0;
  metrics.gauge("lockd.tc.in_doubt").set(Math.max(since.length, counted));
  metrics.gauge("lockd.tc.in_doubt.age_seconds").set(nowUnix - Math.min(nowUnix, ...since));
  const { votesFrom = 0, retentionSeconds = 0 } = status;
  if (votesFrom > 0) metrics.gauge("lockd.tc.mark.age_seconds").set(nowUnix - votesFrom);
  // The first mark has been due since this server started, at least.
  const overdue = votesFrom > 0 ? nowUnix - votesFrom - retentionSeconds : overview.uptimeMs / 1000;
  metrics.gauge("lockd.tc.mark.overdue_seconds").set(Math.max(0, Math.floor(overdue)));
}
