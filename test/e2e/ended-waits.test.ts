/** A library goes on after a server has ended its waits, as it does after a blocked event loop. */
import path from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import type * as Library from "../../src/index.ts";
import { silentTelemetry } from "../../src/ports/telemetry.ts";
import { startRealServer } from "../support/real-server.ts";
import { checkoutOf, currentAndLast } from "../support/releases.ts";
import { until } from "../support/until.ts";

test.each(currentAndLast)("the waiters and workers of %s are served", async (version) => {
  const library: typeof Library = await import(
    path.join(await checkoutOf(version), "dist/index.js")
  );
  vi.useFakeTimers({ toFake: ["setInterval", "clearInterval"] });
  onTestFinished(() => void vi.useRealTimers());
  let abandoned = 0;
  const debug = (_sys: string, event: string): void => {
    if (event === "http.request.abandoned") abandoned += 1;
  };
  const server = await startRealServer({ telemetry: { ...silentTelemetry, debug } });
  onTestFinished(() => server.stop());
  const { lockd } = server;
  const client = library.createClient({ endpoints: server.url, wire: "first" });
  onTestFinished(() => client.close());
  const lease = await lockd.acquire({ key: "k", owner: "holder", ttlSeconds: 600 });
  const send = (queue: string) => lockd.queues.enqueue({ queue }, Buffer.from("{}"));
  const consumersOf = async (queue: string) =>
    (await lockd.queues.stats({ queue })).waitingConsumers;
  const allWait = async () =>
    (await lockd.status({ key: "k" })).waiters === 2 &&
    (await consumersOf("jobs")) === 1 &&
    (await consumersOf("single")) === 1;

  const attempts: number[] = [];
  const errors: unknown[] = [];
  const group = library.startConsumers(client, [
    {
      queue: "jobs",
      handler: ({ message }) => void attempts.push(message.attempts),
      onError: ({ error }) => void errors.push(error),
    },
  ]);
  onTestFinished(() => group.stop());
  await send("jobs");
  await until(() => attempts.length === 1);
  const waits = Promise.all([
    client.withLease("k", () => "unlimited"),
    client.withLease("k", () => "limited", { waitMs: 600_000 }),
    client.dequeue("single", { owner: "w" }).then((message) => message?.attempts),
  ]);
  await until(allWait);

  const acquire = vi.spyOn(lockd, "acquire");
  vi.advanceTimersByTime(35_000);
  // The client repeats the unlimited acquire and the dequeue, and the server the limited acquire.
  await until(() => abandoned === 2 && acquire.mock.calls.length === 2);
  await until(allWait);
  await Promise.all([lockd.release(lease), send("jobs"), send("single")]);
  expect(await waits).toEqual(["unlimited", "limited", 1]);
  await until(() => attempts.length === 2);
  expect({ attempts, errors }).toEqual({ attempts: [1, 1], errors: [] });

  // The worker is still on the WebSocket, where its next silence is noticed too.
  const subscribe = vi.spyOn(lockd.queues, "subscribe");
  await until(() => {
    vi.advanceTimersByTime(35_000);
    return subscribe.mock.calls.length > 0;
  });
});
