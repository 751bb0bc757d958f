/** `lockd extend --progress`. Under `set -e` an error would fail the job, so most are warnings. */
import type { LockdCall } from "../../api/call.ts";
import { progressBytesMax, storableJson } from "../../api/job-outcomes.ts";
import { type JsonText, parsePassThrough } from "../../api/json-text.ts";
import type { ExtendRequest, ExtendResult, Queues } from "../../api/queues.ts";
import { reasonOf } from "../../api/usage-error.ts";
import { meansMessageLost, withCurrentEtag } from "../../client/queue/message-fields.ts";
import { runLeasesVariable } from "../../runner/process/process-tree.ts";
import { noteOnce } from "../output/output.ts";

function warn(why: string): undefined {
  noteOnce(`the progress is dropped: ${why}`, true);
}

function progressInput(text: string): JsonText | undefined {
  try {
    // `parsePassThrough` trusts its input.
    JSON.parse(text);
  } catch (error) {
    return warn(`--progress is not JSON: ${reasonOf(error)}`);
  }
  return storableJson(parsePassThrough(text), progressBytesMax, warn);
}

/**
 * Extends a lease together with the progress.
 * @returns undefined after a failure that concerns only the progress, because a worker extends the
 * lease anyway
 */
export async function extendWithProgress(
  connect: () => Promise<Pick<Queues, "extend">>,
  request: ExtendRequest,
  progressText: string,
  call: LockdCall,
): Promise<ExtendResult | undefined> {
  const fields = { ...request, progress: progressInput(progressText) };
  try {
    const queues = await connect();
    // A report needs no etag, but --extend does, and a worker keeps changing it.
    const result = await withCurrentEtag(fields, (current) => queues.extend(current, call));
    if (result.droppedProgress !== undefined) warn(result.droppedProgress);
    return result;
  } catch (error) {
    const hasWorker = process.env[runLeasesVariable]?.split(":").includes(request.leaseId ?? "");
    const isOnlyProgress = hasWorker && request.extendBySeconds === undefined;
    if (!isOnlyProgress || meansMessageLost(error) || call.signal?.aborted) throw error;
    return warn(reasonOf(error));
  }
}
