/** The record under a batch's idempotency key, which other releases write and read too. */
import { expect, test } from "vitest";
import { dedupeCodec } from "../../../src/engine/queues/groups-and-dedupe.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

async function storedBatch() {
  const { engine, store } = testEngine({ store: new ScriptedStore({ exclusive: false }) });
  const messages = [{ payload: Buffer.from("a"), attributes: { n: 1 }, group: "g" }];
  const send = () => engine.queues.enqueueMany({ queue: "q", messages, idempotencyKey: "k" });
  const first = await send();
  const [{ name, bytes } = { name: "", bytes: Buffer.of() }] = (
    await store.scan("d/", { limit: 1 })
  ).objects;
  return { store, send, first, name, record: dedupeCodec.decode(name, bytes).value };
}

test("a retry succeeds against a record of 0.3.0, which has no hash", async () => {
  const { store, send, first, name, record } = await storedBatch();
  const { digest: _digest, ...old } = record;
  const bytes = dedupeCodec.encode(old, old.writeId);
  await store.apply([{ kind: "put", name, bytes, when: { kind: "any" } }]);
  expect(await send()).toEqual(first);
});

test("the hash stays the same, or a retry across an upgrade would be refused", async () => {
  const { record } = await storedBatch();
  expect(record.digest).toBe("Kx3cgZ2XVCK+LkjvCPTRUH7wVh6JrzvRSWAXXO2Ehhg=");
});
