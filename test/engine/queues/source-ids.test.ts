/** Source ids over time, and with writes whose outcome is unknown. */
import { expect, test } from "vitest";
import { sourceWindowMs } from "../../../src/api/message-batch.ts";
import { repeatMsOf } from "../../../src/client/retry/repeats.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

const queue = "mails";
const key = { queue, dedupeKey: "welcome", dedupeWindowSeconds: 1 };
const row = { ...key, sourceId: "row 1" };
const payload = Buffer.from("x");

function fixture() {
  const store = new ScriptedStore({ exclusive: false });
  const { engine, clock } = testEngine({ store });
  const { queues } = engine;
  const ready = async () => (await queues.list({ queue })).queues[0]?.ready;
  return { store, queues, clock, ready };
}

test("a source id lasts an hour from its first use, a dedupe key its own window", async () => {
  const { queues, clock } = fixture();
  const { messageId } = await queues.enqueue(row, payload);
  await clock.advance(sourceWindowMs - 1);
  expect(await queues.enqueue(row, payload)).toMatchObject({ messageId, duplicate: true });
  expect(await queues.enqueue(key, payload)).toMatchObject({ duplicate: false });
  await clock.advance(1_000);
  expect(await queues.enqueue(row, payload)).toMatchObject({ duplicate: false });
});

test.each(["work", "lose-response", "lose-request", "land-late"] as const)(
  "a duplicate by its dedupe key stays one after the key's window: %s",
  async (kind) => {
    const { store, queues, clock, ready } = fixture();
    const { messageId } = await queues.enqueue(key, payload);
    store.scripts.push({ kind });
    const messages = [{ payload, dedupeKey: key.dedupeKey, sourceId: row.sourceId }];
    await queues.enqueueMany({ queue, messages, idempotencyKey: "k" });
    await clock.advance(2_000);
    expect(await queues.enqueue(row, payload)).toMatchObject({ messageId, duplicate: true });
    expect(await ready()).toBe(1);
  },
);

test.each(["lose-response", "lose-request", "land-late"] as const)(
  "the source id shows what became of a write: %s",
  async (kind) => {
    const { store, queues, ready } = fixture();
    store.scripts.push({ kind });
    const { duplicate } = await queues.enqueue({ queue, sourceId: "row 1" }, payload);
    expect([duplicate, await ready()]).toEqual([false, 1]);
  },
);

test("a server that stalls beyond the hour does not store the message again", async () => {
  const { store, queues, clock, ready } = fixture();
  const other = testEngine({ store, clock, random: systemRandom() }).engine;
  const request = { queue, sourceId: "row 1" };
  const rival = async (): Promise<void> => {
    await other.queues.enqueue(request, payload);
    await clock.advance(sourceWindowMs);
  };
  store.scripts.push({ kind: "after", rival });
  await expect(queues.enqueue(request, payload)).rejects.toThrow(/not written within 3510 s/);
  expect(await ready()).toBe(1);
});

test("clients retry within the source id's window, whatever that of the dedupe key", () => {
  const windows = [1, 86_400].map((dedupeWindowSeconds) => ({ ...row, dedupeWindowSeconds }));
  expect(windows.map(repeatMsOf)).toEqual([3_570_000, 3_570_000]);
});
