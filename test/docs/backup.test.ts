/** Every recipe for backups and retention runs as printed; backups also run on a bucket. */
import { copyFileSync, mkdirSync, readdirSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import path from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { freePort } from "../../examples/support/free-port.ts";
import { type ProcessResult, type RunningProcess, Sandbox } from "../e2e/sandbox.ts";
import { S3Server } from "../support/s3-server.ts";
import { shellBlocks } from "./documented-commands.ts";
import { pages } from "./pages.ts";

const recipes = shellBlocks(pages().get("docs/operations/backup.md") ?? "");
const [first = "", nightly = "", newMachine = "", moving = "", removal = "", retention = ""] =
  recipes;
const referenceRecipes = shellBlocks(pages().get("docs/reference/stores.md") ?? "");
const [remote = ""] = referenceRecipes;

let sandbox: Sandbox;
let s3: S3Server;
let servers: RunningProcess[];

beforeEach(async () => {
  sandbox = new Sandbox();
  s3 = await S3Server.start();
  servers = [];
  Object.assign(sandbox.env, s3.env, sandbox.pathEnv());
  for (const folder of ["backups", "etc"]) mkdirSync(at(folder));
});

afterEach(async () => {
  for (const { child } of servers) child.kill("SIGKILL");
  await Promise.all(servers.map(({ ended }) => ended));
  await s3.stop();
  sandbox.remove();
});

const at = (name: string): string => path.join(sandbox.directory, name);

/** Replaces a recipe's paths and hosts with those of this test, and nothing else. */
function localise(recipe: string, replacements: Readonly<Record<string, string>> = {}): string {
  const all = {
    "disk:///var/lib/lockd": `disk://${at("var")}`,
    "aws://my-bucket/lockd": `'${s3.awsUrl("target")}'`,
    "/etc/lockd": at("etc"),
    "PATH=/usr/local/bin": `PATH=${sandbox.directory}`,
    "cd /backups": `cd ${at("backups")}`,
    ...replacements,
  };
  return Object.entries(all).reduce((text, [name, own]) => text.replaceAll(name, own), recipe);
}

async function expectSuccess(script: string): Promise<ProcessResult> {
  const ended = await sandbox.runScript(script);
  expect(ended.code, ended.stderr).toBe(0);
  return ended;
}

/** Runs a script whose last line is `lockd serve`; resolves with the server's address. */
async function startServer(script: string): Promise<string> {
  const address = `127.0.0.1:${await freePort()}`;
  const own = `set -e; export LOCKD_LISTEN=${address} LOCKD_SELF=https://${address}`;
  const text = `${own}\n${script.replace(/^lockd serve/m, "exec $&")}`;
  const server = sandbox.startProgram(["/bin/sh", "-c", text]);
  servers.push(server);
  await server.waitForStderr("listening");
  return address;
}

/** Creates a CA, a server bundle, and an encrypted store with a key in each of two namespaces. */
async function fillStore(store: string): Promise<void> {
  await expectSuccess(`lockd auth new ca; lockd auth new server
    export LOCKD_BUNDLE=$LOCKD_CONFIG_DIR/server.pem LOCKD_STORE='${store}'
    for name in orders billing; do lockd run k -n $name -- lockd set /n=1; done`);
}

test("no recipe is left out", () => {
  expect(recipes).toHaveLength(6);
  expect(referenceRecipes).toHaveLength(1);
});

describe.each(["directory", "bucket"])("on a %s", (kind) => {
  const storeAt = (name: string): string =>
    kind === "bucket" ? s3.awsUrl(name) : `disk://${at(name)}`;

  test("the first recipe saves and restores", async () => {
    await fillStore(storeAt("source"));
    writeFileSync(at("ssh"), '#!/bin/sh\ncd "$1" && exec sh -c "$2"\n', { mode: 0o755 });
    const { stdout } = await expectSuccess(
      `export LOCKD_STORE='${storeAt("source")}'\n${localise(first)}`,
    );
    expect(stdout.match(/2 keys/g)).toHaveLength(4);
    expect(readdirSync(at("backups"))).toEqual(["lockd.backup"]);
  });

  test("a new machine is restored, and then saved every night and from elsewhere", async () => {
    await fillStore(`disk://${at("old")}`);
    await expectSuccess(`lockd backup lockd.backup --store disk://${at("old")}`);
    copyFileSync(at("config/ca.pem"), at("etc/ca.pem"));
    const store = { "disk:///var/lib/lockd": `'${storeAt("new")}'` };
    const locks = await startServer(localise(newMachine, store));

    writeFileSync(at("backups/lockd-old.backup"), "");
    utimesSync(at("backups/lockd-old.backup"), 0, 0);
    expect((await expectSuccess(localise(nightly))).stdout).toContain("2 keys");
    expect(readdirSync(at("backups"))).toEqual([expect.stringMatching(/^lockd-2.*\.backup$/)]);
    if (kind === "bucket") {
      // The owner does check rights, and a bundle that is named is not replaced.
      const named = nightly.replace("--force", "--force --bundle /etc/lockd/client.pem");
      expect((await sandbox.runScript(localise(named))).stderr).toContain("namespace_forbidden");
    }

    rmSync(at("lockd.backup"));
    const spare = await startServer(`lockd serve --store '${storeAt("spare")}'`);
    const hosts = { "--server locks": `--server ${locks}`, "--server spare": `--server ${spare}` };
    expect((await expectSuccess(localise(remote, hosts))).stdout).toContain("restored 2 keys");
  });

  test("the nightly script keeps old backups when the store is missing or empty", async () => {
    writeFileSync(at("etc/config.yaml"), `store: "${storeAt("source")}"\n`);
    writeFileSync(at("backups/lockd-old.backup"), "");
    utimesSync(at("backups/lockd-old.backup"), 0, 0);
    // Cron does not set -e for the script, as `runScript` does.
    const asFromCron = `set +e\n${localise(nightly)}`;
    const missing = await sandbox.runScript(asFromCron);
    expect(missing).toMatchObject({ code: 3, stderr: expect.stringContaining("no store") });
    expect([readdirSync(sandbox.directory).includes("source"), s3.objects.size]).toEqual([
      false,
      0,
    ]);
    await expectSuccess(`lockd queue ls --store '${storeAt("source")}'`);
    const empty = await sandbox.runScript(asFromCron);
    expect(empty).toMatchObject({ code: 3, stderr: expect.stringContaining("backup is empty") });
    expect(readdirSync(at("backups"))).toEqual(["lockd-old.backup"]);
  });
});

test("a store is moved from a directory to a bucket", async () => {
  await fillStore(`disk://${at("var")}`);
  const get = "lockd get k -n orders --public --store aws://my-bucket/lockd";
  expect((await expectSuccess(localise(moving + get))).stdout).toContain('"n": 1');
});

test("a state is removed, and a namespace gets a retention", async () => {
  const { stdout } = await expectSuccess(`lockd run orders/17 -- lockd set /paid=1 >/dev/null
    ${removal.replace("--all", "--all --yes")}${retention}lockd query '' --documents`);
  expect(stdout).toContain("Retention: 30d");
  expect(stdout).not.toContain("paid");
});
