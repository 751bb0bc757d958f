/** Commands on a store in PostgreSQL. */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { postgresPassword } from "../support/postgres.ts";
import { sandboxWithDatabase } from "./postgres-sandbox.ts";

test("a store moves into PostgreSQL and out again, without its password", async (context) => {
  const { database, sandbox, run } = await sandboxWithDatabase(context);
  const store = ["--store", database.url];
  expect(await run(8, ["queue", "ls", ...store])).toContain("there is no store at");
  expect(await database.query("SELECT 1 FROM pg_namespace WHERE nspname = 'lockd'")).toEqual([]);
  await run(0, ["enqueue", "q", "-d", "x".repeat(20_000)]);
  await run(0, ["backup", "in.backup"]);
  await run(0, ["restore", "in.backup", ...store]);
  const acquired = await run(0, ["acquire", "k", "--ttl", "10m", "--verbose", ...store]);
  expect(acquired).toContain("set PGPASSWORD");
  await run(0, ["backup", "out.backup", ...store]);
  await run(0, ["restore", "out.backup", "--store", `disk://${sandbox.directory}/back`]);
  const back = ["dequeue", "q", "--json", "--store", `disk://${sandbox.directory}/back`];
  expect(await run(0, back)).toContain("20000");
  const leaked = "SELECT name FROM lockd.store WHERE position($1::bytea IN body) > 0";
  expect(await database.query(leaked, [postgresPassword])).toEqual([]);
  const backup = readFileSync(path.join(sandbox.directory, "out.backup"), "latin1");
  expect(backup).not.toContain(postgresPassword);
});

test("no command shows the password, and neither does a server", async (context) => {
  const { database, sandbox, run, serve } = await sandboxWithDatabase(context);
  const store = ["--store", database.url];
  const env = { LOCKD_STORE: database.url };
  await run(0, ["context", "add", "db", ...store]);
  await run(0, ["txn", "begin", ...store]);
  for (const words of [
    "config show",
    "config gen --stdout",
    "context list",
    "context show db --json",
    "verify store",
    "verify store --json",
    "enqueue jobs first",
    "doctor",
    "tui --once",
  ]) {
    await run(0, words.split(" "), env);
  }
  await run(2, ["status", "k", database.url]);
  await run(8, ["status", "k", "--store", `${database.url}-missing`]);
  await run(2, ["status", "k", "--store", database.url.replace("@", "?x@")]);
  const files = path.join(sandbox.directory, "server");
  const server = await serve(["--bootstrap", files, "--log-level", "trace", ...store]);
  const commandLine = `/proc/${server.child.pid}/cmdline`;
  const shown = existsSync(commandLine) ? [readFileSync(commandLine, "utf8")] : [];
  server.child.kill("SIGTERM");
  const { stdout, stderr } = await server.ended;
  const names = readdirSync(sandbox.directory, { recursive: true });
  shown.push(stdout, stderr, readFileSync(path.join(files, "config.yaml"), "utf8"), names.join());
  expect(shown.join()).not.toContain(postgresPassword);
});
