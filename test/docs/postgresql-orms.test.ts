/** The recipes for ORMs on the pages about transactions compile and run as printed. */
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import path from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeEach, expect, type TestContext, test } from "vitest";
import { openLockd } from "../../src/index.ts";
import { Sandbox } from "../e2e/sandbox.ts";
import { drain } from "../features/sql/client/outbox-set-up.ts";
import { freshDatabase } from "../support/postgres.ts";
import { servicesHome } from "../support/services.ts";
import { block, orms } from "./orms.ts";

const root = path.join(import.meta.dirname, "../..");
const home = path.join(servicesHome, "drivers");

const signup = block("drizzle(connectionString");
const [signupStart = "", signupEnd = ""] = signup.split(/^await db\.transaction[\s\S]*?^}\);$/m);

/** The application around a short recipe: how it makes its `db`, and how it ends. */
const applications = {
  Kysely: [
    `import { Kysely, PostgresDialect } from "kysely";
    const dialect = new PostgresDialect({ pool: new pg.Pool({ connectionString }) });
    const db = new Kysely<{ orders: { id: number } }>({ dialect });`,
    "db.destroy()",
  ],
  "Prisma 7": [
    `import { PrismaPg } from "@prisma/adapter-pg";
    import { PrismaClient } from "../client/index.js";
    const db = new PrismaClient({ adapter: new PrismaPg({ connectionString }) });`,
    "db.$disconnect()",
  ],
  "postgres.js": [
    `import postgres from "postgres";
    const db = postgres(connectionString);`,
    "db.end()",
  ],
  pg: ["const db = new pg.Pool({ connectionString });", "db.end()"],
  ...Object.fromEntries(
    Object.entries(orms).map(([name, orm]) => [name, [`${orm.imports}\n${orm.setUp}`, orm.end]]),
  ),
};

/** Runs the recipe, then one that fails after its enqueue, and then passes no transaction. */
function programAround(name: string, [setUp, end]: readonly string[]): string {
  const parts = block(`// ${name}\n`).split("\n\n");
  const recipe = parts.pop() ?? "";
  const [open = "const shop = await lockd.postgres(pool);"] = parts;
  const failing = recipe.replaceAll("7", "8").replace(/receipts\.in.*/, "$& throw new Error();");
  // Without a transaction, Sequelize would commit the statement alone.
  const wrong = name === "Sequelize" ? "undefined" : "db";
  return `import { defineQueue, openLockd } from "lockd";
    import pg from "pg";
    const connectionString = "postgres://app@localhost/shop";
    ${setUp}
    const lockd = await openLockd({ store: "disk:///tmp/my-app" });
    const pool = new pg.Pool({ connectionString });
    ${open}
    const receipts = defineQueue<{ id: number }>(lockd, "receipts");
    { ${recipe} }
    try { ${failing} } catch {}
    await shop.enqueue(${wrong} as never, "receipts", "")
      .catch((error) => console.log(error.message));
    await lockd.close();
    await Promise.all([pool.end(), ${end}]);`;
}

const programs: Readonly<Record<string, string>> = {
  signup,
  mailer: block("welcome, "),
  nested: `${signupStart}
    await db.transaction(async (t) => {
      const undone = t.transaction((inner) =>
        shop.enqueue(inner, "mails", "undone").then(() => inner.rollback()));
      await undone.catch(() => shop.enqueue(t, "mails", "kept"));
    });
    const ended = await db.transaction(async (t) => t);
    for (const wrong of [db as never, ended]) {
      await shop.enqueue(wrong, "mails", "alone").catch((error) => console.log(error.message));
    }
    ${signupEnd}`,
  driver: `${signupStart.replace("const shop =", "")}
    ${block("PostgresDriver<")}
    await shop.transaction(async (tx) => {
      await tx.sql((t) => t.insert(users).values({ email: "ada@example.com" }));
      await tx.sql((t) => t.query.users.findMany());
      await tx.enqueue("mails", "by lockd's transaction");
    });
    await db.transaction((t) => shop.enqueue(t, "mails", "by the outbox"));
    ${signupEnd}`,
  ...Object.fromEntries(
    Object.entries(applications).map(([name, parts]) => [name, programAround(name, parts)]),
  ),
};

let folder: string | undefined;

/** Writes a program into a folder from which it finds the drivers and lockd. */
function fileOf(name: string, text: string): string {
  if (folder === undefined) {
    folder = mkdtempSync(path.join(home, "recipes-"));
    mkdirSync(path.join(folder, "node_modules"));
    symlinkSync(root, path.join(folder, "node_modules/lockd"));
  }
  const file = path.join(folder, `${name}.mts`);
  writeFileSync(file, text);
  return file;
}

beforeEach(({ skip }) => {
  skip(!existsSync(path.join(home, "client")), "needs scripts/service.sh install drivers");
});
afterAll(() => folder && rmSync(folder, { recursive: true }));

async function newUser(context: TestContext) {
  const database = await freshDatabase(context);
  const sandbox = new Sandbox();
  context.onTestFinished(() => sandbox.remove());
  const file = (name: string, text = programs[name] ?? ""): string =>
    fileOf(
      name,
      text
        .replaceAll("postgres://app@localhost/shop", database.url)
        .replaceAll("disk:///tmp/my-app", sandbox.storeUrl),
    );
  const run = (name: string, text?: string) =>
    sandbox.runProgram([process.execPath, file(name, text)]);
  const messages = async (queue: string): Promise<string[]> => {
    await using lockd = await openLockd({ store: sandbox.storeUrl });
    return await drain(lockd, queue);
  };
  return { database, sandbox, file, run, messages };
}

const refusal = expect.stringContaining("enqueue takes an open transaction");

test("Drizzle: the row and the job commit together, and the worker gets it", async (context) => {
  const { database, sandbox, file, run, messages } = await newUser(context);
  const thrown = await run("signup", signup.replace("\n});", '\nthrow new Error("oops");\n});'));
  expect([thrown.code, thrown.stderr]).toEqual([1, expect.stringContaining("Error: oops")]);
  expect(await run("signup")).toMatchObject({ code: 0, stderr: "" });
  expect(await database.query("TABLE users")).toEqual([{ email: "ada@example.com" }]);
  const worker = spawn(process.execPath, [file("mailer")], { env: sandbox.env });
  context.onTestFinished(() => void worker.kill("SIGKILL"));
  expect(String(await once(worker.stdout, "data"))).toBe("welcome, ada@example.com\n");
  worker.kill("SIGINT");
  expect(await once(worker, "exit")).toEqual([0, null]);
  expect(await messages("mails")).toEqual([]);
  expect(await database.query("TABLE lockd.outbox")).toEqual([]);
});

test("Drizzle: a nested transaction undoes its job; an ended one takes none", async (context) => {
  const { run, messages } = await newUser(context);
  expect(await run("nested")).toMatchObject({ code: 0, stdout: refusal, stderr: "" });
  expect(await messages("mails")).toEqual(["kept"]);
});

test("Drizzle as two functions serves both kinds of transaction", async (context) => {
  const { run, messages } = await newUser(context);
  expect(await run("driver")).toMatchObject({ code: 0, stderr: "" });
  expect(await messages("mails")).toEqual(["by lockd's transaction", "by the outbox"]);
});

test.for(Object.keys(applications))("%s: a job commits with its row", async (name, context) => {
  const { database, run, messages } = await newUser(context);
  await database.query("CREATE TABLE orders (id int PRIMARY KEY)");
  expect(await run(name)).toMatchObject({ code: 0, stdout: refusal, stderr: "" });
  expect(await database.query("TABLE orders")).toEqual([{ id: 7 }]);
  expect(await messages("receipts")).toEqual(['{"id":7}']);
});

test("all recipes compile strictly", async () => {
  const files = Object.entries(programs).map(([name, text]) => fileOf(name, text));
  const types = path.join(root, "node_modules/@types");
  const compilerOptions = {
    strict: true,
    noEmit: true,
    skipLibCheck: true,
    module: "nodenext",
    target: "esnext",
    types: ["node"],
    typeRoots: [types],
    paths: { pg: [`${types}/pg/index.d.ts`] },
  };
  const config = path.join(folder ?? "", "tsconfig.json");
  writeFileSync(config, JSON.stringify({ compilerOptions, files }));
  const tsc = path.join(root, "node_modules/.bin/tsc");
  const { stdout } = await promisify(execFile)(tsc, ["-p", config]).catch((error) => error);
  expect(stdout).toBe("");
});
