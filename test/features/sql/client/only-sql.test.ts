/** A transaction that reads its id and changes only rows, while lockd is away. */
import { expect, test, vi } from "vitest";
import { apiErrorOf } from "../../../../src/api/errors.ts";
import { databaseFixture } from "./fixture.ts";

const away = apiErrorOf("store_unavailable", "away", { status: 503 });

async function withoutLookup(error: Error) {
  const given = await databaseFixture();
  vi.spyOn(given.lockd.transactions, "explain").mockRejectedValue(error);
  return given;
}

test("commits its rows, and warns once", async () => {
  const { shop, server, warnings } = await withoutLookup(away);
  for (let count = 0; count < 2; count += 1) {
    await shop.transaction(({ sql, txnId }) => sql((db) => db.insert("orders", txnId)));
  }
  expect(server.table("orders")).toHaveLength(2);
  expect(warnings).toEqual(["client.transaction.lookup_failed"]);
});

test("fails if its own client has joined the id", async () => {
  const { shop, client, server } = await withoutLookup(away);
  const run = shop.transaction(
    async (tx) => {
      await (await client.acquire("k", { txnId: tx.txnId })).save(1);
      await tx.sql((db) => db.insert("orders", "1"));
    },
    { retries: 0 },
  );
  await expect(run).rejects.toBe(away);
  expect(server.table("orders")).toEqual([]);
});

test("a key of the transaction itself does not count as joined", async () => {
  const { shop, server } = await withoutLookup(away);
  await shop.transaction(async (tx) => {
    await tx.acquire("k");
    await tx.sql((db) => db.insert("orders", tx.txnId));
  });
  expect(server.table("orders")).toHaveLength(1);
});

test("fails if its own client has taken a message under the id", async () => {
  const { shop, client, server } = await withoutLookup(away);
  await client.enqueue("jobs", "1");
  const run = shop.transaction(
    async ({ sql, txnId }) => {
      await client.dequeue("jobs", { owner: "w", txnId });
      await sql((db) => db.insert("orders", "1"));
    },
    { retries: 0 },
  );
  await expect(run).rejects.toBe(away);
  expect(server.table("orders")).toEqual([]);
});

test("fails if the lookup fails for good", async () => {
  const damaged = apiErrorOf("store_corrupt", "damaged", { status: 500 });
  const { shop, server } = await withoutLookup(damaged);
  const run = shop.transaction(({ sql, txnId }) => sql((db) => db.insert("orders", txnId)));
  await expect(run).rejects.toBe(damaged);
  expect(server.table("orders")).toEqual([]);
});
