import { expect, test } from "vitest";
import type { LockdClient } from "../../../src/index.ts";
import { warningFixture } from "./warning-fixture.ts";

const state = '{"id":1234567890123456789}';

test.each<[string, (client: LockdClient) => Promise<unknown>]>([
  ["modify", (client) => client.modify("k", (same) => same)],
  ["save", (client) => client.withLease("k", async (key) => key.save(await key.load()))],
  ["a copy", (client) => client.withLease("c", async (key) => key.save(await client.load("k")))],
  [
    "acquireForUpdate",
    (client) => client.acquireForUpdate("k", async (key) => key.save(await key.state.json())),
  ],
  [
    "a row of a query",
    async (client) => {
      for await (const { key, doc } of await client.query({ return: "documents" })) {
        await client.withLease(key, async (lease) => lease.save(await doc.json()));
      }
    },
  ],
  [
    "a transaction",
    (client) =>
      client.transaction(async (tx) => {
        const key = await tx.acquire("k");
        await key.save(await key.loadOr({}));
      }),
  ],
  [
    "a message's state",
    async (client) => {
      await client.enqueue("q", "job");
      const message = await client.dequeueWithState("q", { owner: "w" });
      await message?.state.update(state);
      await message?.state.save(await message.state.load());
    },
  ],
])("%s warns once of a rounded integer", async (_, change) => {
  const { client, warnings } = await warningFixture(state);
  await change(client);
  await change(client);
  expect(warnings).toEqual([
    "state.id in namespace default is stored as 1234567890123456800, because JavaScript has " +
      "rounded it; change the state with mutate, which keeps all digits",
  ]);
});

test.each([
  ["9007199254740993", 1],
  ["-1234567890123456789", 1],
  ["1152921504606846976", 1],
  ["10000000000000000000001", 1],
  ["9007199254740992", 0],
  ["1700000000123000000", 0],
  ["602000000000000000000000", 0],
  ["1e21", 0],
  ["6.02e23", 0],
  ["0.1234567890123456789", 0],
  ['"1234567890123456789"', 0],
  ['"[1234567890123456789]"', 0],
])("modify of %s gives %i warnings", async (literal, count) => {
  for (const json of [literal, `[${literal}]`, `{ "a": [0, ${literal} ] }`]) {
    const { client, warnings } = await warningFixture(json);
    await client.modify("k", (same) => same);
    expect(warnings).toHaveLength(count);
  }
});

test("mutate, a payload and a program's own number are silent", async () => {
  const { client, warnings } = await warningFixture(state);
  await client.withLease("k", (key) => key.mutate("/n++"));
  await client.enqueue("q", await client.load<object>("k"));
  await client.modify("k", () => ({ id: 2 ** 60 }));
  expect(warnings).toEqual([]);
});

test.each([0, 200_000])("modify sees what others wrote after it, beside %i bytes", async (size) => {
  const { client, warnings } = await warningFixture(`{"pad":"${"x".repeat(size)}"}`);
  await client.modify("k", (same) => same);
  await client.withLease("k", (key) => key.mutate("/id=1234567890123456789"));
  await client.modify("k", (same) => same);
  expect(warnings).toHaveLength(1);
});

test("the check reads what toJSON returns, and nothing that it hides", async () => {
  const { client, warnings } = await warningFixture(state);
  const loaded = await client.load<object>("k");
  let reads = 0;
  const wrapped = (shown: unknown) => ({
    get hidden() {
      reads += 1;
      return 1;
    },
    toJSON: () => shown,
  });
  await client.modify("other", () => wrapped({ n: 1 }));
  expect(warnings).toEqual([]);
  await client.modify("other", () => wrapped(loaded));
  expect({ reads, warnings: warnings.length }).toEqual({ reads: 0, warnings: 1 });
});
