/** Batches in a transaction: their cost, and writes that are slow or of unknown outcome. */
import { expect, test } from "vitest";
import { repeatWindowMs } from "../../../src/api/message-batch.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

const queue = "mails";
const txnId = "0000000000000000000g";
const payload = Buffer.from("x");
const request = { queue, txnId, idempotencyKey: "k", messages: [{ payload }, { payload }] };

function fixture() {
  const store = new ScriptedStore({ exclusive: false });
  const { engine, clock } = testEngine({ store });
  const staged = () => [...store.objects.keys()].filter((name) => name.startsWith("m/")).length;
  return { store, engine, clock, staged };
}

test.each([undefined, "shop"])(
  "a batch takes one write, and its commit no read for each message: decider %s",
  async (decider) => {
    const { store, engine } = fixture();
    const messages = Array.from({ length: 80 }, (_, at) => {
      return { payload, group: `${at}`, dedupeKey: `${at}` };
    });
    await engine.queues.enqueueMany({ ...request, messages });
    expect(store.applies).toBe(1);
    if (decider) await engine.transactions.decide({ txnId, state: "pending", decider });
    await engine.transactions.decide({ txnId, state: "commit", decider });
    expect(store.gets).toBeLessThan(40);
    expect((await engine.queues.list({ queue })).queues).toMatchObject([{ ready: 80 }]);
  },
);

test.each(["lose-response", "lose-request", "land-late"] as const)(
  "a batch is staged once after a write of unknown outcome: %s",
  async (kind) => {
    const { store, engine, staged } = fixture();
    store.scripts.push({ kind });
    const first = await engine.queues.enqueueMany(request);
    expect(await engine.queues.enqueueMany(request)).toEqual(first);
    expect(staged()).toBe(2);
  },
);

test("a server that stalls beyond the key's window does not stage the batch again", async () => {
  const { store, engine, clock, staged } = fixture();
  const other = testEngine({ store, clock, random: systemRandom() }).engine;
  const rival = async (): Promise<void> => {
    await other.queues.enqueueMany(request);
    const expiresAtUnix = Math.ceil(clock.wallMs() / 1_000) + 600;
    await other.transactions.decide({ txnId, state: "pending", expiresAtUnix });
    await clock.advance(repeatWindowMs);
  };
  store.scripts.push({ kind: "after", rival });
  await expect(engine.queues.enqueueMany(request)).rejects.toThrow(/not written within 30 s/);
  expect(staged()).toBe(2);
});
