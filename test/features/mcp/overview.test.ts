/** The tool `overview`, when counting has stopped early. */
import { expect, onTestFinished, test, vi } from "vitest";
import { Holdings } from "../../../src/features/mcp/agent.ts";
import { overview } from "../../../src/features/mcp/overview.ts";
import { openLockd } from "../../../src/index.ts";

test.for([
  ["messages", "at least 1 ready, at least 0 taken, at least 0 delayed, 0 failed for good"],
  ["dead", "1 ready, 0 taken, 0 delayed, at least 0 failed for good"],
] as const)(
  "a count of %s that was cut short is a lower bound",
  async ([kind, text], { signal }) => {
    const lockd = await openLockd({ store: "mem://" });
    onTestFinished(() => lockd.close());
    await lockd.enqueue("tasks", "first");
    const listed = await Array.fromAsync(lockd.queues.list());
    vi.spyOn(lockd.queues, "list").mockImplementation(async function* () {
      for (const summary of listed) yield { ...summary, atLeast: [kind] };
    });
    const times = { ttlMs: 600_000, closeTimeoutMs: 600_000, startedAtMs: performance.now() };
    const agent = { lockd, owner: "ada", holdings: new Holdings(), signal, ...times };
    expect(await overview(agent)).toContain(`Tasks: ${text}.`);
  },
);
