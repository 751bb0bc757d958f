/** What closing a client does with its rows in the outbox, on a real PostgreSQL. */
import { expect, type TestContext, test, vi } from "vitest";
import { internalsOf } from "../../../../src/client/client.ts";
import { openLockd } from "../../../../src/index.ts";
import { pause } from "../../../../src/platform/pause.ts";
import { openTestLockd } from "../../../../src/testing/testing.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { freshDatabase } from "../../../support/postgres.ts";
import { program, rowCount } from "./outbox-set-up.ts";

function processWarnings(context: TestContext): string[] {
  const messages: string[] = [];
  const listener = ({ message }: Error): void => void messages.push(message);
  process.on("warning", listener);
  context.onTestFinished(() => void process.off("warning", listener));
  return messages;
}

test("leases are released first, and closeTimeoutMs ends the forwarding", async (context) => {
  const database = await freshDatabase(context);
  const messages = processWarnings(context);
  const { lockd, shop, inTransaction, warnings } = await program(context, database, (logger) =>
    openLockd({ store: "mem://", logger, closeTimeoutMs: 500 }),
  );
  const transport = internalsOf(lockd, "test").lockd;
  const lease = await lockd.acquire("nightly", { owner: "test" });
  vi.spyOn(transport.queues, "enqueueMany").mockImplementation(
    (_request, call) => pause(new ManualClock(), 1, call?.signal) as never,
  );
  const warnedAtRelease = new Promise((resolve) =>
    Object(lease).lease.atEnd(() => resolve(warnings.length)),
  );
  await inTransaction(async (t) => {
    for (const text of ["a", "b"]) await shop.enqueue(t, "mails", text);
  });
  await lockd.close({ releaseSessions: true });
  expect([await warnedAtRelease, warnings]).toEqual([0, ["client.outbox.delayed"]]);
  const text = /left (up to )?2 messages in lockd.outbox.*: closeTimeoutMs ended a call/;
  expect(messages).toEqual([expect.stringMatching(text)]);
});

test("a short closeTimeoutMs leaves the rows their five seconds", async (context) => {
  const database = await freshDatabase(context);
  const { lockd, shop, inTransaction, warnings } = await program(context, database, (logger) =>
    openLockd({ store: "mem://", logger, closeTimeoutMs: 1 }),
  );
  await inTransaction(async (t) => {
    for (let count = 0; count < 300; count += 1) await shop.enqueue(t, "mails", `${count}`);
  });
  await lockd.close();
  expect([await rowCount(database), warnings]).toEqual([0, []]);
});

test("only this program's waiting rows are counted", async (context) => {
  const database = await freshDatabase(context);
  const messages = processWarnings(context);
  const { shop, inTransaction } = await program(context, database, async () => {
    return (await openTestLockd()).lockd;
  });
  await inTransaction(async (t) => {
    for (const text of ["a", "b", "c", "d"]) await shop.enqueue(t, "mails", text);
    await t.query(`UPDATE lockd.outbox SET options = '{"colour":"red"}';
      UPDATE lockd.outbox SET id = 'other' WHERE payload = 'a';
      UPDATE lockd.outbox SET error = 'refused' WHERE payload = 'b'`);
  });
  await shop[Symbol.asyncDispose]();
  expect(messages).toEqual([expect.stringMatching(/left 2 messages .*needs a newer lockd$/)]);
});

test("a pool that was ended first is named as the cause", async (context) => {
  const database = await freshDatabase(context);
  const messages = processWarnings(context);
  const { lockd } = await openTestLockd();
  const pool = database.pool();
  const shop = await lockd.postgres(pool);
  const t = await pool.connect();
  await t.query("BEGIN");
  await shop.enqueue(t, "mails", "x");
  await t.query("COMMIT").finally(() => t.release());
  await pool.end();
  await Promise.all([shop.close(), lockd.close()]);
  const text = /left up to 1 message .*: the pool was ended before close\(\)$/;
  // A search may have met the ended pool earlier, and warned of an outage.
  const ofClosing = messages.filter((message) => message.startsWith("close()"));
  expect(ofClosing).toEqual([expect.stringMatching(text)]);
});

test("a test's client forwards when it closes, although its clock jumps", async (context) => {
  const database = await freshDatabase(context);
  const messages = processWarnings(context);
  const { lockd, shop, inTransaction } = await program(context, database, async () => {
    return (await openTestLockd()).lockd;
  });
  await inTransaction((t) => shop.enqueue(t, "mails", "x"));
  await lockd.close();
  expect([await rowCount(database), messages]).toEqual([0, []]);
});

test("the client waits for a database that is closing already", async (context) => {
  const database = await freshDatabase(context);
  const { lockd, shop, inTransaction, warnings } = await program(context, database);
  await inTransaction((t) => shop.enqueue(t, "mails", "x"));
  void shop.close();
  await lockd.close();
  expect([await rowCount(database), warnings]).toEqual([0, []]);
});
