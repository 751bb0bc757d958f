/** `tx.enqueueMany`: all of its messages appear with the commit, once, or none of them. */
import { expect, test } from "vitest";
import { failure, LockdTransportError } from "../../../src/api/errors.ts";
import { startConsumers } from "../../../src/client/consumers/consumer-group.ts";
import type { NewMessage, QueueMessage } from "../../../src/client/queue/queue-types.ts";
import type { LockdClient, Transaction } from "../../../src/client/types.ts";
import { pause } from "../../../src/platform/pause.ts";
import { founded } from "../../features/islands/client/islands-fixture.ts";
import { databaseFixture } from "../../features/sql/client/fixture.ts";
import { advancing } from "../leases/session-fixture.ts";
import { queueFixture } from "../queue/queue-fixture.ts";

const texts = (length: number): string[] => Array.from({ length }, (_, at) => `${at}`);
const numbered = (length: number): NewMessage[] => texts(length).map((payload) => ({ payload }));
const lost = new LockdTransportError("transport", "reset", { outcomeUnknown: true });
const refused = { code: "txn_conflict", message: expect.stringMatching(/into q did not finish/) };

async function drain(client: LockdClient, queue = "q"): Promise<string[]> {
  const found: string[] = [];
  for (;;) {
    const page = await client.dequeueBatch(queue, { owner: "w", waitMs: 0, pageSize: 64 });
    if (page.length === 0) return found;
    for (const message of page) {
      found.push(await message.payload.text());
      await message.ack();
    }
  }
}

test("1,000 messages take four calls, and one more is refused without any", async () => {
  const f = queueFixture();
  await f.client.transaction(async (tx) => {
    const tooMany = /invalid_body: transaction \w+ may have 1000 participants at most/;
    await expect(tx.enqueueMany("q", numbered(1_001))).rejects.toThrow(tooMany);
    expect(await tx.enqueueMany("q", [])).toEqual([]);
    expect(await tx.enqueueMany("q", numbered(1_000))).toHaveLength(1_000);
    await expect(tx.enqueueMany("q", numbered(1))).rejects.toThrow(tooMany);
    expect(f.verbs()).toBe("enqueueMany enqueueMany enqueueMany enqueueMany");
    expect(await drain(f.client)).toEqual([]);
  });
  expect(await drain(f.client)).toEqual(texts(1_000));
});

test("duplicates are found across batches, and do not count towards the limit", async () => {
  const { client } = queueFixture();
  const given = numbered(1_200).map((one, at) => ({ ...one, dedupeKey: `${at % 300}` }));
  const results = await client.transaction((tx) => tx.enqueueMany("q", given));
  expect(results.filter(({ duplicate }) => !duplicate)).toHaveLength(300);
  expect(await drain(client)).toEqual(texts(300));
});

test("a group keeps its order around large payloads and single enqueues", async () => {
  const { client } = queueFixture();
  const given = [...texts(130), "x".repeat(9_000), "y", "z"];
  await client.transaction(async (tx) => {
    await tx.enqueue("q", "first", { group: "g" });
    void tx.enqueueMany(
      "q",
      given.map((payload) => ({ payload })),
      { group: "g" },
    );
  });
  expect(await drain(client)).toEqual(["first", ...given]);
});

test("a failure halfway or a lost response prevents the commit, even if caught", async () => {
  const f = queueFixture();
  const run = (messages: NewMessage[]) =>
    f.client.transaction((tx) => tx.enqueueMany("q", messages).catch(() => {}));
  await expect(run([...numbered(250), { payload: "", priority: 101 }])).rejects.toMatchObject({
    ...refused,
    cause: { code: "invalid_queue_option", enqueued: 250 },
  });
  const broken = async function* (): AsyncGenerator<Uint8Array> {
    yield Buffer.from("a");
    throw new Error("the file is gone");
  };
  await expect(run([...numbered(2), { payload: broken() }])).rejects.toMatchObject(refused);
  f.lose("enqueueMany", lost);
  await expect(run(numbered(300))).rejects.toMatchObject(refused);
  expect([await drain(f.client), (await f.client.txn.list()).transactions]).toEqual([[], []]);
});

test("after a failure that staged nothing, the body may go on", async () => {
  const f = queueFixture();
  f.fail("enqueueMany", failure("namespace_forbidden", "no"));
  f.fail("enqueue", failure("namespace_forbidden", "no"));
  await f.client.transaction(async (tx) => {
    await expect(tx.enqueueMany("q", numbered(2))).rejects.toThrow(/namespace_forbidden/);
    await expect(tx.enqueueMany("q", [null as never])).rejects.toThrow(/messages\[0\] must be/);
    await expect(tx.enqueueMany("q", "text" as never)).rejects.toThrow(/must be an array/);
    await tx.enqueueMany("q", numbered(2));
  });
  expect(await drain(f.client)).toEqual(texts(2));
});

test("the body's own ack cannot commit a part", async () => {
  const f = queueFixture();
  await f.client.enqueue("in", "order");
  f.lose("enqueueMany", lost);
  const done = f.client.transaction(async (tx) => {
    const message = (await tx.dequeue("in")) as QueueMessage;
    await tx.enqueueMany("q", numbered(300)).catch(() => {});
    await message.ack();
  });
  await expect(done).rejects.toMatchObject(refused);
  expect([await drain(f.client), await drain(f.client, "in")]).toEqual([[], ["order"]]);
});

test("the first messages last while a slow payload is read", async () => {
  const { client, clock } = queueFixture();
  const slow = async function* (): AsyncGenerator<Uint8Array> {
    await pause(clock, 45_000, undefined);
    expect((await client.txn.list({ inDoubt: true })).transactions).toEqual([]);
    yield Buffer.from("2");
  };
  const given = [...numbered(2), { payload: slow() }];
  await advancing(
    clock,
    client.transaction((tx) => tx.enqueueMany("q", given)),
  );
  expect(await drain(client)).toEqual(texts(3));
});

test("with a database, rows and messages commit together", async () => {
  const { shop, server, client } = await databaseFixture();
  const order = (row: string, messages: NewMessage[]) =>
    shop.transaction(async (tx) => {
      await tx.sql((db) => db.insert("orders", row));
      await tx
        .on(shop)
        .enqueueMany("q", messages)
        .catch(() => {});
    });
  const bad = [...numbered(2), { payload: "", priority: 101 }];
  await expect(order("1", bad)).rejects.toMatchObject(refused);
  await order("2", numbered(3));
  expect([server.table("orders"), await drain(client)]).toEqual([["2"], texts(3)]);
});

test("a handler's messages are sent with its ack, and not before", async () => {
  const { shop, client, clock, waiting } = await databaseFixture();
  await client.enqueue("orders", "1");
  let runs = 0;
  await using _group = startConsumers(client, [
    {
      queue: "orders",
      database: shop,
      handler: async ({ tx }) => {
        runs += 1;
        const last = { payload: "2", priority: runs === 1 ? 101 : 0 };
        await tx.enqueueMany("q", [...numbered(2), last]).catch(() => {});
      },
    },
  ]);
  await clock.advance(120_000);
  expect([runs, await waiting("orders"), await drain(client)]).toEqual([2, 0, texts(3)]);
});

test("on another island, messages are sent as they were at the call, or not at all", async () => {
  const { fixture, here, there } = await founded();
  const run = (work: (tx: Transaction) => Promise<unknown>) =>
    fixture.run(here.client.transaction(work, { islands: true }));
  const bad = [...numbered(2), { payload: "", priority: 101 }];
  const failing = run((tx) =>
    tx
      .on(there.client)
      .enqueueMany("q", bad)
      .catch(() => {}),
  );
  await expect(failing).rejects.toMatchObject(refused);
  await there.client.enqueue("q", "before", { dedupeKey: "k" });
  await run(async (tx) => {
    const payload = { n: 1 };
    const given = [{ payload: "again", dedupeKey: "k" }, { payload }];
    void tx.on(there.client).enqueueMany("q", given);
    payload.n = 2;
    given.push({ payload });
  });
  await fixture.clock.advance(5_000);
  expect(await drain(there.client)).toEqual(["before", '{"n":1}']);
});
