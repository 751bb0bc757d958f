/** The commands with `--postgres` when statements hang, processes die or the database goes away. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { PostgresServer, postgresPassword } from "../support/postgres.ts";
import { until } from "../support/until.ts";
import { Shop } from "./shop.ts";

const order = 'set -e; name=$(cat); insert "$name"; lockd enqueue mails -d "$name" >/dev/null';

const letGo = (shop: Shop, file: string) => writeFileSync(path.join(shop.directory, file), "");

async function sleepers(shop: Shop): Promise<number> {
  const text = `SELECT FROM pg_stat_activity
    WHERE wait_event = 'PgSleep' AND datname = current_database()`;
  return (await shop.db.query(text)).length;
}

test("commands run at once through a server, each in a session of its own", async (context) => {
  const shop = await Shop.open(context);
  const server = await shop.serve(["--drain-grace", "0s"]);
  context.onTestFinished(() => void server.child.kill("SIGKILL"));
  shop.env.LOCKD_CLIENT_SERVER = server.url;
  const names = ["a", "b", "c", "d", "e", "f"];
  for (const name of names) await shop.run(["enqueue", "orders", name]);
  const script = `${order}; lockd sql 'CREATE TEMPORARY TABLE mine ()'; await_file "$name"`;
  const worker = shop.supervise("work orders --concurrency 4 --max 6", script);
  for (const name of names.slice(0, 4)) await shop.reached(name);
  // Recovery gets a connection although every command holds one.
  await shop.killAtCommit("run k", "insert lost", "request");
  await worker.waitForStderr("which waited for the database: rollback");
  for (const name of names) letGo(shop, name);
  expect((await worker.ended).stderr).not.toContain("message");
  expect(await shop.orders()).toEqual(names);
  expect(await shop.drain("mails")).toEqual(names.map((name) => `${name}:0`));
});

test.for(["request", "response"] as const)(
  "the next worker settles an order whose worker died without the COMMIT's %s",
  async (lost, context) => {
    const shop = await Shop.open(context);
    await shop.run(["enqueue", "orders", "a"]);
    await shop.killAtCommit("work orders", order, lost);
    const { stderr } = await shop.supervise("work orders --no-wait", order).ended;
    expect(stderr).toContain(`the database: ${lost === "request" ? "rollback" : "commit"}`);
    expect([await shop.orders(), await shop.drain("mails")]).toEqual([["a"], ["a:0"]]);
  },
);

test("txn settle --watch prints what it settles, and ends with 0", async (context) => {
  const shop = await Shop.open(context);
  const watcher = shop.start(["txn", "settle", "--postgres", shop.db.url, "--watch", "--json"]);
  context.onTestFinished(() => void watcher.child.kill("SIGKILL"));
  await until(() => shop.db.query("TABLE lockd.outcomes"));
  const title = readFileSync(`/proc/${watcher.child.pid}/cmdline`, "utf8");
  expect(title).not.toContain(postgresPassword);
  await shop.killAtCommit("run k", "insert a", "response");
  await until(() => watcher.stdout() !== "");
  watcher.child.kill("SIGTERM");
  const { code, stdout } = await watcher.ended;
  expect([code, JSON.parse(stdout).state]).toEqual([0, "commit"]);
  expect((await shop.run(["run", "k", "--no-wait", "--", "true"])).code).toBe(0);
});

test("txn settle needs --take-over where lockd's table was restored", async (context) => {
  const shop = await Shop.open(context);
  await shop.killAtCommit("run k", "insert a", "response");
  await shop.db.query(`ALTER TABLE lockd.identity RENAME TO former;
    CREATE TABLE lockd.identity AS TABLE lockd.former`);
  expect((await shop.run(["txn", "list"])).stdout).toMatch(/ {2}fingerprint \d+\/\d+\/\d+$/m);
  const settle = (...flags: string[]) =>
    shop.run(["txn", "settle", "--postgres", shop.db.url, ...flags]);
  expect(await settle()).toMatchObject({ code: 8, stderr: expect.stringContaining("--take-over") });
  expect((await settle("--take-over", "--watch")).code).toBe(2);
  const committed = { code: 0, stdout: expect.stringContaining("state=commit") };
  expect(await settle("--take-over")).toMatchObject(committed);
});

test("commands warn of a transaction of a replaced database, and doctor's fix ends it", async (context) => {
  const shop = await Shop.open(context);
  await shop.killAtCommit("run k", "insert a", "response");
  const fixOf = async (...flags: string[]): Promise<string> => {
    const { checks } = JSON.parse((await shop.run(["doctor", "--json", ...flags])).stdout);
    expect(checks.filter((check: object) => "database" in check)).toEqual([]);
    return checks.find(({ name }: { name: string }) => name === "transactions")?.fix ?? "";
  };
  const commandsIn = (fix: string) => [...fix.matchAll(/`lockd (.*?)`/g)].map(([, words]) => words);
  const settle = "txn settle --postgres URL";
  await until(async () => (await shop.run(["txn", "list", "--in-doubt"])).stdout.includes("DOUBT"));
  expect(commandsIn(await fixOf("--postgres", shop.db.url))[0]).toBe(settle);
  await shop.db.query(`ALTER TABLE lockd.identity RENAME TO former;
    CREATE TABLE lockd.identity AS TABLE lockd.former`);
  expect(commandsIn(await fixOf())).toEqual([settle, `${settle} --take-over`]);
  const waiting = [shop.supervise("run k", "true"), shop.supervise("work orders --max 1", "true")];
  for (const command of waiting) await command.waitForStderr("stays in doubt");
  const fix = await fixOf("--postgres", shop.db.url);
  expect(fix).toContain("only if the original is gone for good");
  const [words = ""] = commandsIn(fix);
  const settled = await shop.run(words.replace("URL", shop.db.url).split(" "));
  expect(settled).toMatchObject({ code: 0, stdout: expect.stringContaining("state=commit") });
  await shop.run(["enqueue", "orders", "a"]);
  for (const command of waiting) {
    const { code, stderr } = await command.ended;
    expect([code, stderr.match(/stays in doubt.*--take-over/g)?.length]).toEqual([0, 1]);
  }
});

test("a worker waits for a database that is gone, and counts no failure", async (context) => {
  const server = await PostgresServer.start(context);
  context.onTestFinished(() => server.stop());
  const shop = await Shop.open(context, server);
  await shop.run(["enqueue", "orders", "a"]);
  const script = `echo "$LOCKD_QUEUE_ATTEMPTS:$LOCKD_QUEUE_FAILURE_ATTEMPTS"
    ${order}; await_file go`;
  const worker = shop.supervise("work orders --max 2", script);
  await shop.reached("go");
  await server.kill();
  letGo(shop, "go");
  await worker.waitForStderr("no messages can be taken: database_unavailable");
  await server.restart();
  expect(await worker.ended).toMatchObject({ code: 0, stdout: "1:0\n2:0\n" });
  expect([await shop.orders(), await shop.drain("mails")]).toEqual([["a"], ["a:0"]]);
});

test("a serialization failure is not counted against the message", async (context) => {
  const shop = await Shop.open(context);
  await shop.db.query("INSERT INTO orders VALUES ('a')");
  await shop.run(["enqueue", "orders", "a"]);
  const script = `set -e; echo "$LOCKD_QUEUE_FAILURE_ATTEMPTS"
    lockd sql 'SET TRANSACTION ISOLATION LEVEL SERIALIZABLE'; lockd sql 'TABLE orders' >/dev/null
    await_file go; lockd sql "UPDATE orders SET name = name || 'c'"`;
  const worker = shop.supervise("work orders --max 2", script);
  await shop.reached("go");
  await shop.db.query("UPDATE orders SET name = name || 'b'");
  letGo(shop, "go");
  const { stdout, stderr } = await worker.ended;
  expect(stderr).toMatch(/no failure is counted: txn_conflict: could not serialize/);
  expect([stdout, await shop.orders()]).toEqual(["0\n0\n", ["abc"]]);
});

test.for([
  ["a deferred constraint", "insert a; insert a", "duplicate key"],
  ["a wrong number of parameters", "lockd sql 'SELECT $1' a b", "bind message supplies 2"],
  ["a missing right", "lockd sql 'TABLE pg_authid'", "permission denied"],
  ["a read-only transaction", "lockd sql 'SET TRANSACTION READ ONLY'", "read-only"],
  ["a statement that is cut off", "timeout 5 lockd sql 'SELECT pg_sleep(600)'", "a statement"],
] as const)("%s counts as the message's failure", async ([, script, text], context) => {
  const shop = await Shop.open(context);
  await shop.db.query("ALTER TABLE orders ADD UNIQUE (name) DEFERRABLE INITIALLY DEFERRED");
  await shop.run(["enqueue", "orders", "a"]);
  const worker = shop.supervise("work orders --max 1 --nack-delay 0", `${script}; true`);
  expect((await worker.ended).stderr).toMatch(new RegExp(`${text}.*\\(attempt 1\\)`));
  expect([await shop.orders(), await shop.drain("orders")]).toEqual([[], ["a:1"]]);
});

test.for([
  ["loses its key", 6],
  ["gets SIGTERM", 143],
  ["is killed", null],
] as const)("a statement that hangs ends when its run %s", async ([how, exitCode], context) => {
  const shop = await Shop.open(context);
  const run = shop.supervise("run k --ttl 12s", "insert a; lockd sql 'SELECT pg_sleep(600)'");
  await until(async () => (await sleepers(shop)) === 1);
  if (how === "loses its key") await shop.run(["release", "k", "--force", "--yes"]);
  else run.child.kill(how === "is killed" ? "SIGKILL" : "SIGTERM");
  expect((await run.ended).code).toBe(exitCode);
  await until(async () => (await sleepers(shop)) === 0);
  expect(await shop.orders()).toEqual([]);
});

test("a stopped worker does not wait for a deferred trigger that hangs", async (context) => {
  const shop = await Shop.open(context);
  await shop.db.query(`CREATE FUNCTION hang() RETURNS trigger LANGUAGE plpgsql
      AS 'BEGIN PERFORM pg_sleep(600); RETURN NULL; END';
    CREATE CONSTRAINT TRIGGER hang AFTER INSERT ON orders INITIALLY DEFERRED
      FOR EACH ROW EXECUTE FUNCTION hang()`);
  await shop.run(["enqueue", "orders", "a"]);
  const flags = "--visibility 1h --close-timeout 1s --term-grace 1s";
  const worker = shop.supervise(`work orders ${flags}`, order);
  await until(async () => (await sleepers(shop)) === 1);
  worker.child.kill("SIGTERM");
  expect((await worker.ended).stderr).toContain("no failure is counted: txn_conflict: the worker");
  await until(async () => (await sleepers(shop)) === 0);
  expect([await shop.orders(), await shop.drain("mails")]).toEqual([[], []]);
});

test.for([
  ["lockd sql COMMIT", 2, "COMMIT is not allowed"],
  [": | lockd sql --param-file - 'SELECT $1'", 2, "stdin is empty"],
  ["lockd sql --nul x 'SELECT 1'", 2, "unknown flag --nul"],
  ["lockd sql --postgres x 'SELECT 1'", 2, "--postgres belongs on"],
] as const)("after %s a run commits nothing", async ([line, exitCode, text], context) => {
  const shop = await Shop.open(context);
  const { code, stderr } = await shop.supervise("run k", `insert a; ${line}; true`).ended;
  expect(stderr).toMatch(new RegExp(`ended with 0, but nothing is committed: .*${text}`));
  expect(stderr).not.toMatch(/internal|Nonexistent/);
  expect(code).toBe(exitCode);
  expect(await shop.orders()).toEqual([]);
});

test("no SQL is committed after the key was lost, or the id committed", async (context) => {
  const shop = await Shop.open(context);
  const outside = "env -u LOCKD_RUN_TXN_ID lockd";
  const lost = await shop.supervise("run k", `insert a; ${outside} release k --force --yes`).ended;
  expect(lost.stderr).toContain("but nothing is committed: txn_conflict");
  const script = `insert a; lockd enqueue mails a; ${outside} txn commit`;
  const early = await shop.supervise("run k", script).ended;
  expect(early.stderr).toContain("messages are committed, and its SQL is rolled back");
  expect([lost.code, early.code, await shop.orders()]).toEqual([4, 4, []]);
});

test("a run whose outcome stays unknown ends with 8 and names the id", async (context) => {
  const shop = await Shop.open(context);
  const { proxy, url } = await shop.proxied();
  proxy.decide = (direction, chunk) => {
    if (direction === "request" || !chunk.includes("COMMIT\0")) return undefined;
    proxy.serverUrl = undefined;
    return "reset";
  };
  const run = shop.supervise("run k", 'printf %s "$LOCKD_TXN_ID"; insert a', url);
  const { code, stdout: txnId, stderr } = await run.ended;
  expect(stderr).toContain(`it is not known whether transaction ${txnId} is committed`);
  expect(code).toBe(8);
  expect((await shop.run(["run", "k", "--no-wait", "--", "true"])).code).toBe(5);
  const settled = await shop.run(["txn", "settle", "--postgres", shop.db.url, "--json"]);
  const outcome = { txn_id: txnId, state: "commit" };
  expect(JSON.parse(settled.stdout)).toEqual({ settled: [outcome], unsettled: [] });
}, 180_000);

test("a nested run with a database of its own commits apart from the worker", async (context) => {
  const shop = await Shop.open(context);
  await shop.run(["enqueue", "orders", "a"]);
  const inner = `lockd sql "INSERT INTO orders VALUES ($$)"
    lockd enqueue mails inner; lockd ack; :`;
  const script = `insert outer
    lockd run k --postgres ${shop.db.bareUrl} -- sh -c '${inner}'; false`;
  const { stderr } = await shop.supervise("work orders --max 1", script).ended;
  expect(stderr).toContain("is decided by lockd work");
  expect(await shop.orders()).toEqual([expect.stringMatching(/^\d+$/)]);
  expect(await shop.drain("mails")).toEqual(["inner:0"]);
});

test("large values, a loop over many rows, and a long path for the socket", async (context) => {
  const shop = await Shop.open(context);
  shop.env.TMPDIR = path.join(shop.directory, "long".repeat(40));
  mkdirSync(shop.env.TMPDIR);
  writeFileSync(path.join(shop.directory, "large"), "é\n".repeat(2_000_000));
  const script = `set -e
    lockd sql --param-file large 'SELECT length($1) AS n'
    lockd sql 'SELECT generate_series(1, 100000)' | { read -r row; insert "$row"; wc -l; }`;
  const { code, stdout } = await shop.supervise("run k", script).ended;
  expect({ code, stdout }).toEqual({ code: 0, stdout: '{"n":4000000}\n99999\n' });
  expect(await shop.orders()).toEqual(['{"generate_series":1}']);
});

test("the config file names the database, and none turns it off", async (context) => {
  const shop = await Shop.open(context);
  shop.env.LOCKD_CONFIG = path.join(shop.directory, "config.yaml");
  writeFileSync(shop.env.LOCKD_CONFIG, `client:\n  postgres: ${shop.db.url}\n`, { mode: 0o644 });
  const run = (...flags: string[]) =>
    shop.run(["run", "k", ...flags, "--", "lockd", "sql", "SELECT 1 AS n"]);
  expect((await run()).stdout).toBe('{"n":1}\n');
  expect((await run("--postgres", "none")).stderr).toContain("needs --postgres");
  expect((await run("--postgres", "")).stderr).toContain("--postgres must be a URL");
  expect((await run("--islands")).stderr).toContain("client.postgres cannot be combined");
  const shown = await shop.run(["config", "show"]);
  expect(shown.stdout).toContain(` ${shop.db.bareUrl} (client.postgres)`);
  const env = { LOCKD_CLIENT_POSTGRES: shop.db.url };
  const { postgres } = JSON.parse((await shop.run(["config", "show", "--json"], { env })).stdout);
  expect(postgres).toEqual({ url: shop.db.bareUrl, source: "LOCKD_CLIENT_POSTGRES" });
  const { stdout } = await shop.run(["doctor"]);
  expect(stdout).toMatch(/^ok +postgres schema +usable/m);
  expect(stdout).toContain("has a database's password in it and others may read it");
  expect(stdout).not.toContain(postgresPassword);
});

test("a large result costs neither the lease nor much memory", async (context) => {
  const shop = await Shop.open(context);
  const script = `set -e
    lockd sql 'SELECT generate_series(1, 1500000)' | wc -l; insert a
    awk '/VmHWM/ { print $2 }' /proc/$PPID/status`;
  const { code, stdout, stderr } = await shop.supervise("run k --ttl 6s", script).ended;
  const [rows, peakKiB] = stdout.split("\n").map(Number);
  expect([code, rows, await shop.orders()], stderr).toEqual([0, 1_500_000, ["a"]]);
  expect(peakKiB).toBeLessThan(300 * 1024);
}, 180_000);

/** Starts a worker whose one command runs `before`, loses its connection, and runs `after`. */
async function loseConnection(shop: Shop, before: string, after: string, cut?: string) {
  await shop.run(["enqueue", "orders", "a"]);
  const script = `insert a; lockd sql 'SELECT pg_backend_pid() AS pid' >backend
    ${before}; await_file go; ${after}`;
  const worker = shop.supervise("work orders --max 1 --nack-delay 0", script);
  await shop.reached("go");
  const { pid } = JSON.parse(readFileSync(path.join(shop.directory, "backend"), "utf8"));
  if (cut !== undefined) await shop.db.query(cut, [pid]);
  const backend = "SELECT FROM pg_stat_activity WHERE pid = $1";
  await until(async () => (await shop.db.query(backend, [pid])).length === 0);
  letGo(shop, "go");
  return (await worker.ended).stderr;
}

test.for(["insert b", "true"])(
  "a script that idles too long before `%s` is told so, and its failure counts",
  async (after, context) => {
    const shop = await Shop.open(context);
    const limit = "lockd sql 'SET LOCAL idle_in_transaction_session_timeout = 100'";
    const stderr = await loseConnection(shop, limit, after);
    expect(stderr).toMatch(/idle-in-transaction timeout.*\(attempt 1\)/);
    expect(stderr).not.toContain("cannot be reached");
    expect([await shop.orders(), await shop.drain("orders")]).toEqual([[], ["a:1"]]);
  },
);

test("a shutdown is not counted, although the database is back at once", async (context) => {
  const shop = await Shop.open(context);
  const stderr = await loseConnection(shop, ":", "insert b", "SELECT pg_terminate_backend($1)");
  expect(stderr).toMatch(/no failure is counted: .*57P01/);
});

test("txn settle ends with 8 while the database's transaction is still open", async (context) => {
  const shop = await Shop.open(context);
  const { proxy, url } = await shop.proxied();
  proxy.decide = (_, chunk) => (chunk.includes("COMMIT\0") ? "stall" : undefined);
  const run = shop.supervise("run k", 'printf %s "$LOCKD_TXN_ID"; insert a', url);
  await until(() => proxy.faults > 0);
  // Otherwise the run would give its connection up, and settle the transaction itself.
  run.child.kill("SIGSTOP");
  const settle = ["txn", "settle", "--postgres", shop.db.url];
  const waiting = await shop.run(settle);
  expect([waiting.code, waiting.stdout], waiting.stderr).toEqual([8, ""]);
  expect(waiting.stderr).toContain(`${run.stdout()} still waits: `);
  run.child.kill("SIGKILL");
  await run.ended;
  const stdout = `txn_id=${run.stdout()} state=rollback\n`;
  expect(await shop.run(settle)).toMatchObject({ code: 0, stdout });
  expect((await shop.run(settle)).stderr).toContain(`no transaction of ${shop.storeUrl} waits`);
});

test("txn settle --with commits what is prepared in a further database", async (context) => {
  const shop = await Shop.open(context);
  const billing = await Shop.open(context);
  const { proxy, url } = await billing.proxied();
  proxy.decide = (_, chunk) => (chunk.includes("COMMIT PREPARED") ? "stall" : undefined);
  const program = `import { openLockd } from "lockd"; import pg from "pg";
    const [store, ...urls] = process.argv.slice(1);
    const [first, second] = urls.map((connectionString) => new pg.Pool({ connectionString }));
    const shop = await (await openLockd({ store })).postgres(first);
    const billing = await shop.with(second);
    await shop.transaction(async (tx) => {
      await tx.sql((db) => db.query("INSERT INTO orders VALUES ('a')"));
      await tx.on(billing).sql((db) => db.query("INSERT INTO orders VALUES ('b')"));
      await tx.enqueue("mails", "c");
    });`;
  const words = ["--input-type=module", "-e", program, shop.storeUrl, shop.db.url, url];
  const cwd = path.join(import.meta.dirname, "../..");
  const child = spawn(process.execPath, words, { cwd, env: shop.env, stdio: "inherit" });
  context.onTestFinished(() => void child.kill("SIGKILL"));
  await until(() => proxy.faults > 0);
  child.kill("SIGKILL");
  await once(child, "exit");
  const prepared = () =>
    billing.db.query("SELECT FROM pg_prepared_xacts WHERE database = current_database()");
  const settle = ["txn", "settle", "--postgres", shop.db.url];
  const alone = await shop.run(settle);
  expect([alone.code, alone.stderr]).toEqual([8, expect.stringContaining("--with URL")]);
  expect([await prepared(), await shop.drain("mails")]).toEqual([[{}], []]);
  const { code, stdout, stderr } = await shop.run([...settle, "--with", billing.db.url]);
  expect([code, stdout], stderr).toEqual([0, expect.stringContaining("state=commit")]);
  expect([await shop.orders(), await billing.orders()]).toEqual([["a"], ["b"]]);
  expect([await prepared(), await shop.drain("mails")]).toEqual([[], ["c:0"]]);
});

test("subscribe --exec commits or rolls back the SQL with each message", async (context) => {
  const shop = await Shop.open(context);
  for (const name of ["good", "bad"]) await shop.run(["enqueue", "orders", name]);
  const script = `name=$(cat); lockd sql 'INSERT INTO orders VALUES ($1)' "$name"
    lockd enqueue mails -d "$name"; [ "$name" = good ]`;
  const words = ["subscribe", "orders", "--postgres", shop.db.bareUrl, "--max", "2"];
  const { code, stderr } = await shop.run([...words, "--nack-delay", "0", "--exec", script]);
  expect([code, await shop.orders()], stderr).toEqual([0, ["good"]]);
  expect([await shop.drain("mails"), await shop.drain("orders")]).toEqual([["good:0"], ["bad:1"]]);
  expect(await shop.run(words)).toMatchObject({ code: 2, stderr: expect.stringMatching(/--exec/) });
});

test("a mistyped option of the URL is refused before the command runs", async (context) => {
  const shop = await Shop.open(context);
  const run = shop.supervise("run k", "echo ran", `${shop.db.url}?sslmod=verify-full`);
  const { code, stdout, stderr } = await run.ended;
  expect([code, stdout]).toEqual([2, ""]);
  expect(stderr).toContain('--postgres is wrong: it has no option "sslmod"');
  expect(stderr).not.toContain(postgresPassword);
});
