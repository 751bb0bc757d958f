/** A worker thread extends the leases of messages whose handlers block the event loop. */
import { execFile } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { promisify } from "node:util";
import { test } from "vitest";
import { ExtendingThread } from "../../../src/client/queue/extending-thread.ts";
import type { Message } from "../../../src/client/queue/message.ts";
import { startRealServer } from "../../support/real-server.ts";
import { sessionFixture } from "../leases/session-fixture.ts";

const consumer = path.join(import.meta.dirname, "blocking-consumer.ts");

test.concurrent.for(["over HTTP", "inline on disk"])(
  "a handler that blocks the event loop keeps its message, %s",
  async (transport, { expect, onTestFinished }) => {
    const directory = await mkdtemp(path.join(tmpdir(), "lockd-blocked-"));
    const server = transport === "over HTTP" ? await startRealServer({ directory }) : undefined;
    onTestFinished(async () => {
      await server?.stop();
      await rm(directory, { recursive: true, force: true });
    });
    const url = server ? `unix://${directory}/lockd.sock` : `disk://${directory}`;
    const { stdout } = await promisify(execFile)(process.execPath, [consumer, url]);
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
