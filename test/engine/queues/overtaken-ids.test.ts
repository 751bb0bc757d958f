/** Groups whose messages have joined them in another order than that of their ids. */
import { expect, test } from "vitest";
import { queueSettings } from "../../../src/engine/queues/queue-settings.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

test.each([10, -1])(
  "without a server, a page of them stalls no wait of %i s",
  async (waitSeconds) => {
    const { engine, store, clock } = testEngine({ store: new ScriptedStore({ exclusive: false }) });
    const groups = Array.from({ length: queueSettings().pageSize + 2 }, (_, at) => `g${at}`);
    const txnId = "00000000000000000tg0";
    for (const group of groups) {
      await engine.queues.enqueue({ queue: "q", group, txnId }, Buffer.from("second"));
    }
    for (const group of groups)
      await engine.queues.enqueue({ queue: "q", group }, Buffer.from("first"));
    await engine.transactions.decide({ txnId, state: "commit" });
    const { queues } = testEngine({ store, clock }).engine;
    const payloads: string[] = [];
    const draining = (async () => {
      while (payloads.length < 2 * groups.length) {
        const [delivery] = await queues.dequeue({ queue: "q", owner: "w", waitSeconds });
        payloads.push(String(delivery?.payload));
        await queues.ack({ ...delivery });
      }
    })();
    await Promise.all([draining, clock.advance(20_000)]);
    expect(payloads[0]).toBe("first");
  },
);
