/** Commands and programs behind the poolers of hosted services. */
import { writeFileSync } from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { openLockd } from "../../src/index.ts";
import { sharedPostgres } from "../support/postgres.ts";
import { PostgresGate } from "../support/postgres-gate.ts";
import { until } from "../support/until.ts";
import { Shop } from "./shop.ts";

const full = "Max client connections reached";

test("a worker pauses while the pooler is full, and then does its job", async (context) => {
  const shop = await Shop.open(context);
  const { gate, database } = await PostgresGate.before(context, shop.db);
  await shop.run(["enqueue", "orders", "--data=tea"]);
  const script = 'await_file go; insert "$(cat):$LOCKD_QUEUE_FAILURE_ATTEMPTS"';
  const worker = shop.supervise("work orders", script, database.bareUrl);
  await shop.reached("go");
  gate.refusal = full;
  writeFileSync(path.join(shop.directory, "go"), "");
  await until(() => gate.refusals >= 3 || worker.child.exitCode !== null);
  gate.refusal = undefined;
  await until(async () => worker.child.exitCode !== null || (await shop.orders()).length > 0);
  expect(await shop.orders()).toEqual(["tea:0"]);
});

test("a refused login is no failure of the job, although the next one succeeds", async (context) => {
  const shop = await Shop.open(context);
  const { gate, database } = await PostgresGate.before(context, shop.db);
  await shop.run(["enqueue", "orders", "--data=tea"]);
  const counts = "$LOCKD_QUEUE_ATTEMPTS:$LOCKD_QUEUE_FAILURE_ATTEMPTS";
  const script = `await_file go; insert "$(cat):${counts}" || { await_file refused; exit 1; }`;
  const worker = shop.supervise("work orders --max 2 --nack-delay 0", script, database.bareUrl);
  await shop.reached("go");
  gate.refusal = full;
  writeFileSync(path.join(shop.directory, "go"), "");
  await shop.reached("refused");
  gate.refusal = undefined;
  writeFileSync(path.join(shop.directory, "refused"), "");
  const { stderr } = await worker.ended;
  expect(await shop.orders()).toEqual(["tea:2:0"]);
  expect(stderr).toMatch(new RegExp(`no failure is counted: .*${full}`));
});

test("the pooler's unknown user is a usage error, and its outage is none", async (context) => {
  const shop = await Shop.open(context);
  const { gate, database } = await PostgresGate.before(context, shop.db);
  const exitCode = async () => (await shop.supervise("run k", "true", database.bareUrl).ended).code;
  gate.refusal = "Tenant or user not found";
  expect(await exitCode()).toBe(2);
  gate.refusal = full;
  expect(await exitCode()).toBe(8);
  expect((await shop.supervise("work orders", "true", database.bareUrl).ended).code).toBe(8);
});

test("a store opens although a full pooler refuses its first three requests", async (context) => {
  const shop = await Shop.open(context);
  const { gate, database } = await PostgresGate.before(context, shop.db);
  gate.refusal = full;
  void until(() => gate.refusals >= 4).then(() => {
    gate.refusal = undefined;
  });
  await using lockd = await openLockd({ store: database.url });
  await using lease = await lockd.acquire("k");
  expect(lease.fencingToken).toBe(1);
});

test("the program's own XX000 stays its failure", async (context) => {
  const shop = await Shop.open(context);
  const raise = "DO 'BEGIN RAISE internal_error; END'";
  const { stderr } = await shop.supervise("run k", `lockd sql "${raise}"`).ended;
  expect(stderr).toMatch(/sql_failed: .*XX000/);
});

test("the URL's schema holds behind a pooler that ignores options", async (context) => {
  const shop = await Shop.open(context);
  const pooler = await (await sharedPostgres(context)).pooler(context, { ignores: "options" });
  context.onTestFinished(() => pooler.stop());
  const table = `"My, 'shop'".orders`;
  await shop.db.query(`CREATE SCHEMA "My, 'shop'"; CREATE TABLE ${table} (name text)`);
  const { bareUrl } = shop.db.at(pooler.port);
  await shop.supervise("run k", "insert staged", `${bareUrl}?schema=My,%20'shop'`).ended;
  // The pooler gives this run the same session, in which the path must not have stayed.
  await shop.supervise("run k", "insert public", bareUrl).ended;
  expect(await shop.db.query(`TABLE ${table}`)).toEqual([{ name: "staged" }]);
  expect(await shop.orders()).toEqual(["public"]);
});

test("behind that pooler, the role's other schemas stay in the path", async (context) => {
  const shop = await Shop.open(context);
  const pooler = await (await sharedPostgres(context)).pooler(context, { ignores: "options" });
  context.onTestFinished(() => pooler.stop());
  await shop.db.query("CREATE SCHEMA sales; CREATE SCHEMA extensions");
  await shop.db.admin(`ALTER DATABASE ${shop.db.name} SET search_path = public, extensions`);
  const url = `${shop.db.at(pooler.port).bareUrl}?schema=sales`;
  const { stdout } = await shop.supervise("run k", "lockd sql 'SHOW search_path'", url).ended;
  expect(stdout).toContain("sales, public, extensions");
});

test("the schema outlasts a RESET, and yields to a path in the options", async (context) => {
  const shop = await Shop.open(context);
  await shop.db.query("CREATE SCHEMA staging; CREATE SCHEMA own");
  const url = `${shop.db.bareUrl}?schema=staging`;
  const show = "lockd sql 'SELECT current_schema()'";
  const reset = shop.supervise("run a", `lockd sql 'RESET search_path'; ${show}`, url);
  const own = shop.supervise("run b", show, `${url}&options=-c%20search_path%3Down`);
  expect((await reset.ended).stdout).toContain('"staging"');
  expect((await own.ended).stdout).toContain('"own"');
});

test("a run probes its database all the time, unless the URL says otherwise", async (context) => {
  const shop = await Shop.open(context);
  const pooler = await (await sharedPostgres(context)).pooler(context);
  context.onTestFinished(() => pooler.stop());
  shop.env.NODE_OPTIONS = `--import=${import.meta.resolve("./record-keep-alive.mjs")}`;
  const settingsWith = async (url: string) => {
    const { stderr } = await shop.supervise("run k", "insert a", url).ended;
    return [...new Set(stderr.match(/(?<=^keep-alive ).*/gm))];
  };
  const direct = shop.db.bareUrl;
  expect(await settingsWith(direct)).toEqual(["after 10000 ms"]);
  expect(await settingsWith(shop.db.at(pooler.port).bareUrl)).toEqual(["after 10000 ms"]);
  expect(await settingsWith(`${direct}?keepalives_idle=7`)).toEqual(["after 7000 ms"]);
  expect(await settingsWith(`${direct}?keepalives=0`)).toEqual([]);
});

test("a run says that its store's pooler stays full, and ends at a signal", async (context) => {
  const shop = await Shop.open(context);
  const { gate, database } = await PostgresGate.before(context, shop.db);
  gate.refusal = full;
  const run = shop.start(["run", "k", "--store", database.bareUrl, "--", "true"]);
  let stderr = "";
  run.child.stderr?.on("data", (chunk) => (stderr += chunk));
  await until(() => stderr.includes(`and lockd keeps trying`) || run.child.exitCode !== null);
  expect(stderr).toContain(full);
  run.child.kill("SIGTERM");
  expect((await run.ended).code).toBe(143);
  // The store would have given up after twelve attempts.
  expect(gate.refusals).toBeLessThan(12);
});

test("a pooler that refuses the URL's schema gives a usage error", async (context) => {
  const shop = await Shop.open(context);
  const pooler = await (await sharedPostgres(context)).pooler(context);
  context.onTestFinished(() => pooler.stop());
  const url = `${shop.db.at(pooler.port).bareUrl}?schema=shop`;
  const { code, stderr } = await shop.supervise("run k", "true", url).ended;
  expect(stderr).toContain("add it to the pooler's ignore_startup_parameters");
  expect(code).toBe(2);
});
