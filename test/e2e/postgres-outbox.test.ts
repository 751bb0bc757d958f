/** The outbox with real commands, a real dump, and programs of the last release. */
import { execFileSync, spawn } from "node:child_process";
import path from "node:path";
import { expect, type TestContext, test } from "vitest";
import { freePort } from "../../examples/support/free-port.ts";
import { createClient, openLockd } from "../../src/index.ts";
import { awkwardText, drain, program, rowCount } from "../features/sql/client/outbox-set-up.ts";
import { checkoutOf, lastRelease } from "../support/releases.ts";
import { until } from "../support/until.ts";
import { Shop } from "./shop.ts";

/** A shop whose program has died with one message in the outbox. */
async function withLeftRow(context: TestContext) {
  const shop = await Shop.open(context);
  const dead = await program(context, shop.db, () => openLockd({ store: shop.storeUrl }));
  await dead.commitAndDie((t) => dead.shop.enqueue(t, "mails", "left"));
  const settle = (...words: string[]) =>
    shop.run(["txn", "settle", "--postgres", shop.db.bareUrl, ...words]);
  return { shop, settle };
}

/** The flag for another store, which `txn settle` would not create. */
async function createdStore(shop: Shop, name: string): Promise<string[]> {
  const store = `disk://${shop.directory}/${name}`;
  await (await openLockd({ store })).close();
  return ["--store", store];
}

test("a worker with --postgres forwards what a dead program has left", async (context) => {
  const { shop } = await withLeftRow(context);
  const { stdout, code } = await shop.supervise("work mails --max 1", "cat").ended;
  expect([stdout, code]).toEqual(["left", 0]);
  expect(await rowCount(shop.db)).toBe(0);
});

test("txn settle leaves another store's row, and says how to redirect it", async (context) => {
  const { shop, settle } = await withLeftRow(context);
  const newStore = await createdStore(shop, "new");
  await shop.db.query("UPDATE lockd.outbox SET claimed = now() + interval '1 h'");
  expect((await settle(...newStore)).code, "while that store has a forwarder").toBe(0);
  await shop.db.query("UPDATE lockd.outbox SET claimed = NULL, written = now() - interval '10 s'");
  const { code, stderr } = await settle(...newStore);
  expect([code, await rowCount(shop.db)]).toEqual([8, 1]);
  await shop.db.query(/UPDATE lockd.outbox .*/.exec(stderr)?.[0] ?? stderr);
  expect(await settle(...newStore)).toMatchObject({ code: 0, stdout: "forwarded=1\n", stderr: "" });
});

test("txn settle says that its role cannot see the outbox", async (context) => {
  const { shop, settle } = await withLeftRow(context);
  await shop.db.admin("REVOKE ALL ON lockd.outbox FROM app");
  expect((await settle()).stderr).toContain("messages may wait there unseen");
});

test("a row that a dump has restored is forwarded only after --take-over", async (context) => {
  const { shop, settle } = await withLeftRow(context);
  const [bin] = await shop.db.admin("SELECT setting FROM pg_config WHERE name = 'BINDIR'");
  const tool = (name: string, args: string[], input = Buffer.alloc(0)) =>
    execFileSync(path.join(String(bin?.setting), name), [...args, shop.db.url], { env: {}, input });
  tool("psql", ["--no-psqlrc", "--set=ON_ERROR_STOP=1"], tool("pg_dump", ["--clean"]));
  const copy = await program(context, shop.db, (logger) =>
    openLockd({ store: shop.storeUrl, logger }),
  );
  await copy.inTransaction((t) => copy.shop.enqueue(t, "mails", "new"));
  await until(async () => (await rowCount(shop.db)) === 1);
  expect(await drain(copy.lockd, "mails")).toEqual(["new"]);
  expect(copy.warnings).toEqual(["client.outbox.copied_rows"]);
  await copy.shop.close();
  await settle("--take-over", ...(await createdStore(shop, "staging")));
  const refused = await settle("--json");
  expect(refused.code).toBe(8);
  expect(JSON.parse(refused.stdout).outbox).toMatchObject({
    forwarded: 0,
    left: [{ state: "copied", count: 1, detail: expect.stringContaining("--take-over") }],
  });
  expect(await settle("--take-over")).toMatchObject({ code: 0, stdout: "forwarded=1\n" });
  expect(await drain(copy.lockd, "mails")).toEqual(["left"]);
});

test.for(["writes", "forwards"])(
  "a row stays the same if the last release %s it",
  async (role, context) => {
    const shop = await Shop.open(context);
    const released = await import(path.join(await checkoutOf(lastRelease), "dist/index.js"));
    const start = (isReleased: boolean) => {
      const open: typeof openLockd = isReleased ? released.openLockd : openLockd;
      return program(context, shop.db, () => open({ store: shop.storeUrl }));
    };
    const attributes = { text: awkwardText };
    const dead = await start(role === "writes");
    await dead.commitAndDie((t) => dead.shop.enqueue(t, "mails", awkwardText, { attributes }));
    await dead.lockd.close();
    const { lockd } = await start(role === "forwards");
    await until(async () => (await rowCount(shop.db)) === 0);
    const message = await lockd.dequeue("mails", { owner: "test", waitMs: 0 });
    expect([await message?.payload.text(), message?.attributes]).toEqual([awkwardText, attributes]);
  },
);

test("rows reach a server once", async (context) => {
  const shop = await Shop.open(context);
  const address = `127.0.0.1:${await freePort()}`;
  const words = ["serve", "--store", shop.storeUrl, "--listen", address, "--disable-mtls"];
  const command = path.join(await checkoutOf("this checkout"), "bin/lockd.js");
  const server = spawn(process.execPath, [command, ...words], { env: shop.env, stdio: "ignore" });
  context.onTestFinished(() => void server.kill("SIGKILL"));
  await until(() => fetch(`http://${address}/readyz`).then(({ ok }) => ok));
  const open = () =>
    program(context, shop.db, () => createClient({ endpoints: `http://${address}` }));
  const dead = await open();
  await dead.commitAndDie(async (t) => {
    await dead.shop.enqueue(t, "mails", "plain");
    await dead.shop.enqueue(t, "mails", "keyed", { dedupeKey: "own" });
    await t.query("CREATE TABLE kept AS TABLE lockd.outbox");
  });
  const { lockd } = await open();
  await until(async () => (await rowCount(shop.db)) === 0);
  await shop.db.query("INSERT INTO lockd.outbox OVERRIDING SYSTEM VALUE TABLE kept");
  const settled = await shop.run(["txn", "settle", "--postgres", shop.db.bareUrl], {
    env: { LOCKD_CLIENT_SERVER: `http://${address}` },
  });
  expect(settled.code, settled.stderr).toBe(0);
  await until(async () => (await rowCount(shop.db)) === 0);
  expect(await drain(lockd, "mails")).toEqual(["plain", "keyed"]);
});
