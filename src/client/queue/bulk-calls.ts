/** Queue operations that take many calls: listing, changing dead letters, enqueueing in bulk. */
import { LockdApiError } from "../../api/errors.ts";
import type { LockdCall } from "../../api/lockd.ts";
import { pagesOf } from "../../api/pages.ts";
import type { QueueAddress, QueueListRequest, QueueSummary, Queues } from "../../api/queues.ts";

/** Lists all queues, or the named one, and checks them for lost payloads. */
export async function checkedQueues(
  queues: Pick<Queues, "list">,
  address: QueueAddress,
  call: LockdCall = {},
): Promise<readonly QueueSummary[]> {
  try {
    return await listedQueues(queues, { ...address, checkPayloads: true }, call);
  } catch (error) {
    // Older servers reject `checkPayloads`.
    if (!(error instanceof LockdApiError) || error.code !== "invalid_body") throw error;
    return await listedQueues(queues, address, call);
  }
}

export async function listedQueues(
  queues: Pick<Queues, "list">,
  request: QueueListRequest,
  call: LockdCall,
): Promise<readonly QueueSummary[]> {
  const all: QueueSummary[] = [];
  const read = (cursor: string | undefined) => queues.list({ ...request, cursor }, call);
  for await (const page of pagesOf(read)) all.push(...page.queues);
  return all;
}
