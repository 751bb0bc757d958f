/** Which store gets a row of the outbox, from which database, and through which program. */
import { mkdtempSync, renameSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, type TestContext, test } from "vitest";
import { freePort } from "../../../../examples/support/free-port.ts";
import { LocalLockd } from "../../../../src/embedded/local-lockd.ts";
import { type ClientLogger, createClient, openLockd } from "../../../../src/index.ts";
import { openTestLockd } from "../../../../src/testing/testing.ts";
import { TestCa } from "../../../support/certificates.ts";
import { freshDatabase } from "../../../support/postgres.ts";
import { startRealServer } from "../../../support/real-server.ts";
import { until } from "../../../support/until.ts";
import { drain, program, rowCount } from "./outbox-set-up.ts";

function temporaryDirectory(context: TestContext): string {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-outbox-"));
  context.onTestFinished(() => rmSync(directory, { recursive: true }));
  return directory;
}

async function serve(context: TestContext, options: Parameters<typeof startRealServer>[0] = {}) {
  const server = await startRealServer(options);
  context.onTestFinished(() => server.stop());
  return server;
}

const onPort = (port: number) => ({
  serverOptions: { listeners: [{ proto: "tcp" as const, host: "127.0.0.1", port }] },
});

const at =
  (endpoints: string, more = {}) =>
  (logger: ClientLogger) =>
    createClient({ endpoints, logger, failureRetries: 0, ...more });

const on = (directory: string) => (logger: ClientLogger) =>
  openLockd({ store: `disk://${directory}`, logger });

test("a row goes only to its own store, even if another has had the same path", async (context) => {
  const database = await freshDatabase(context);
  const directory = temporaryDirectory(context);
  const usual = `${directory}/store`;
  const moved = `${directory}/moved`;
  const first = await program(context, database, on(usual));
  await first.commitAndDie((t) => first.shop.enqueue(t, "mails", "first", { namespace: "eu" }));
  await first.lockd.close();
  renameSync(usual, moved);
  const second = await program(context, database, on(usual));
  await second.inTransaction((t) => second.shop.enqueue(t, "mails", "second", { namespace: "eu" }));
  await second.shop.settle();
  expect(await drain(second.lockd, "mails", "eu")).toEqual(["second"]);
  // The first store is now reached by a server, and at another path.
  const third = await program(
    context,
    database,
    at((await serve(context, { directory: moved })).url),
  );
  await until(async () => (await rowCount(database)) === 0);
  expect(await drain(third.lockd, "mails", "eu")).toEqual(["first"]);
});

test("a store that is restored from a backup is another store", async (context) => {
  const database = await freshDatabase(context);
  const original = await serve(context);
  const dead = await program(context, database, at(original.url));
  await dead.commitAndDie((t) => dead.shop.enqueue(t, "mails", "left"));
  const store = `disk://${temporaryDirectory(context)}`;
  const target = new LocalLockd({ store });
  await target.backups.restore({}, await original.lockd.backups.save({}));
  await target.close();
  const copy = await program(context, database, () => openLockd({ store }));
  await copy.shop.settle();
  expect(await rowCount(database)).toBe(1);
  await (await program(context, database, at(original.url))).shop.settle();
  expect(await rowCount(database)).toBe(0);
});

test("on the manual clock of lockd/testing, settle forwards", async (context) => {
  const { lockd, shop, inTransaction } = await program(context, await freshDatabase(context), () =>
    openTestLockd().then((opened) => opened.lockd),
  );
  await inTransaction((t) => shop.enqueue(t, "mails", "x"));
  await shop.settle();
  expect(await drain(lockd, "mails")).toEqual(["x"]);
});

test("rows commit while lockd is down, also if it was down at the start", async (context) => {
  const database = await freshDatabase(context);
  const port = await freePort();
  const otherPort = await freePort();
  const [dead, living, stranger] = await Promise.all(
    [`127.0.0.1:${port}`, `localhost:${port}`, `127.0.0.1:${otherPort}`].map((address) =>
      program(context, database, at(`http://${address}`)),
    ),
  );
  await dead?.commitAndDie((t) => dead.shop.enqueue(t, "mails", "of the dead"));
  await living?.inTransaction((t) => living.shop.enqueue(t, "mails", "of the living"));
  await until(() => living?.warnings.includes("client.outbox.delayed"));
  await serve(context, onPort(otherPort));
  await stranger?.shop.settle();
  expect(await rowCount(database)).toBe(2);
  const { url } = await serve(context, onPort(port));
  await until(async () => (await rowCount(database)) === 0);
  await using lockd = createClient({ endpoints: url });
  expect(await drain(lockd, "mails")).toEqual(["of the dead", "of the living"]);
  const outages = living?.warnings.filter((event) => event.startsWith("client.outbox"));
  expect(outages).toEqual(["client.outbox.forwarding_failed", "client.outbox.delayed"]);
});

test("a new store at the same address gets only the rows of running programs", async (context) => {
  const database = await freshDatabase(context);
  const port = await freePort();
  const old = await serve(context, onPort(port));
  const dead = await program(context, database, at(old.url));
  const living = await program(context, database, at(old.url));
  await old.stop();
  await dead.commitAndDie((t) => dead.shop.enqueue(t, "mails", "of the dead"));
  await living.inTransaction((t) => living.shop.enqueue(t, "mails", "of the living"));
  await serve(context, onPort(port));
  await until(async () => (await rowCount(database)) < 2);
  await living.shop.settle();
  expect(await drain(living.lockd, "mails")).toEqual(["of the living"]);
});

test("a missing right sets aside a program's own rows, and no others", async (context) => {
  const database = await freshDatabase(context);
  const ca = await TestCa.make();
  const { url } = await serve(context, { tls: { server: await ca.server() } });
  const as = async (namespace: string) => {
    const { pem } = await ca.client({ [namespace]: "rw" });
    return await program(context, database, at(url, { namespace, bundlePem: pem }));
  };
  const shop = await as("shop");
  const blog = await as("blog");
  await shop.commitAndDie((t) => shop.shop.enqueue(t, "mails", "allowed"));
  await blog.inTransaction((t) =>
    blog.shop.enqueue(t, "mails", "forbidden", { namespace: "shop" }),
  );
  await blog.shop.settle();
  const errors = await database.query("SELECT error FROM lockd.outbox ORDER BY position");
  expect(errors).toEqual([{ error: null }, { error: expect.stringContaining("shop") }]);
  const successor = await as("shop");
  await until(async () => (await rowCount(database)) === 1);
  expect(await drain(successor.lockd, "mails")).toEqual(["allowed"]);
});

test("several forwarders keep the order of each group", async (context) => {
  const database = await freshDatabase(context);
  const { url } = await serve(context);
  const programs = await Promise.all([0, 1, 2].map(() => program(context, database, at(url))));
  const numbers = Array.from({ length: 30 }, (_, n) => n);
  // Large payloads travel alone, between the batches.
  const textOf = (group: string, n: number) => `${group} ${n}`.padEnd(n % 7 === 0 ? 9_000 : 0);
  const write = async (group: string) => {
    for (let n = 0; n < numbers.length; n += 3) {
      const { shop, inTransaction } = programs[(n / 3) % 3] ?? expect.unreachable();
      const send = (t: Parameters<typeof shop.enqueue>[0], one: number) =>
        shop.enqueue(t, "mails", textOf(group, one), { group });
      await inTransaction((t) => Promise.all([send(t, n), send(t, n + 1), send(t, n + 2)]));
      // These ignore claims, and so send the same rows at the same time.
      if (n % 9 === 0) await Promise.all(programs.map((one) => one.shop.settle()));
    }
  };
  await Promise.all(["a", "b", "c"].map(write));
  await until(async () => (await rowCount(database)) === 0);
  const texts = await drain(programs[0]?.lockd ?? expect.unreachable(), "mails");
  for (const group of ["a", "b", "c"]) {
    const ofGroup = texts.filter((text) => text.startsWith(group));
    expect(ofGroup).toEqual(numbers.map((n) => textOf(group, n)));
  }
  expect(programs.flatMap(({ warnings }) => warnings)).toEqual([]);
});
