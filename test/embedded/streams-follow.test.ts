/** Consumers of a directory go on when a server takes it over, and when it leaves. */
import { setTimeout as pause } from "node:timers/promises";
import { expect, it } from "vitest";
import { clientOver } from "../../src/client/client.ts";
import { startConsumers } from "../../src/client/consumers/consumer-group.ts";
import type { LockdClient } from "../../src/client/types.ts";
import { startRealServer } from "../support/real-server.ts";
import { until } from "../support/until.ts";
import { localLockd, storeDirectory } from "./local-fixture.ts";

interface TestStore {
  readonly directory: string;
  readonly client: LockdClient;
  /** Messages that went into the queue, and those that came out, in order. */
  readonly sent: string[];
  readonly got: string[];
  send(count: number): Promise<void>;
  arrived(): Promise<void>;
}

async function openTestStore(): Promise<TestStore> {
  const directory = await storeDirectory();
  const client = clientOver(() => localLockd(directory).lockd, {});
  const producer = clientOver(() => localLockd(directory).lockd, {});
  const sent: string[] = [];
  const got: string[] = [];
  return {
    directory,
    client,
    sent,
    got,
    async send(count) {
      for (let n = 0; n < count; n += 1) {
        sent.push(String(sent.length));
        await producer.enqueue("q", String(sent.length - 1));
      }
    },
    arrived: () => until(() => expect(got).toEqual(sent)),
  };
}

/** Sends before, while and after a server owns the directory. */
async function whileServersComeAndGo(at: TestStore): Promise<void> {
  await at.send(3);
  await at.arrived();
  const server = await startRealServer({ directory: at.directory });
  // Nothing that is sent wakes the consumer: it has to notice by itself.
  await pause(500);
  await at.send(3);
  await at.arrived();
  await server.stop();
  await pause(500);
  await at.send(3);
  await at.arrived();
}

it.each([1, 5])("consumers with a prefetch of %i follow the owner", async (prefetch) => {
  const at = await openTestStore();
  const errors: unknown[] = [];
  const group = startConsumers(at.client, [
    {
      queue: "q",
      subscribe: { prefetch },
      handler: async ({ message }) => void at.got.push(await message.payload.text()),
      onError: ({ error }) => void errors.push(error),
    },
  ]);
  await whileServersComeAndGo(at);
  await group.stop();
  expect(errors).toEqual([]);
});

it("a subscription follows the owner", async () => {
  const at = await openTestStore();
  const stop = new AbortController();
  const reading = (async () => {
    for await (const message of at.client.subscribe("q", { owner: "w", signal: stop.signal })) {
      at.got.push(await message.payload.text());
      await message.ack();
    }
  })();
  await whileServersComeAndGo(at);
  stop.abort(new Error("enough"));
  await expect(reading).rejects.toThrow("enough");
});

it("a waiting dequeue follows the owner", async () => {
  const at = await openTestStore();
  const server = await startRealServer({ directory: at.directory });
  const waiting = at.client.dequeue("q", { owner: "w" });
  await until(async () => expect((await at.client.queueStats("q")).waitingConsumers).toBe(1));
  await server.stop();
  await at.send(1);
  expect(await (await waiting)?.payload.text()).toBe("0");
});

it("a watch follows the owner", async () => {
  const at = await openTestStore();
  const seen: boolean[] = [];
  const stop = new AbortController();
  const reading = (async () => {
    for await (const { available } of at.client.watch("q", stop.signal)) seen.push(available);
  })();
  await until(() => expect(seen).toEqual([false]));
  const server = await startRealServer({ directory: at.directory });
  await pause(500);
  await at.send(1);
  await until(() => expect(seen.at(-1)).toBe(true));
  await server.stop();
  stop.abort(new Error("enough"));
  await expect(reading).rejects.toThrow("enough");
});

it("a waiting consumer gets a message that is behind several pages of expired ones", async () => {
  const directory = await storeDirectory();
  const producer = clientOver(() => localLockd(directory).lockd, {});
  const expired = Array.from({ length: 400 }, () => ({ payload: "expired", ttlMs: 1 }));
  await producer.enqueueMany("q", expired);
  await producer.enqueue("q", "live");
  await pause(2);
  await producer.close();
  const consumer = clientOver(() => localLockd(directory).lockd, {});
  const message = await consumer.dequeue("q", { owner: "w", waitMs: 100_000 });
  expect(await message?.payload.text()).toBe("live");
  await consumer.close();
});
