/** The table of `queue ls`. Scripts may cut it by position, so new columns go last. */
import type { QueueSummary } from "../../api/queues.ts";
import { spanText } from "../../platform/text.ts";
import { table } from "../output/plain-text.ts";
import { countText, deliveryText, keepText, runningText, workersText } from "./queue-output.ts";

export function queueTable(queues: readonly QueueSummary[]): string {
  const head = ["NAMESPACE", "QUEUE", "READY", "DELAYED", "IN FLIGHT", "DEAD", "OLDEST"];
  const rows = queues.map((one) => [
    one.namespace,
    one.queue,
    countText(one, "ready"),
    countText(one, "delayed"),
    countText(one, "inFlight"),
    countText(one, "dead"),
    one.oldestAgeSeconds === undefined ? "-" : spanText(one.oldestAgeSeconds * 1000),
  ]);
  const more = {
    DELIVERY: deliveryText,
    KEEP: keepText,
    WORKERS: workersText,
    RUNNING: runningText,
    RETRYING: (one: QueueSummary) => countText(one, "retrying"),
  };
  for (const [title, textOf] of Object.entries(more)) {
    const cells = queues.map((one) => textOf(one));
    if (cells.join("") === "") continue;
    head.push(title);
    for (const [at, row] of rows.entries()) row.push(cells[at] || "-");
  }
  return table(head, rows);
}
