/** Whether the backlog of a queue grows, or when it will be gone. */
import type { QueueName } from "../source/dashboard-source.ts";
import { historyMsMax, pointsOf, type QueuePoint } from "./queue-history.ts";
import type { ServerState } from "./state.ts";

export type BacklogTrend =
  | { readonly kind: "unknown" | "none" | "level" }
  | { readonly kind: "grows"; readonly perMinute: number }
  | { readonly kind: "shrinks"; readonly perMinute: number; readonly goneInMs: number };

/** The shortest period follows a change soon; the longer ones find a slow one. */
const periodsMs = [30_000, 120_000, historyMsMax];

/** A trend takes so many samples and messages, and explains this share of the variance. */
const samplesMin = 4;
const changeMin = 3;
const explainedMin = 0.5;

const batchShareMin = 0.75;

export function backlogTrend({ history, phase }: ServerState, queue: QueueName): BacklogTrend {
  const all = pointsOf(history, queue);
  const { backlog, toMs: nowMs = 0 } = all.at(-1) ?? {};
  if (phase !== "live" || backlog === undefined) return { kind: "unknown" };
  if (backlog === 0) return { kind: "none" };
  const points = afterBatch(all.slice(all.findLastIndex((point) => !point.backlog) + 1));
  let perMsMax = Number.POSITIVE_INFINITY;
  for (const periodMs of periodsMs) {
    const recent = points.filter(({ toMs }) => toMs >= nowMs - periodMs);
    if (recent.length < samplesMin) continue;
    const { perMs, explained, range } = fittedLine(recent);
    if (range >= changeMin && explained >= explainedMin && Math.abs(perMs) < perMsMax) {
      const perMinute = Math.abs(perMs) * 60_000;
      if (perMs > 0) return { kind: "grows", perMinute };
      return { kind: "shrinks", perMinute, goneInMs: backlog / -perMs };
    }
    // A faster trend would have shown in this period, so one that a longer period finds is over.
    perMsMax = Math.min(perMsMax, Math.max(changeMin, range) / periodMs);
  }
  return { kind: points.length < samplesMin ? "unknown" : "level" };
}

/** One batch is no growth: if a single step makes most of all increases, only the rest counts. */
function afterBatch(points: readonly QueuePoint[]): readonly QueuePoint[] {
  const increases = points.map(({ backlog = 0 }, at) =>
    Math.max(0, backlog - (points[at - 1]?.backlog ?? backlog)),
  );
  const largest = Math.max(...increases);
  const isBatch =
    largest >= changeMin && largest > batchShareMin * increases.reduce((sum, one) => sum + one);
  return isBatch ? points.slice(increases.indexOf(largest)) : points;
}

/** By least squares. */
function fittedLine(points: readonly QueuePoint[]) {
  const mean = (of: (point: QueuePoint) => number): number =>
    points.reduce((sum, point) => sum + of(point), 0) / points.length;
  const meanMs = mean(({ toMs }) => toMs);
  const meanBacklog = mean(({ backlog = 0 }) => backlog);
  const covariance = mean(({ toMs, backlog = 0 }) => (toMs - meanMs) * (backlog - meanBacklog));
  const perMs = covariance / mean(({ toMs }) => (toMs - meanMs) ** 2);
  const explained = (perMs * covariance) / mean(({ backlog = 0 }) => (backlog - meanBacklog) ** 2);
  const backlogs = points.map(({ backlog = 0 }) => backlog);
  return { perMs, explained, range: Math.max(...backlogs) - Math.min(...backlogs) };
}
