/** `withLease` gets the right state with its grant: embedded, served, and in transactions. */
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { createClient, type Lockd, openLockd } from "../../src/index.ts";
import { systemRandom } from "../../src/platform/random.ts";
import { Sandbox } from "./sandbox.ts";

const random = systemRandom();

/** The two clients take turns, so each one's last write is out of date when it goes on. */
async function takeTurns(one: Lockd, other: Lockd, key: string): Promise<void> {
  const countUp = (lockd: Lockd, length: number, txnId?: string) =>
    lockd.withLease(key, { txnId }, async (lease) => {
      const { n } = await lease.loadOr({ n: 0 });
      await lease.save({ n: n + 1, text: "é".repeat(length) });
      return n;
    });
  const seen: number[] = [];
  for (const length of [1, 4_000, 5_000, 1]) {
    for (const lockd of [one, one, other]) seen.push(await countUp(lockd, length));
  }
  expect(seen).toEqual([...seen.keys()]);

  const inTransaction = (n: number, fails: boolean) =>
    other.transaction(async (tx) => {
      await (await tx.acquire(key)).save({ n });
      await (await tx.acquire(`${key}/second`)).save({ n });
      if (fails) throw new Error("undone");
    });
  await inTransaction(100, false);
  expect(await countUp(one, 1)).toBe(100);
  await expect(inTransaction(200, true)).rejects.toThrow("undone");
  expect(await countUp(one, 1)).toBe(101);

  // A lease that joins a transaction commits it with its release.
  const txnId = random.xid();
  await (await other.acquire(`${key}/second`, { txnId })).save({ n: 300 });
  expect(await countUp(one, 1, txnId)).toBe(102);
  expect(await one.withLease(`${key}/second`, (lease) => lease.load())).toEqual({ n: 300 });
  expect(await countUp(other, 1)).toBe(103);
}

test("on an encrypted store, without and with a server", async () => {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  for (const kind of ["ca", "server"]) await sandbox.run(["auth", "new", kind]);
  const bundlePath = path.join(sandbox.directory, "config/server.pem");
  const store = sandbox.storeUrl;
  {
    await using one = await openLockd({ store, bundlePath });
    await using other = await openLockd({ store, bundlePath });
    await takeTurns(one, other, "embedded");
  }
  await expect(openLockd({ store })).rejects.toMatchObject({ code: "store_encrypted" });

  const server = await sandbox.serve([
    "--bundle",
    bundlePath,
    "--disable-mtls",
    "--drain-grace=0s",
  ]);
  onTestFinished(async () => {
    server.child.kill();
    await server.ended;
  });
  const endpoints = server.url;
  await using client = createClient({ endpoints });
  await using overHttp = createClient({ endpoints, wire: "never" });
  await takeTurns(client, overHttp, "served");
  await using bySocket = await openLockd({ store, bundlePath });
  await takeTurns(bySocket, client, "socket");
});
