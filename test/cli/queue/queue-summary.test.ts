/** Warnings about payloads that the store has lost. */
import { expect, test } from "vitest";
import type { QueueListRequest, QueueSummary } from "../../../src/api/queues.ts";
import { lostPayloadLines } from "../../../src/cli/queue/queue-output.ts";
import { checkedQueues } from "../../../src/client/queue/bulk-calls.ts";

const summary = (queue: string, lostPayloads?: number): QueueSummary => ({
  namespace: "n",
  queue,
  ready: 1,
  delayed: 0,
  inFlight: 0,
  dead: 0,
  oldestAgeSeconds: 1,
  lostPayloads,
});

test("a line for each queue that lost some", () => {
  expect(lostPayloadLines([summary("a"), summary("b", 1), summary("c", 2)])).toEqual([
    "the store has lost 1 payload of queue b; see lockd queue dlq ls b -n n",
    "the store has lost 2 payloads of queue c; see lockd queue dlq ls c -n n",
  ]);
});

test("every page of queues is checked", async () => {
  const requests: QueueListRequest[] = [];
  const list = async (request: QueueListRequest) => {
    requests.push(request);
    const isFirst = request.cursor === undefined;
    return { queues: [summary(isFirst ? "a" : "b")], cursor: isFirst ? "next" : undefined };
  };
  const found = await checkedQueues({ list }, { namespace: "n" });
  expect(found.map(({ queue }) => queue)).toEqual(["a", "b"]);
  expect(requests.map(({ checkPayloads }) => checkPayloads)).toEqual([true, true]);
});
