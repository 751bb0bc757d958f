/** The thread that extends messages has its own replica of a log, which falls behind while idle. */
import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, onTestFinished, test, vi } from "vitest";
import { heldSince } from "../../src/client/leases/lease-keeper.ts";
import { ExtendingThread } from "../../src/client/queue/extending-thread.ts";
import type { Message } from "../../src/client/queue/message.ts";
import { tailFramesMax } from "../../src/features/shared-log/storage/log/read-frames.ts";
import { openLockd } from "../../src/index.ts";
import { SystemClock } from "../../src/platform/clock.ts";
import { patient } from "../conformance/lockd-suite.ts";
import { freshDatabase } from "../support/postgres.ts";
import { TcpProxy } from "../support/tcp-proxy.ts";

const visibilityMs = 1_200_000;

/** The first read gets `tailFramesMax` frames in any case. */
const writes = 4 * tailFramesMax;
const bytesPerWrite = 4_000;

/** A reader looks for a checkpoint only after it has been quiet for 1.5 s. */
const quietMs = 1_600;

test("the thread catches up from a checkpoint", async (context) => {
  const database = await freshDatabase(context);
  const { httpTimeoutMs: _, ...limits } = patient;
  const lockd = await openLockd({ ...limits, store: database.url });
  onTestFinished(() => lockd.close());
  // Only the thread goes through the proxy.
  const proxy = await TcpProxy.before(database.url);
  onTestFinished(() => proxy.close());
  const store = database.at(new URL(proxy.url).port).url;
  const thread = new ExtendingThread({ kind: "local", store });
  onTestFinished(() => thread.close());

  async function extendOneJob(): Promise<void> {
    await lockd.enqueue("jobs", "long");
    const message = (await lockd.dequeue("jobs", { owner: "w", visibilityMs })) as Message;
    const clock = new SystemClock();
    // Half of the lease seems to be over, so the extension is due at once.
    const hold = heldSince(clock.monotonicMs() - visibilityMs / 2, visibilityMs);
    vi.spyOn(message, "hold", "get").mockReturnValue(hold);
    const extended = Promise.withResolvers<unknown>();
    vi.spyOn(message, "adopt").mockImplementation(extended.resolve);
    const extender = thread.extender(message, clock, extended.reject);
    extender.start();
    await extended.promise;
    await extender.stop();
  }

  await extendOneJob();
  let bytesRead = 0;
  proxy.decide = (direction, chunk) => {
    if (direction === "response") bytesRead += chunk.length;
    return undefined;
  };
  const quiet = sleep(quietMs);
  for (let count = 0; count < writes; count += 1) {
    await lockd.modify("busy", () => randomBytes(bytesPerWrite / 2).toString("hex"));
  }
  await quiet;
  await extendOneJob();
  expect(bytesRead).toBeGreaterThan(0);
  expect(bytesRead).toBeLessThan(0.7 * writes * bytesPerWrite);
});
