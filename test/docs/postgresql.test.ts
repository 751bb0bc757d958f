/** The recipes for PostgreSQL without an ORM run as printed, on a server as it is installed. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, expect, type TestContext, test } from "vitest";
import { setupSql } from "../../src/features/sql/client/postgres/schema.ts";
import { Sandbox } from "../e2e/sandbox.ts";
import { PostgresServer } from "../support/postgres.ts";
import { until } from "../support/until.ts";
import { pages } from "./pages.ts";

const root = path.join(import.meta.dirname, "../..");
const page = ["docs/guides/transactions.md", "docs/reference/transactions.md"]
  .map((name) => `\n${pages().get(name)}`)
  .join("");

let server: PostgresServer | undefined;
afterAll(() => server?.stop());

/** The first block of code below the heading. */
function block(heading: string): string {
  const section = page.slice(page.indexOf(`# ${heading}\n`));
  return /```\w+\n([\s\S]*?)```/.exec(section)?.[1] ?? "";
}

/** `recipe` returns a block that names the test's own database and store. */
async function newUser(context: TestContext) {
  server ??= await PostgresServer.start(context);
  const database = await server.database();
  const sandbox = new Sandbox();
  context.onTestFinished(() => sandbox.remove());
  Object.assign(sandbox.env, database.env);
  const modules = path.join(sandbox.directory, "node_modules");
  mkdirSync(modules);
  symlinkSync(root, path.join(modules, "lockd"));
  symlinkSync(path.join(root, "node_modules/pg"), path.join(modules, "pg"));
  const recipe = (heading: string): string =>
    block(heading)
      .replaceAll("postgres://app@localhost/shop", database.bareUrl)
      .replaceAll("disk:///tmp/my-app", sandbox.storeUrl);
  return { database, sandbox, recipe };
}

test("from a program: the row and the mail commit together, or neither does", async (context) => {
  const { database, sandbox, recipe } = await newUser(context);
  const run = (program: string) => {
    writeFileSync(path.join(sandbox.directory, "order.mjs"), program);
    return sandbox.runProgram([process.execPath, "order.mjs"]);
  };
  const program = recipe("Rows, keys and messages together");
  expect(await run(program)).toMatchObject({ code: 0, stderr: "" });
  const thrown = await run(program.replace("\n});", '\nthrow new Error("oops");\n});'));
  expect([thrown.code, thrown.stderr]).toEqual([1, expect.stringContaining("Error: oops")]);
  expect(await database.query("TABLE orders")).toEqual([{ item: "tea" }]);
  const { stdout } = await sandbox.run(["queue", "ls", "--store", sandbox.storeUrl]);
  expect(stdout).toMatch(/default +mails +1 /);
});

test("from a shell: the order becomes a row and a mail, and nothing waits", async (context) => {
  const { sandbox, recipe } = await newUser(context);
  const first = await sandbox.runScript(recipe("From a shell"));
  expect(first.code, first.stderr).toBe(0);
  expect(first.stdout).toMatch(/\{"item":"tea"\}\nthank you for buying tea$/);
  const second = await sandbox.runScript(recipe("Running the database"));
  expect(second.code, second.stderr).toBe(0);
  expect(second.stdout).toContain("no old outcome rows");
});

test("the consumer stores an order, and ends at Ctrl-C", async (context) => {
  const { database, sandbox, recipe } = await newUser(context);
  const program = recipe("From a queue into a table, exactly once");
  writeFileSync(path.join(sandbox.directory, "worker.mts"), program);
  await sandbox.run(["enqueue", "orders", '{"item":"cocoa"}', "--store", sandbox.storeUrl]);
  const worker = spawn(process.execPath, ["worker.mts"], {
    cwd: sandbox.directory,
    env: sandbox.env,
    stdio: "inherit",
  });
  context.onTestFinished(() => void worker.kill("SIGKILL"));
  await until(async () => {
    await sleep(100);
    expect(await database.query("TABLE orders")).toEqual([{ item: "cocoa" }]);
  });
  worker.kill("SIGINT");
  expect(await once(worker, "exit")).toEqual([0, null]);
});

test("the SQL for an administrator is what the error prints", () => {
  expect(block("Rights").trim().replaceAll("\n", " ")).toBe(setupSql({ role: "app" }));
});
