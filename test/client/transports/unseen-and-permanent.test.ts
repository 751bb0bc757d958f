/** Rates with prefetch through a server, and the nack's intents `unseen` and `permanent`. */
import { describe, expect, onTestFinished, test } from "vitest";
import { failure } from "../../../src/api/errors.ts";
import { createClient } from "../../../src/index.ts";
import { patient } from "../../conformance/lockd-suite.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { startRealServer } from "../../support/real-server.ts";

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
});
