/** What the checker of priorities excuses. */
import { expect, test } from "vitest";
import { checkPriority } from "./delivery-checks.ts";
import { QueueHistory } from "./history.ts";
import type { QueueOperation } from "./queue-network.ts";

function operation(verb: string, atTime: number, about: object, response: unknown = []) {
  const times = { invokedAt: atTime, returnedAt: atTime + 5 };
  const outcome = { kind: "ok", response };
  return { verb, ...times, about: { queue: "q", ...about }, outcome } as unknown as QueueOperation;
}

const enqueue = (messageId: string, priority: number) =>
  operation("enqueue", 0, { priority, delaySeconds: 0 }, { messageId, duplicate: false });
const dequeue = (messageId: string, atTime: number, pageSize: number) =>
  operation("dequeue", atTime, { pageSize }, [{ messageId, fencingToken: 1 }]);
const rate = (atTime: number, about = {}) =>
  operation("configure", atTime, { rate: "5/s", ...about });

test.each([
  ["a page beside a new rate", 3, [rate(11)], 0],
  ["two consumers beside a new rate", 1, [rate(11), operation("dequeue", 12, {})], 0],
  ["a single message beside a new rate", 1, [rate(11)], 1],
  ["a page beside the rate of another queue", 3, [rate(11, { queue: "other" })], 1],
  ["a page beside the end of a rate", 3, [rate(11, { rate: "none" })], 1],
  ["a page under a rate that was set before", 3, [rate(2)], 1],
])("a message that overtakes in %s", (_title, pageSize, others, reportCount) => {
  const overtaking = [dequeue("low", 10, pageSize), dequeue("high", 30, 1)];
  const history = new QueueHistory([
    enqueue("low", 0),
    enqueue("high", 9),
    ...overtaking,
    ...others,
  ]);
  const reports: string[] = [];
  checkPriority({ history }, (property) => void reports.push(property));
  expect(reports).toHaveLength(reportCount);
});
