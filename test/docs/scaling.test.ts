/** The recipe for more than one writer in docs/reference/scaling.md runs as printed. */
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { verifyStore } from "../../src/features/diagnostics/storage/verify.ts";
import { openLockd } from "../../src/index.ts";
import { machinesOf } from "../e2e/machines.ts";
import { freshDatabase } from "../support/postgres.ts";
import { pages } from "./pages.ts";

const root = path.join(import.meta.dirname, "../..");
const section = pages().get("docs/reference/scaling.md")?.split("# More than one writer\n")[1];

function block(language: string): string {
  return section?.split(`\`\`\`${language}\n`)[1]?.split("```")[0] ?? "";
}

test("each tenant's work goes to its own store, and a tenant can move", async (context) => {
  const database = await freshDatabase(context);
  const { a, b, sandbox } = await machinesOf(context, ["a", "b"], database.env);
  const local = (text: string): string =>
    text
      .replaceAll("postgres://app@db/shop", database.bareUrl)
      .replace("--bootstrap /etc/lockd", `--bootstrap ${a.directory} --listen ${a.address}`)
      .replace("--listen :9341", `--listen ${b.address}`)
      .replaceAll("locks-a:9341", a.address)
      .replaceAll("locks-b:9341", b.address)
      .replace("--hosts locks-b", "--hosts 127.0.0.1");
  let host = a;
  for (const line of local(block("sh")).split("\n")) {
    const [program, command = "", ...flags] = line.replaceAll("'", "").split(" ");
    if (line.startsWith("# on locks-b")) host = b;
    if (program !== "lockd") continue;
    await (command === "serve" ? host.serve(...flags) : host.output(command, ...flags));
  }

  mkdirSync(path.join(sandbox.directory, "node_modules"));
  symlinkSync(root, path.join(sandbox.directory, "node_modules/lockd"));
  writeFileSync(path.join(sandbox.directory, "tenants.mts"), local(block("ts")));
  const ended = await sandbox.runProgram([process.execPath, "tenants.mts"]);
  expect(ended).toMatchObject({ code: 0, stderr: "" });
  const via = ({ url }: typeof a): string[] => ["--server", url, "--bundle", "shop.pem"];
  const queuesOf = async (...place: string[]): Promise<string[]> => {
    const listing = await b.output("queue", "ls", ...place);
    return listing.match(/^\w+(?= +mails +1 )/gm) ?? [];
  };
  expect(await queuesOf(...via(a))).toEqual(["acme"]);
  expect(await queuesOf(...via(b))).toEqual(["globex"]);

  const third = ["--store", `${database.bareUrl}?prefix=c`];
  await b.output("backup", "globex.backup", "-n", "globex", ...via(b));
  await b.output("restore", "globex.backup", ...third, "--bundle", "server-b.pem");
  expect(await queuesOf(...third, "--bundle", "server-b.pem")).toEqual(["globex"]);
  expect(await queuesOf(...via(b))).toEqual(["globex"]);
});

test("stores whose prefixes begin alike neither see nor delete each other", async (context) => {
  const database = await freshDatabase(context);
  const prefixes = ["", "a", "a/b", "ab", "a/log", "a/checkpoint", "a/content", "a%", "A"];
  const urls = prefixes.map((prefix) => `${database.url}?${new URLSearchParams({ prefix })}`);
  const count = async (store: string): Promise<number> => {
    await using lockd = await openLockd({ store });
    return (await lockd.modify("k", ({ n } = { n: 0 }) => ({ n: n + 1 }))).n;
  };
  for (const url of urls) expect(await count(url)).toBe(1);
  // The check deletes old objects that it takes for its own.
  await database.query("UPDATE lockd.store SET written = written - interval '2 days'");
  for (const url of urls.slice(0, 2)) await verifyStore(url, { msMax: 120_000 });
  for (const url of urls) expect(await count(url)).toBe(2);
});
