/** A store that fails in the midst of a large body, after the call has returned. */
import { expect, onTestFinished, test } from "vitest";
import { type Store, StoreFailure } from "../../src/ports/store.ts";
import { storeWith } from "../../src/storage/decorators/store-with.ts";
import { bytesOf } from "../conformance/lockd-suite.ts";
import { startRealServer } from "../support/real-server.ts";

function breakingOff(store: Store): Store {
  async function* read(): AsyncGenerator<Uint8Array> {
    yield Buffer.from('"x');
    throw new StoreFailure("unavailable", "the bucket does not respond");
  }
  return storeWith(store, {
    async getStream(name) {
      const found = await store.getStream(name);
      return found && { ...found, body: { [Symbol.asyncIterator]: read, close: async () => {} } };
    },
  });
}

test("states, attachments, payloads and dead letters fail with lockd's error", async () => {
  const { lockd, stop } = await startRealServer({ around: breakingOff });
  onTestFinished(stop);
  const { attachments, queues } = lockd;
  const large = Buffer.from(`"${"x".repeat(100_000)}"`);
  const lease = await lockd.acquire({ key: "k", owner: "w", ttlSeconds: 600 });
  await lockd.update(lease, large);
  await attachments.attach({ ...lease, name: "a" }, large);
  const { messageId } = await queues.enqueue({ queue: "q", maxAttempts: 1 }, large);
  const [delivery] = await queues.dequeue({ queue: "q", owner: "w" });
  if (delivery === undefined) throw new Error("nothing was delivered");
  await queues.nack(delivery);
  for (const body of [
    (await lockd.get(lease)).body,
    (await attachments.retrieve({ ...lease, name: "a" })).body,
    delivery.payload,
    (await queues.deadLetter({ queue: "q", messageId })).payload,
  ]) {
    await expect(bytesOf(body)).rejects.toMatchObject({ code: "store_unavailable" });
  }
});
