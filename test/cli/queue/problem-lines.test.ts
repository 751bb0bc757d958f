/** The notes below the table of `queue ls`. */
import { expect, onTestFinished, test } from "vitest";
import type { QueueSummary } from "../../../src/api/queues.ts";
import { problemLines } from "../../../src/cli/queue/queue-problems.ts";
import { testEngine } from "../../support/test-engine.ts";

function summary(queue: string, more: Partial<QueueSummary>): QueueSummary {
  const counts = { ready: 0, delayed: 0, inFlight: 0, dead: 0, workers: 0 };
  return { namespace: "n", queue, ...counts, oldestAgeSeconds: undefined, ...more };
}

function linesOf(queues: readonly QueueSummary[]) {
  const { engine } = testEngine();
  onTestFinished(() => engine.close());
  return problemLines(engine, {}, {}, queues);
}

test("each kind of advice is given once, with the command for the oldest problem", async () => {
  const unserved = Array.from({ length: 1_000 }, (_, at) =>
    summary(`q${at}`, { ready: 1, unservedSeconds: 60 + at }),
  );
  const failing = ["a", "b"].map((name) => summary(name, { retrying: 2 }));
  const lines = await linesOf([...failing, ...unserved]);
  expect(lines[0]).toBe("stuck: n/q999: 1 ready, and no worker takes it (for 17m 39s)");
  expect(lines.slice(5)).toEqual([
    "and 995 more like these; see lockd queue ls QUEUE -n NAMESPACE",
    "next: start a worker: lockd work q999 -n n -- COMMAND",
    "failing: n/a: 2 jobs have failed and wait for a retry",
    "failing: n/b: 2 jobs have failed and wait for a retry",
    "next: repair the cause, then: lockd queue retry a -n n --all",
  ]);
});

test("a queue that was named gets all its problems", async () => {
  const { engine, clock } = testEngine();
  onTestFinished(() => engine.close());
  for (let at = 0; at < 7; at += 1) {
    await engine.schedules.add({ name: `s${at}`, cron: "* * * * *", queue: "reports" });
  }
  await clock.advance(300_000);
  const lines = await problemLines(engine, { queue: "reports" }, {});
  expect(lines.map((line) => line.split(":")[0])).toEqual([...Array(7).fill("stuck"), "next"]);
});

test.for<[Partial<QueueSummary>, string]>([
  [{ retrying: 1 }, "1 job has failed and waits"],
  [{ retrying: 1, ready: 3 }, "at least 1 job has failed and waits"],
  [{ retrying: 2, atLeast: ["messages"] }, "at least 2 jobs have failed and wait"],
])("with %o: %s", async ([counts, text]) => {
  expect((await linesOf([summary("a", counts)]))[0]).toBe(`failing: n/a: ${text} for a retry`);
});
