/** Queue listings and lost-payload warnings, shared by `queue ls`, `doctor` and `work`. */
import type { QueueSummary } from "../../api/queues.ts";

/** One warning for each queue that has lost payloads. */
export function lostPayloadLines(queues: readonly QueueSummary[]): readonly string[] {
  return queues.flatMap(({ namespace, queue, lostPayloads = 0 }) => {
    if (lostPayloads === 0) return [];
    const what = lostPayloads === 1 ? "payload" : "payloads";
    const where = `lockd queue dlq ls ${queue} -n ${namespace}`;
    return [`the store has lost ${lostPayloads} ${what} of queue ${queue}; see ${where}`];
  });
}

/** A count, followed by `+` when it is only a lower bound. */
export function counted(
  queue: QueueSummary,
  name: "ready" | "delayed" | "inFlight" | "dead",
): string {
  const kind = name === "dead" ? "dead" : "messages";
  return `${queue[name]}${queue.atLeast?.includes(kind) === true ? "+" : ""}`;
}

// Forwarding
export { checkedQueues } from "../../client/queue/bulk-calls.ts";
