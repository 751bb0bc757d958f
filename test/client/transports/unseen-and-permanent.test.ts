/** Rates with prefetch through a server, and the nack's newer intents at an older one. */
import { describe, expect, onTestFinished, test } from "vitest";
import { failure } from "../../../src/api/errors.ts";
import type { ConsumerFailure } from "../../../src/client/consumers/consumer-types.ts";
import { createClient, PermanentError, startConsumers } from "../../../src/index.ts";
import { patient } from "../../conformance/lockd-suite.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { startRealServer } from "../../support/real-server.ts";
import { until } from "../../support/until.ts";

async function served(wire: "first" | "never") {
  const clock = new ManualClock();
  const server = await startRealServer({ clock });
  const client = createClient({ ...patient, endpoints: server.url, wire });
  onTestFinished(async () => {
    await client.close();
    await server.stop();
  });
  const { queues } = server.lockd;
  await client.enqueueMany(
    "q",
    ["0", "1", "2", "3"].map((payload) => ({ payload })),
  );
  const counts = async () => (await queues.list({ queue: "q" })).queues[0];
  /** Makes the server refuse the intents that 0.3.0 does not know. */
  const downgrade = (): void => {
    const nack = queues.nack.bind(queues);
    queues.nack = async (request, call) => {
      if ((request.intent ?? "defer") === "defer") return await nack(request, call);
      throw failure("invalid_nack_intent", "unknown");
    };
  };
  return { clock, client, counts, downgrade };
}

describe.each(["first", "never"] as const)("with wire %s", (wire) => {
  test("under a rate, nothing is sent to a subscriber that is busy", async () => {
    const { clock, client, counts } = await served(wire);
    await client.queues.setRate("q", "1/s");
    const stream = client.subscribe("q", { owner: "w", prefetch: 4 })[Symbol.asyncIterator]();
    const { value: first } = await stream.next();
    for (let turn = 0; turn < 5; turn += 1) await clock.advance(1_100);
    expect(await counts()).toMatchObject({ inFlight: 1 });
    // Only a WebSocket tells the server that a subscriber wants a second message beside the first.
    if (wire === "never") await first.ack();
    await stream.next();
    for (let turn = 0; turn < 5; turn += 1) await clock.advance(1_100);
    expect(await counts()).toMatchObject({ ready: 2 });
    await stream.return?.();
  });

  test("an older server gets a deferral for an unseen message", async () => {
    const { client, counts, downgrade } = await served(wire);
    downgrade();
    for await (const message of client.subscribe("q", { owner: "w", prefetch: 4 })) {
      await until(async () => (await counts())?.inFlight === 4);
      await message.ack();
      break;
    }
    await until(async () => (await counts())?.ready === 3);
    expect(await client.dequeue("q", { owner: "w" })).toMatchObject({ attempts: 2 });
  });

  test("an older server counts a permanent failure, and onError hears of that", async () => {
    const { client, downgrade } = await served(wire);
    downgrade();
    const events: ConsumerFailure[] = [];
    const handler = () => Promise.reject(new PermanentError("550"));
    await using _group = startConsumers(client, [
      { queue: "q", handler, onError: (event) => void events.push(event) },
    ]);
    await until(() => events.length === 4);
    expect(events[0]?.error).toMatchObject({ code: "server_too_old" });
    expect(await client.queues.show("q", events[0]?.message?.messageId ?? "")).toMatchObject({
      state: "delayed",
      failureAttempts: 1,
      lastError: { message: "550" },
    });
  });
});
