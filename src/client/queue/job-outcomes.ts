/** Looking up finished jobs and waiting for them, for the library and the commands. */
import { escapeControls } from "../../api/control-characters.ts";
import { failure, LockdApiError } from "../../api/errors.ts";
import type { FinishedJob, OutcomeRequest } from "../../api/job-outcomes.ts";
import { plainJson } from "../../api/json-text.ts";
import { reasonText } from "../../api/last-error.ts";
import type { Lockd, LockdCall } from "../../api/lockd.ts";
import type { Queues } from "../../api/queues.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { limitedSignal } from "../calls/call-options.ts";
import { doublingPauses } from "../retry/backoff.ts";
import { giveUp, type RetryPolicy, retry, retryAfter } from "../retry/retry.ts";
import { shownMessage } from "./bulk-calls.ts";
import { mayRetry } from "./reconnect.ts";

/** Seconds of one call's wait. It is short enough for the timeouts of any call, and of proxies. */
const pollSeconds = 2;

const outagePauseMs = doublingPauses(100, 2_000);

/** Lookups of a message that is neither queued nor finished: it is staged, or has just moved. */
const lookupsMax = 3;

/** A job that has finished, or else its message. @throws message_not_found */
export async function shownJob(
  { queues, observation }: Pick<Lockd, "queues" | "observation">,
  request: OutcomeRequest,
  call: LockdCall,
): Promise<FinishedJob | Awaited<ReturnType<typeof shownMessage>>> {
  for (let lookups = 1; ; lookups += 1) {
    try {
      const { finished } = await queues.outcome(request, call);
      return finished ?? (await shownMessage(observation, request, call));
    } catch (error) {
      if (!(error instanceof LockdApiError)) throw error;
      if (error.code === "outcome_not_found") throw failure("message_not_found", error.detail);
      if (error.code !== "message_not_found" || lookups === lookupsMax) throw error;
    }
  }
}

/**
 * The job once it is done. After the first response, outages are waited out; `call.timeoutMs`
 * limits the whole wait.
 * @throws job_dead, job_cancelled, outcome_not_found, timeout
 */
export async function waitForJob(
  queues: Pick<Queues, "outcome">,
  clock: ClientClock,
  request: OutcomeRequest,
  { timeoutMs, ...call }: LockdCall,
): Promise<FinishedJob> {
  const { signal, done } = limitedSignal(clock, { ...call, timeoutMs }, "wait");
  const ask = (waitSeconds: number) =>
    queues.outcome({ ...request, waitSeconds }, { ...call, signal });
  const policy: RetryPolicy = (error, failures) =>
    !signal?.aborted && mayRetry(error) ? retryAfter(outagePauseMs(failures)) : giveUp(error);
  try {
    let { finished } = await ask(0);
    while (finished === undefined) {
      ({ finished } = await retry(() => ask(pollSeconds), { clock, signal, policy }));
    }
    return doneJob(request, finished);
  } finally {
    done();
  }
}

/** What to tell a waiter, who would otherwise take the job for one without a result. */
export function droppedResultText({ queue }: OutcomeRequest, job: FinishedJob): string | undefined {
  const { messageId, droppedResult: why } = job;
  return (
    why &&
    `job ${messageId} of ${queue} is done, but its result was dropped: ${escapeControls(why)}`
  );
}

/** @throws job_dead, job_cancelled */
export function doneJob({ queue }: OutcomeRequest, job: FinishedJob): FinishedJob {
  const name = `job ${job.messageId} of ${queue}`;
  if (job.state === "done") return job;
  if (job.state === "cancelled") throw failure("job_cancelled", `${name} was cancelled`);
  const cause = plainJson(job.lastError);
  throw failure("job_dead", `${name} is dead: ${reasonText(cause)}`, { cause });
}
