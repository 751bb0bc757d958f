import { expect, onTestFinished, test, vi } from "vitest";
import { startConsumers } from "../../../src/index.ts";
import { queueFixture } from "./queue-fixture.ts";

type Client = ReturnType<typeof queueFixture>["client"];

const calls = {
  enqueue: (client: Client, options: object) => client.enqueue("q", "x", options),
  consumer: async (client: Client, options: object) =>
    startConsumers(client, [{ queue: "q", handler() {}, ...options }]).stop(),
  schedule: (client: Client, options: object) =>
    client.schedules.add("n", { cron: "@daily", queue: "q", ...options }),
};

async function warningsOf(call: keyof typeof calls, options: object): Promise<unknown[]> {
  const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  onTestFinished(() => warn.mockRestore());
  await calls[call](queueFixture().client, options);
  return warn.mock.calls.map(([text]) => text);
}

test.each<[keyof typeof calls, string, string]>([
  ["enqueue", "backoff", "retryDelayMs"],
  ["enqueue", "deduplication", "unique"],
  ["enqueue", "jobId", "unique"],
  ["enqueue", "removeOnComplete", "Keep"],
  ["consumer", "maxAttempts", "pass maxAttempts to enqueue"],
  ["consumer", "limiter", "setRate"],
  ["schedule", "data", "use payload"],
  ["schedule", "expireInSeconds", "ttlMs"],
  ["schedule", "groups", "did you mean group?"],
  ["schedule", "startDate", "a schedule ignores it"],
])("%s works with %s, and warns of it", async (call, name, advice) => {
  expect(await warningsOf(call, { [name]: 1 })).toEqual([expect.stringContaining(advice)]);
});

test("a name beside the option that it resembles gets no warning", async () => {
  expect(await warningsOf("enqueue", { jobKey: "a", dedupeKey: "a", region: "eu" })).toEqual([]);
});

test.each<[keyof typeof calls, string, string]>([
  ["consumer", "timeoutMs", "use limitMs"],
  ["enqueue", "singletonKey", "use unique"],
])("%s still refuses %s, and names the right option", async (call, name, advice) => {
  await expect(warningsOf(call, { [name]: 1 })).rejects.toThrow(advice);
});

test("a job's data after its name, in place of the options, gets a warning", async () => {
  expect(await warningsOf("enqueue", { to: "ada" })).toEqual([expect.stringContaining("not sent")]);
});
