/** A worker thread extends the leases of messages whose handlers block the event loop. */
import { execFile } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { promisify } from "node:util";
import { test, vi } from "vitest";
import { ExtendingThread } from "../../../src/client/queue/extending-thread.ts";
import { ExtensionOffers } from "../../../src/client/queue/extension-offers.ts";
import type { Message } from "../../../src/client/queue/message.ts";
import { startRealServer } from "../../support/real-server.ts";
import { sessionFixture } from "../leases/session-fixture.ts";

const consumer = path.join(import.meta.dirname, "blocking-consumer.ts");

// With the longer lease, which is the default, the thread loads its program during the block.
test.concurrent.for([
  ["over HTTP", "20000"],
  ["inline on disk", "30000"],
] as const)(
  "a handler that blocks the event loop keeps its message, %s, with a lease of %s ms",
  { timeout: 180_000 },
  async ([transport, leaseMs], { expect, onTestFinished }) => {
    const directory = await mkdtemp(path.join(tmpdir(), "lockd-blocked-"));
    const server = transport === "over HTTP" ? await startRealServer({ directory }) : undefined;
    onTestFinished(async () => {
      await server?.stop();
      await rm(directory, { recursive: true, force: true });
    });
    const url = server ? `unix://${directory}/lockd.sock` : `disk://${directory}`;
    const { stdout } = await promisify(execFile)(process.execPath, [consumer, url, leaseMs]);
    expect(JSON.parse(stdout)).toEqual({ seen: [1], errors: [] });
  },
);

test("a short lease is extended while the thread is still starting", async ({ expect }) => {
  const { client, clock } = sessionFixture();
  await client.enqueue("q", "x");
  const message = (await client.dequeue("q", { owner: "me", visibilityMs: 600 })) as Message;
  const thread = new ExtendingThread({ kind: "http", endpoints: "unix:///nowhere/lockd.sock" });
  const extender = thread.extender(message, clock, () => {});
  extender.start();
  // At once, before the thread can have taken the lease.
  await clock.sleep(250);
  await clock.advance(1_000);
  expect(message.leaseExpiresAt.getTime()).toBeGreaterThan(clock.wallMs());
  await extender.stop();
  await thread.close();
});

test.for([
  { name: "a default lease", isAtOnce: false },
  { name: "a short lease", visibilityMs: 10_000, isAtOnce: true },
  { name: "a lease that is half over", usedMs: 15_000, isAtOnce: true },
  { name: "a shortened lease", byMs: 10_000, isAtOnce: true },
  { name: "more jobs than slots", jobs: 257, isAtOnce: true },
])("the thread loads its program at once for $name: $isAtOnce", async (row, { expect }) => {
  const { visibilityMs, usedMs = 0, byMs, jobs = 1, isAtOnce } = row;
  const { client, clock } = sessionFixture();
  await client.enqueue("q", "x");
  const message = (await client.dequeue("q", { owner: "me", visibilityMs })) as Message;
  await clock.advance(usedMs);
  using marked = vi.spyOn(ExtensionOffers.prototype, "markNeeded");
  const logger = { debug() {}, warn: vi.fn() };
  const thread = new ExtendingThread({ kind: "http", endpoints: "unix:///nowhere/lockd.sock" });
  for (let job = 0; job < jobs; job += 1) {
    message.extender = thread.extender(message, clock, () => {}, logger);
    message.extender.start();
  }
  if (byMs !== undefined) await message.extend({ byMs });
  await thread.close();
  expect(marked.mock.calls.length > 0).toBe(isAtOnce);
  expect(logger.warn).not.toHaveBeenCalled();
});

test("the thread's death warns once, and the event loop takes over", async ({ expect }) => {
  const { client, clock } = sessionFixture();
  await client.enqueue("q", "x");
  const message = (await client.dequeue("q", { owner: "me", visibilityMs: 10_000 })) as Message;
  const warned = Promise.withResolvers<unknown>();
  const logger = { debug() {}, warn: vi.fn(warned.resolve) };
  // The thread's program throws without an endpoint.
  const thread = new ExtendingThread({ kind: "http", endpoints: [] });
  const extender = thread.extender(message, clock, () => {}, logger);
  extender.start();
  await warned.promise;
  await clock.advance(20_000);
  expect(message.leaseExpiresAt.getTime()).toBeGreaterThan(clock.wallMs());
  await extender.stop();
  await thread.close();
  expect(logger.warn).toHaveBeenCalledExactlyOnceWith("client.consumer.thread_ended", {
    message: expect.stringMatching(/has ended \(.*endpoint.*\); .* may run twice/),
  });
});
