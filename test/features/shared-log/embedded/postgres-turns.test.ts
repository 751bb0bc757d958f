/** Programs that take turns on a real PostgreSQL: with encryption, and when a commit fails. */
import { expect, onTestFinished, test, vi } from "vitest";
import { LocalLockd } from "../../../../src/embedded/local-lockd.ts";
import type { PostgresBlobs } from "../../../../src/features/shared-log/storage/blobs/postgres-blobs.ts";
import { createClient } from "../../../../src/index.ts";
import { SystemClock } from "../../../../src/platform/clock.ts";
import { LeaseClock } from "../../../../src/platform/lease-clock.ts";
import { patient } from "../../../conformance/lockd-suite.ts";
import {
  freshDatabase,
  PostgresServer,
  setStandbyNames,
  type TestDatabase,
} from "../../../support/postgres.ts";
import { blobsAt } from "../../../support/test-blobs.ts";
import { until } from "../../../support/until.ts";
import { serverBundle } from "../../query/storage/indexed-store.ts";

const long = { owner: "w", ttlMs: 600_000 };
const worker = { owner: "w", waitMs: 0, visibilityMs: 600_000 };
const turnLocks = `SELECT FROM pg_locks JOIN pg_database ON oid = database
  WHERE locktype = 'advisory' AND datname = current_database()`;

/** A program that queues for every write, and keeps its turn however busy the machine is. */
async function program({ url }: TestDatabase, bundle?: string) {
  const blobs = (await blobsAt(url, { env: {} })) as PostgresBlobs;
  const { turns } = blobs;
  const tail = turns.tail.bind(turns);
  const take = turns.take.bind(turns);
  const beforeTurn = vi.fn<() => Promise<unknown>>();
  turns.tail = async (...args) => ({ ...(await tail(...args)), isTurnTaken: true });
  turns.take = async (range, _times, signal) => {
    await beforeTurn();
    return await take(range, { silentMsMax: 600_000, gapMs: 0 }, signal);
  };
  const machine = new SystemClock(new LeaseClock({ steadyMs: () => 0, bootMs: undefined }));
  const log = {
    ports: { blobs, machine, pause: () => new Promise<void>((resolve) => setImmediate(resolve)) },
  };
  const lockd = new LocalLockd({ store: url, log, encryption: { bundle } });
  onTestFinished(() => lockd.close().finally(() => blobs.close()));
  const client = createClient({ ...patient, transport: lockd });
  await client.tryAcquire("first", long);
  beforeTurn.mockClear();
  return { client, beforeTurn, commit: vi.spyOn(turns, "commit") };
}

test("on an encrypted store, turns lose no update and store no plaintext", async (context) => {
  const database = await freshDatabase(context);
  const bundle = await serverBundle();
  const one = await program(database, bundle);
  const other = await program(database, bundle);
  const append = async ({ client }: typeof one): Promise<void> => {
    for (let count = 0; count < 10; count += 1) {
      await client.modify<string>("k", (text = "") => `${text}secret`);
    }
  };
  await Promise.all([append(one), append(other)]);
  for (const { commit } of [one, other]) expect(commit).toHaveResolved();
  expect(await one.client.withLease("k", (lease) => lease.load(), long)).toBe("secret".repeat(20));
  const plaintext = "SELECT name FROM lockd.store WHERE position('secret' IN body) > 0";
  expect(await database.query(plaintext)).toEqual([]);
});

test("on an encrypted store, a dequeue chooses its message within the turn", async (context) => {
  const database = await freshDatabase(context);
  const bundle = await serverBundle();
  const one = await program(database, bundle);
  const other = await program(database, bundle);
  await other.client.enqueueMany("jobs", [{ payload: "1" }, { payload: "2" }]);
  one.beforeTurn.mockImplementationOnce(() => other.client.dequeue("jobs", worker));
  expect(await (await one.client.dequeue("jobs", worker))?.payload.text()).toBe("2");
  expect(one.beforeTurn).toHaveBeenCalledOnce();
  expect(one.commit).toHaveResolvedTimes(1);
});

test.for([
  ["insert", "IMMEDIATE"],
  ["commit", "DEFERRED"],
])("a full disk at a turn's %s grants nothing, and others go on", async ([, when], context) => {
  const database = await freshDatabase(context);
  const one = await program(database);
  const other = await program(database);
  await database.query(`CREATE FUNCTION lockd.fail() RETURNS trigger LANGUAGE plpgsql
      AS $$ BEGIN RAISE disk_full; END $$;
    CREATE CONSTRAINT TRIGGER no_room AFTER INSERT ON lockd.store INITIALLY ${when} FOR EACH ROW
      WHEN (position('unlucky' IN NEW.body) > 0) EXECUTE FUNCTION lockd.fail()`);
  const refused = one.client.tryAcquire("k", { ...long, owner: "unlucky" });
  await expect(refused).rejects.toMatchObject({ code: "store_full" });
  expect(one.commit.mock.settledResults[0]).toMatchObject({ value: { kind: "full" } });
  expect(await database.query(turnLocks)).toEqual([]);
  const tokenOf = ({ client }: typeof one) =>
    client.withLease("k", (lease) => lease.fencingToken, long);
  expect([await tokenOf(other), await tokenOf(one)]).toEqual([1, 2]);
  for (const { commit } of [one, other]) expect(commit).toHaveResolved();
});

test("a turn whose wait for the standby is cancelled confirms nothing", async (context) => {
  const server = await PostgresServer.start(context);
  context.onTestFinished(() => server.stop());
  const database = await server.database();
  const one = await program(database);
  const other = await program(database);
  await setStandbyNames(database, "away");
  // Commits wait only once the checkpointer has read the setting.
  await database.admin("CHECKPOINT");
  const settled = vi.fn();
  const acquiring = one.client.tryAcquire("k", long).finally(settled);
  const waiting = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
  const untilRows = (text: string) =>
    until(async () => settled.mock.calls.length > 0 || (await database.admin(text)).length > 0);
  await untilRows(`SELECT pg_cancel_backend(pid) ${waiting}`);
  // The frame is visible now and the turn is free, but the writer waits for the standby again.
  await until(async () => (await database.query(turnLocks)).length === 0);
  await untilRows(`SELECT ${waiting}`);
  expect(settled).not.toHaveBeenCalled();
  expect(one.commit.mock.settledResults).toMatchObject([{ type: "rejected" }]);

  const next = other.client.tryAcquire("next", long).finally(settled);
  await until(() => other.commit.mock.calls.length > 0);
  expect(settled).not.toHaveBeenCalled();
  await setStandbyNames(database, "");
  expect([await acquiring, await next]).toMatchObject([{ acquired: true }, { acquired: true }]);
  expect(await other.client.tryAcquire("k", long)).toMatchObject({ acquired: false });
});
