/** The command itself, in a temporary directory with files that name loopback stores. */
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { copyFileSync, mkdirSync, readdirSync, writeFileSync } from "node:fs";
import path from "node:path";
import { describe, expect, type TestContext, test } from "vitest";
import { freshDatabase } from "../support/postgres.ts";
import { ownDirectory, ownS3 } from "../support/test-blobs.ts";
import { until } from "../support/until.ts";
import { readTargets } from "./targets.ts";

const root = path.join(import.meta.dirname, "../..");
const kinds = ["aws", "azure", "disk", "postgres"];

function directoryWith(context: TestContext, files: Record<string, string | Buffer>): string {
  const directory = ownDirectory(context);
  for (const [name, text] of Object.entries(files)) writeFileSync(path.join(directory, name), text);
  return directory;
}

function start(cwd: string, words: readonly string[] = [], env: object = {}) {
  const main = path.join(import.meta.dirname, "main.ts");
  const child = spawn(process.execPath, [main, ...words], {
    cwd,
    env: { ...process.env, CI: "", ...env },
  });
  let output = "";
  for (const pipe of [child.stdout, child.stderr]) {
    pipe.on("data", (chunk: Buffer) => {
      output += chunk.toString();
    });
  }
  return { child, ended: once(child, "close").then(([code]) => ({ code, output })) };
}

function s3File(url: string, env: Record<string, string>): string {
  const variables = Object.entries({ LOCKD_STORE: url, ...env });
  return variables.map(([name, value]) => `${name}="${value}"\n`).join("");
}

describe("its files", () => {
  const aws = 'LOCKD_STORE="aws://b/p"\nAWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=secret\n';
  const read = (context: TestContext, text: string | Buffer, kind = "aws", shell = {}) =>
    readTargets(directoryWith(context, { [`.env.${kind}`]: text }), [], shell);

  const saved = `\ufeffexport LOCKD_STORE='aws://b/p' # mine\r\n\r\n  AWS_ACCESS_KEY_ID = id\r
export\tAWS_SECRET_ACCESS_KEY="a#b=c$d"\r\n`;
  test.for(["utf8", "utf16le"] as const)("are read with a BOM and CRLF in %s", (form, context) => {
    const env = { AWS_ACCESS_KEY_ID: "id", AWS_SECRET_ACCESS_KEY: "a#b=c$d" };
    expect(read(context, Buffer.from(saved, form))).toMatchObject([{ url: "aws://b/p", env }]);
  });

  test.for([
    ["AWS_REGION=x", "LOCKD_STORE is missing"],
    ["LOCKD_STORE=disk:///tmp", "must begin with aws:// or s3://"],
    ["LOCKD_STORE=aws://b", "AWS_ACCESS_KEY_ID is missing"],
    [`${aws}AWS_SESSION_TOKEN="hidden`, 'line 4 is not of the form NAME="value"'],
    [`${aws}AWS_SESSION_TOKEN=hid#den`, "line 4 is not"],
    [`${aws}AWS_SESSION_TOKEN=$TOKEN`, "AWS_SESSION_TOKEN needs a shell to expand it"],
  ] as const)("are refused with the cause: %#", ([text, cause], context) => {
    expect(() => read(context, text, "aws", { AWS_ACCESS_KEY_ID: "shell" })).toThrow(cause);
  });

  test.for(kinds)("are refused as long as they are the example: %s", (kind, context) => {
    const directory = ownDirectory(context);
    copyFileSync(path.join(root, `.env.${kind}.example`), path.join(directory, `.env.${kind}`));
    expect(() => readTargets(directory, [], {})).toThrow("still has the example's CHANGE_ME");
  });

  test("let the shell's credentials in only if they say so", (context) => {
    const shell = { PATH: "/bin", HOME: "/home/a", AWS_SESSION_TOKEN: "token", LOCKD_SELF: "x" };
    const names = (text: string) => Object.keys(read(context, text, "aws", shell)[0]?.env ?? {});
    const inShell = (text: string) => names(text).filter((name) => name in shell);
    expect(inShell(aws)).toEqual(["PATH"]);
    expect(names(aws)).toContain("AWS_EC2_METADATA_DISABLED");
    expect(inShell("LOCKD_STORE=aws://b\nAWS_PROFILE=p")).toEqual(["PATH", "HOME"]);
    const allowing = "LOCKD_STORE=aws://b\nTEST_CREDENTIALS_FROM_SHELL=true";
    expect(inShell(allowing)).toEqual(["PATH", "HOME", "AWS_SESSION_TOKEN"]);
  });

  test("give one run for an Azure key and one for a SAS token", (context) => {
    const text = `LOCKD_STORE=azure://account/container
      LOCKD_AZURE_ACCOUNT_KEY=a2V5
      LOCKD_AZURE_SAS_TOKEN="sp=rwdl&sig=signature"`;
    const targets = read(context, text, "azure");
    const given = targets.map(({ env }) => Object.keys(env).filter((one) => /^LOCKD/.test(one)));
    expect(given).toEqual([["LOCKD_AZURE_ACCOUNT_KEY"], ["LOCKD_AZURE_SAS_TOKEN"]]);
    expect(targets[0]?.secrets).toEqual(expect.arrayContaining(["a2V5", "signature"]));
  });

  test("are ignored by git, unlike the examples", (context) => {
    const directory = ownDirectory(context);
    const git = (...words: string[]) => spawnSync("git", words, { cwd: directory }).stdout;
    copyFileSync(path.join(root, ".gitignore"), path.join(directory, ".gitignore"));
    git("init");
    const real = kinds.map((kind) => `.env.${kind}`);
    const ignored = git("check-ignore", ...real, ...real.map((name) => `${name}.example`));
    expect(ignored.toString().trim().split("\n")).toEqual(real);
  });
});

describe.concurrent("the command", () => {
  test("does nothing without a file, and nothing with CI set", async (context) => {
    const empty = ownDirectory(context);
    const missing = expect.stringContaining("there is no .env.aws, .env.azure, .env.disk or");
    expect(await start(empty).ended).toEqual({ code: 2, output: missing });
    const directory = directoryWith(context, { ".env.disk": `LOCKD_STORE=disk://${empty}` });
    const refused = { code: 2, output: expect.stringContaining("CI is set") };
    expect(await start(directory, [], { CI: "true" }).ended).toEqual(refused);
  });

  test("names wrong credentials once, and does not fall back on the shell's", async (context) => {
    const s3 = await ownS3(context);
    const wrong = s3File(s3.url(), { ...s3.env, LOCKD_S3_SECRET_ACCESS_KEY: "mistyped-secret" });
    const directory = directoryWith(context, { ".env.aws": wrong });
    const { code, output } = await start(directory, [], s3.env).ended;
    expect([code, s3.counts.create]).toEqual([1, 0]);
    expect(output).toContain("the access key or its secret is wrong");
    expect(output).not.toContain("mistyped-secret");
  });

  test("runs the chosen tests in a directory, and leaves it as it was", async (context) => {
    const mount = ownDirectory(context);
    mkdirSync(path.join(mount, "theirs"));
    const files = { ".env.disk": `LOCKD_STORE=disk://${mount}`, ".env.aws": "not asked for" };
    const words = ["disk", "-t", "gives up waiting without running"];
    const { code, output } = await start(directoryWith(context, files), words).ended;
    expect(code, output).toBe(0);
    expect(output).toMatch(/\b1 passed\b.* skipped/);
    expect(readdirSync(mount)).toEqual(["theirs"]);
  });

  test("runs the chosen tests in PostgreSQL, and leaves no row", async (context) => {
    const database = await freshDatabase(context);
    const files = { ".env.postgres": s3File(`${database.bareUrl}?schema=tests`, database.env) };
    const words = ["-t", "gives up waiting without running"];
    const { code, output } = await start(directoryWith(context, files), words).ended;
    expect(code, output).toBe(0);
    expect(output).toMatch(/\b1 passed\b.* skipped/);
    expect(await database.query("SELECT name FROM tests.store")).toEqual([]);
  });

  test("deletes its own objects and no others after Ctrl-C", async (context) => {
    const s3 = await ownS3(context);
    const theirs = ["store/log/000000000000001", "store/lockd-test-earlier/log/000000000000001"];
    for (const name of theirs) s3.objects.set(name, { bytes: Buffer.of(1), written: 0 });
    const directory = directoryWith(context, { ".env.aws": s3File(s3.url(), s3.env) });
    const { child, ended } = start(directory, ["-t", "recovery"]);
    await Promise.race([ended, until(() => s3.objects.size > theirs.length + 3)]);
    child.kill("SIGINT");
    const { code, output } = await ended;
    expect(code, output).toBe(130);
    expect([...s3.objects.keys()]).toEqual(theirs);
  });
});
