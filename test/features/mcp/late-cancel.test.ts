/** The grant of a call that is cancelled just too late to stop the acquire or the dequeue. */
import { expect, onTestFinished, test } from "vitest";
import { type Agent, Holdings } from "../../../src/features/mcp/agent.ts";
import { lock } from "../../../src/features/mcp/locks.ts";
import { takeTask } from "../../../src/features/mcp/tasks.ts";
import { type Lockd, openLockd } from "../../../src/index.ts";

/** An agent whose call is cancelled when the library has returned from `method`. */
async function cancelledAfter(method: "tryAcquire" | "dequeue"): Promise<Agent> {
  const lockd = await openLockd({ store: "mem://" });
  onTestFinished(() => lockd.close());
  const cancel = new AbortController();
  const original = lockd[method].bind(lockd) as (...args: unknown[]) => Promise<unknown>;
  const cancelling = (...args: unknown[]) => original(...args).finally(() => cancel.abort());
  const times = { ttlMs: 600_000, closeTimeoutMs: 600_000, startedAtMs: performance.now() };
  const changed: Lockd = Object.assign(lockd, { [method]: cancelling });
  return {
    lockd: changed,
    owner: "ada",
    holdings: new Holdings(),
    signal: cancel.signal,
    ...times,
  };
}

test("its lock is released", async () => {
  const agent = await cancelledAfter("tryAcquire");
  await expect(lock(agent, "db", "tests", 0)).rejects.toThrow();
  expect(agent.holdings.held.size).toBe(0);
  const next = await agent.lockd.acquire("db", { waitMs: "none" });
  expect(next.fencingToken).toBe(2);
});

test("its task goes back, without a failure", async () => {
  const agent = await cancelledAfter("dequeue");
  await agent.lockd.enqueue("tasks", "first");
  await expect(takeTask(agent, 0)).rejects.toThrow();
  expect(agent.holdings.held.size).toBe(0);
  const next = await agent.lockd.dequeue("tasks", { owner: "bob", waitMs: "none" });
  expect(next).toMatchObject({ attempts: 2, failureAttempts: 0 });
});
