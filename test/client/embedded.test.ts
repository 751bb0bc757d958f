/** What a program may do beside an engine that runs in its own process. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { openLockd } from "../../src/index.ts";

async function open(scheme: string) {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-embedded-"));
  const lockd = await openLockd({ store: scheme === "mem" ? "mem://" : `disk://${directory}` });
  onTestFinished(async () => {
    vi.useRealTimers();
    await lockd.close();
    rmSync(directory, { recursive: true, force: true });
  });
  return lockd;
}

test.each(["mem", "disk"])("changing the bytes of a state leaves it as it is on %s", async (on) => {
  const lockd = await open(on);
  await lockd.withLease("k", (lease) => lease.save("text"));
  await lockd.withLease("k", async (lease) => {
    (await lease.getBytes())?.fill(0);
    (await lease.getBytes())?.fill(0);
  });
  expect(await lockd.load("k")).toBe("text");
});

test("calls on a directory finish under a test runner's fake timers", async () => {
  const lockd = await open("disk");
  await lockd.withLease("k", (lease) => lease.save(1));
  vi.useFakeTimers();
  // Jest stops this too, which Vitest refuses in a child process.
  const skipped: Parameters<typeof process.nextTick>[] = [];
  const ticks = vi.spyOn(process, "nextTick").mockImplementation((...tick) => skipped.push(tick));
  try {
    await lockd.withLease("new", (lease) => lease.save(2));
    expect(await lockd.load("new")).toBe(2);
  } finally {
    ticks.mockRestore();
    for (const [run, ...args] of skipped) process.nextTick(run, ...args);
  }
});

test("close lets an enqueue with a large payload finish", async () => {
  const lockd = await open("disk");
  await lockd.enqueue("q", "first");
  const [enqueued] = await Promise.all([lockd.enqueue("q", Buffer.alloc(9_000)), lockd.close()]);
  expect(enqueued.payloadBytes).toBe(9_000);
});
