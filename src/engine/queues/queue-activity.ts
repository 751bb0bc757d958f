/** A queue's workers and running jobs, from its messages in flight and this process's memory. */
import type { LongJobs, QueueActivity, WorkerCount } from "../../api/queue-workers.ts";
import type { SteppedClock } from "../../ports/clock.ts";
import type { EnginePorts } from "../../ports/engine-ports.ts";
import { shiftPeriod } from "../time/clock-steps.ts";
import { toSeconds } from "../time/seconds.ts";
import { birthOf } from "../txn-ids.ts";
import type { LiveQueue } from "./live-queue.ts";
import type { Message } from "./message.ts";
import type { QueueDirectory } from "./queue-directory.ts";
import type { QueueRecords } from "./queue-records.ts";
import type { RunningJob } from "./ready-set.ts";
import { workerAbsenceMsMax } from "./recent-workers.ts";

interface ActivityDependencies extends Pick<EnginePorts, "store" | "clock"> {
  readonly records: QueueRecords;
  readonly directory: QueueDirectory;
}

type Head = Message & { readonly messageId: string };

/** A job may hang once it has run for so many visibility timeouts, and at least so long. */
const longJob = { timeouts: 10, msMin: 60_000 };

/**
 * When a delivery began, to the second. Its lease id says so: that is made for each delivery, in
 * every release, and an extension keeps it.
 */
export function startMsOf(leaseId: string, clock: SteppedClock): number {
  const madeMs = birthOf(leaseId) * 1000;
  const nowMs = clock.wallMs();
  const { endsMs } = shiftPeriod({ writtenMs: madeMs, endsMs: madeMs }, clock.steps ?? [], nowMs);
  return Math.min(endsMs, nowMs);
}

export function workerCount(
  { store, directory }: ActivityDependencies,
  queue: LiveQueue,
  running: readonly RunningJob[],
): WorkerCount {
  const holders = running.map(({ owner }) => owner);
  const { size } = new Set([...holders, ...queue.consumers.owners(), ...queue.workers.names()]);
  const hasSeenAll = store.capabilities.exclusive && directory.observedMs >= workerAbsenceMsMax;
  if (hasSeenAll && !queue.workers.isFull) return { workers: size };
  return size === 0 ? { workersAtLeast: true } : { workers: size, workersAtLeast: true };
}

/** @throws store errors */
export async function activityOf(
  deps: ActivityDependencies,
  queue: LiveQueue,
  running: readonly RunningJob[],
  head: Head | undefined,
): Promise<QueueActivity> {
  const { store, clock, directory } = deps;
  const { exclusive } = store.capabilities;
  if (!exclusive) await noticeOthers(deps, queue, running, head);
  const known = { ...workerCount(deps, queue, running), ...runningTimes(running, clock) };
  const { absentMs } = queue.workers;
  if (head === undefined || known.workers || absentMs < workerAbsenceMsMax) return known;
  const readyMs = clock.wallMs() - Math.max(head.notVisibleUntilMs, queue.config.nextDeliveryMs);
  // A server knows nothing of the workers that its predecessor had.
  const unservedMs = Math.min(readyMs, absentMs, exclusive ? directory.observedMs : readyMs);
  return unservedMs < 0 ? known : { ...known, unservedSeconds: toSeconds(unservedMs) };
}

/** Another process's worker shows only by the messages that it holds, or has taken since. */
async function noticeOthers(
  { records, clock }: ActivityDependencies,
  { workers, target }: LiveQueue,
  running: readonly RunningJob[],
  head: Head | undefined,
): Promise<void> {
  const last = workers.lastHead;
  workers.lastHead = head && {
    messageId: head.messageId,
    attempts: head.attempts,
    expiresAtMs: head.expiresAtMs ?? Number.POSITIVE_INFINITY,
  };
  for (const { owner } of running) workers.saw(owner);
  if (running.length > 0 || last === undefined || last.expiresAtMs <= clock.wallMs()) return;
  const { messageId } = last;
  const now =
    messageId === head?.messageId ? head : (await records.read({ ...target, messageId }))?.message;
  if (now?.attempts !== last.attempts) workers.saw();
}

function runningTimes(running: readonly RunningJob[], clock: SteppedClock): QueueActivity {
  if (running.length === 0) return {};
  const nowMs = clock.wallMs();
  let longestMs = 0;
  let count = 0;
  let longest: Omit<LongJobs, "count"> | undefined;
  for (const { messageId, leaseId, owner, visibilityMs } of running) {
    const ms = nowMs - startMsOf(leaseId, clock);
    longestMs = Math.max(longestMs, ms);
    if (ms < Math.max(longJob.msMin, longJob.timeouts * visibilityMs)) continue;
    count += 1;
    const runningSeconds = toSeconds(ms);
    if (runningSeconds > (longest?.runningSeconds ?? 0))
      longest = { messageId, owner, runningSeconds };
  }
  return {
    runningSeconds: toSeconds(longestMs),
    ...(longest && { longJobs: { count, ...longest } }),
  };
}
