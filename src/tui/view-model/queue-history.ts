/** The backlog, arrivals and completions of a server's queues over the last ten minutes. */
import type { QueueSummary } from "../../api/queues.ts";
import { type QueueName, queueId, type Snapshot } from "../source/dashboard-source.ts";

export const historyMsMax = 600_000;

/** Faster polls share a sample, which bounds the memory. */
const sampleMsMin = 1_000;

/** Messages that arrived, and that were completed. */
export interface QueueTally {
  readonly in: number;
  readonly out: number;
}

/** By queue id. */
export type Tallies = ReadonlyMap<string, QueueTally>;

interface QueueCounts {
  /** Messages that are ready or wait for a retry. */
  readonly backlog: number;
  /** All its messages and dead letters. */
  readonly total: number;
}

interface Sample {
  /** The end of the sample before or, after time without data, the same as `toMs`. */
  readonly fromMs: number;
  readonly toMs: number;
  /** By queue id; undefined for a queue that was too long to count. */
  readonly counts: ReadonlyMap<string, QueueCounts | undefined>;
  /** The namespaces (empty: all) in which an unlisted queue was empty; undefined: none. */
  readonly completeIn: readonly string[] | undefined;
  readonly tallies: Tallies | undefined;
  /** True if `tallies` has only the arrivals that polls have seen. */
  readonly isLowerBound: boolean;
}

export interface QueueHistory {
  /** Oldest first. */
  readonly samples: readonly Sample[];
  /** Since the last sample; undefined if events may have been missed. */
  readonly tallies: Tallies | undefined;
}

/** One queue in one sample. What is undefined is unknown, which is not the same as zero. */
export interface QueuePoint extends Pick<Sample, "fromMs" | "toMs" | "isLowerBound"> {
  readonly backlog: number | undefined;
  /** Per second. */
  readonly inRate: number | undefined;
  readonly outRate: number | undefined;
}

export function addTallies(history: QueueHistory, more: Tallies | undefined): QueueHistory {
  if (history.tallies === undefined || more === undefined)
    return { ...history, tallies: undefined };
  const tallies = new Map(history.tallies);
  for (const [id, tally] of more) {
    const before = tallies.get(id) ?? { in: 0, out: 0 };
    tallies.set(id, { in: before.in + tally.in, out: before.out + tally.out });
  }
  return { ...history, tallies };
}

interface Poll {
  readonly snapshot: Snapshot;
  readonly nowMs: number;
  readonly namespaces: readonly string[];
  /** False if polls have failed or were not made since the one before. */
  readonly isContinuous: boolean;
  readonly hasEvents: boolean;
}

export function addPoll(before: QueueHistory, poll: Poll): QueueHistory {
  const { snapshot, nowMs, namespaces, isContinuous, hasEvents } = poll;
  const { arrivals, list, moreQueues, trouble } = snapshot;
  const isLowerBound = arrivals !== undefined;
  const seen = [...(arrivals ?? [])].map(([id, count]) => [id, { in: count, out: 0 }] as const);
  // When a server starts or stops on the store, both ways of counting apply, or neither.
  const { tallies } = addTallies(before, hasEvents === isLowerBound ? undefined : new Map(seen));
  const samples = before.samples.filter(({ toMs }) => toMs > nowMs - historyMsMax && toMs <= nowMs);
  const last = isContinuous ? samples.at(-1) : undefined;
  if (last !== undefined && nowMs - last.toMs < sampleMsMin) return { samples, tallies };
  const paged = list?.items.flatMap((row) => (row.kind === "queue" ? row.item : [])) ?? [];
  const isComplete = !moreQueues && !trouble.some(({ part }) => part === "queues");
  const sample: Sample = {
    fromMs: last?.toMs ?? nowMs,
    toMs: nowMs,
    counts: new Map([...paged, ...snapshot.queues].map((one) => [queueId(one), countsOf(one)])),
    completeIn: isComplete ? namespaces : undefined,
    tallies: last && tallies,
    isLowerBound,
  };
  return { samples: [...samples, sample], tallies: new Map() };
}

function countsOf(queue: QueueSummary): QueueCounts | undefined {
  const { ready, retrying = 0, delayed, inFlight, dead, atLeast } = queue;
  if (atLeast?.includes("messages")) return undefined;
  return { backlog: ready + retrying, total: ready + delayed + inFlight + dead };
}

/** A screen asks several times for each frame. */
const knownPoints = new WeakMap<readonly Sample[], Map<string, readonly QueuePoint[]>>();

/** Oldest first. */
export function pointsOf({ samples }: QueueHistory, queue: QueueName): readonly QueuePoint[] {
  const known = knownPoints.get(samples) ?? new Map<string, readonly QueuePoint[]>();
  const id = queueId(queue);
  const countsIn = ({ counts, completeIn }: Sample): QueueCounts | undefined => {
    const isComplete = completeIn?.length === 0 || completeIn?.includes(queue.namespace);
    return isComplete && !counts.has(id) ? { backlog: 0, total: 0 } : counts.get(id);
  };
  const pointOf = (sample: Sample, at: number): QueuePoint => {
    const { fromMs, toMs, tallies, isLowerBound } = sample;
    const [previous, counts] = [samples[at - 1], countsIn(sample)];
    let tally = tallies && (tallies.get(id) ?? { in: 0, out: 0 });
    if (tally && isLowerBound)
      tally = inferredTally(tally.in, previous && countsIn(previous), counts);
    const inRate = tally && (tally.in * 1000) / (toMs - fromMs);
    const outRate = tally && (tally.out * 1000) / (toMs - fromMs);
    return { fromMs, toMs, isLowerBound, backlog: counts?.backlog, inRate, outRate };
  };
  const points = known.get(id) ?? samples.map(pointOf);
  knownPoints.set(samples, known.set(id, points));
  return points;
}

/** What has arrived, and has not added to the queue's length, has left it. */
function inferredTally(
  arrivals: number,
  before: QueueCounts | undefined,
  after: QueueCounts | undefined,
): QueueTally | undefined {
  if (before === undefined || after === undefined) return undefined;
  const growth = after.total - before.total;
  return { in: Math.max(arrivals, growth), out: Math.max(0, arrivals - growth) };
}
