/** A store's lead is reported, and the steps of docs/reference/troubleshooting.md remove it. */
import { writeFileSync } from "node:fs";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { freePort } from "../../examples/support/free-port.ts";
import { Sandbox } from "../e2e/sandbox.ts";
import { S3Server } from "../support/s3-server.ts";
import { shellBlocks } from "./documented-commands.ts";
import { pages } from "./pages.ts";

const page = pages().get("docs/reference/troubleshooting.md") ?? "";
const [check = "", replace = "", renew = ""] = shellBlocks(
  page.slice(page.indexOf("### The store's clock is wrong")),
);

const leadMs = 2 * 3_600_000;
const lead = /the store's clock is (2h 00m|1h 5\dm) ahead of this machine's/;

test.each(["directory", "bucket"])("on a %s", { timeout: 240_000 }, async (kind) => {
  const sandbox = new Sandbox();
  const s3 = await S3Server.start();
  onTestFinished(() => s3.stop().finally(() => sandbox.remove()));
  const directory = path.join(sandbox.directory, "var");
  const store = kind === "bucket" ? s3.url() : `disk://${directory}`;
  const cache = path.join(sandbox.directory, "cache");
  Object.assign(sandbox.env, s3.env, { LOCKD_STORE: store, LOCKD_CACHE_DIR: cache });
  const run = async (script: string) => {
    const own = script.replace("disk:///var/lib/lockd", `'${store}'`);
    const ended = await sandbox.runScript(own.replaceAll("/var/lib/lockd", directory));
    expect(ended.code, ended.stderr).toBe(0);
    return ended;
  };
  const clockWarnings = async (flags = "") =>
    (await run(`lockd doctor ${flags} || true`)).stdout.match(/^warn +\w+ clock .*/gm) ?? [];

  // One command runs while the machine's clock, or the bucket's, is ahead.
  const ahead = `const { now } = Date; Date.now = () => now() + ${leadMs};`;
  writeFileSync(path.join(sandbox.directory, "ahead.cjs"), ahead);
  s3.skewMs = leadMs;
  await run("NODE_OPTIONS='--require ./ahead.cjs' lockd enqueue jobs later --delay 1h");
  s3.skewMs = 0;

  expect((await run(renew)).stderr.match(new RegExp(lead, "g"))).toHaveLength(2);
  expect((await run("lockd queue peek jobs")).stderr).toMatch(lead);
  expect(await clockWarnings()).toEqual([expect.stringMatching(lead)]);
  const url = `http://127.0.0.1:${await freePort()}`;
  const flags = ["--listen", new URL(url).host, "--self", url, "--drain-grace", "0s"];
  const server = sandbox.start(["serve", ...flags]);
  onTestFinished(() => void server.child.kill("SIGKILL"));
  await server.waitForStderr("listening");
  expect((await run(`lockd schedule ls -s ${url}`)).stderr).toMatch(lead);
  expect(await clockWarnings(`-s ${url}`)).toEqual([expect.stringMatching(lead)]);
  const holder = await sandbox.acquire(["report"]);

  server.child.kill("SIGTERM");
  await server.ended;

  // The check shows a holder that has outlived the server.
  expect((await run(check)).stdout).toContain("report");
  expect((await sandbox.run(["release"], { env: holder })).code).toBe(0);
  expect((await run(check)).stdout).not.toContain("report");

  const [backup = "", move = "", restore = ""] = replace.split("&&");
  await run(backup);
  if (kind === "bucket") s3.objects.clear();
  else await run(move);
  await run(restore);

  const { stdout, stderr } = await run(renew);
  expect(stderr).not.toContain("clock");
  expect(Date.parse(/next=(\S+)/.exec(stdout)?.[1] ?? "")).toBeLessThan(Date.now() + leadMs / 4);
  expect(await clockWarnings()).toEqual([]);
  const messages: { payload_bytes: number; not_visible_until_unix: number }[] = JSON.parse(
    (await run("lockd queue peek jobs --json")).stdout,
  );
  const delayed = messages.find((one) => one.payload_bytes > 0);
  expect(Math.round(((delayed?.not_visible_until_unix ?? 0) - Date.now() / 1000) / 3600)).toBe(1);
  const next = await sandbox.acquire(["report"]);
  expect(Number(next.LOCKD_CLIENT_FENCING_TOKEN)).toBeGreaterThan(
    Number(holder.LOCKD_CLIENT_FENCING_TOKEN),
  );
});
