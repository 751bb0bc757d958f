/** A transaction that reads its id and changes only rows, while lockd is away. */
import { expect, test, vi } from "vitest";
import { apiErrorOf } from "../../../../src/api/errors.ts";
import { sessionFixture } from "../../../client/leases/session-fixture.ts";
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

test("needs no lookup if it holds a key, even after it has given another back", async () => {
  const { shop, client, server, warnings } = await withoutLookup(away);
  await client.acquire("taken");
  await shop.transaction(
    async (tx) => {
      await tx.acquire("own");
      await expect(tx.acquireAll(["free", "taken"])).rejects.toMatchObject({ code: "waiting" });
      await tx.sql((db) => db.insert("orders", tx.txnId));
    },
    { waitMs: 0, retries: 0 },
  );
  expect(server.table("orders")).toHaveLength(1);
  expect(warnings).toEqual([]);
});

test.each(["commit", "rollback"])("a key that joins its own key follows the %s", async (end) => {
  const { shop, client, server, warnings } = await withoutLookup(away);
  const failed = new Error("the body has failed");
  const run = shop.transaction(async (tx) => {
    await tx.acquire("own");
    await (await client.acquire("joined", { txnId: tx.txnId })).save(1);
    await tx.sql((db) => db.insert("orders", "1"));
    if (end === "rollback") throw failed;
  });
  const error = await run.catch((thrown: unknown) => thrown);
  const outcome = [error, server.table("orders").length, await client.loadOr("joined", 0)];
  expect(outcome).toEqual(end === "commit" ? [undefined, 1, 1] : [failed, 0, 0]);
  expect(warnings).toEqual([]);
});

test("needs no lookup on another store where it holds a key", async () => {
  const { shop, server, pool } = await databaseFixture();
  const other = sessionFixture();
  vi.spyOn(other.lockd.transactions, "explain").mockRejectedValue(away);
  const west = await other.client.database(pool.adapter);
  await shop.transaction(
    async (tx) => {
      const { txnId } = await tx.on(west).acquire("own");
      await tx.sql((db) => db.insert("orders", txnId));
    },
    { retries: 0 },
  );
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
