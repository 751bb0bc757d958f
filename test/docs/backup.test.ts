/** Every recipe for backups and retention runs as printed; backups also run on a bucket. */
import { mkdirSync, readdirSync, utimesSync, writeFileSync } from "node:fs";
import path from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { type ProcessResult, Sandbox } from "../e2e/sandbox.ts";
import { serveBucket } from "../support/host-services.ts";
import { hostsOf } from "../support/hosts.ts";
import { S3Server } from "../support/s3-server.ts";
import { shellBlocks } from "./documented-commands.ts";
import { pages } from "./pages.ts";
import { commandsOf } from "./recipe.ts";

const recipes = shellBlocks(pages().get("docs/operations/backup.md") ?? "");
const [first = "", nightly = "", newMachine = "", moving = "", removal = "", retention = ""] =
  recipes;
const referenceRecipes = shellBlocks(pages().get("docs/reference/stores.md") ?? "");
const [remote = ""] = referenceRecipes;

let sandbox: Sandbox;
let s3: S3Server;

beforeEach(async () => {
  sandbox = new Sandbox();
  s3 = await S3Server.start();
  Object.assign(sandbox.env, s3.env, sandbox.pathEnv());
  for (const folder of ["backups", "etc"]) mkdirSync(at(folder));
});

afterEach(async () => {
  await s3.stop();
  sandbox.remove();
});

const at = (name: string): string => path.join(sandbox.directory, name);

/** Replaces a recipe's paths and hosts with those of this test, and nothing else. */
function localise(recipe: string): string {
  const all = {
    "disk:///var/lib/lockd": `disk://${at("var")}`,
    "aws://my-bucket/lockd": `'${s3.awsUrl("target")}'`,
    "/etc/lockd": at("etc"),
    "PATH=/usr/local/bin": `PATH=${sandbox.directory}`,
    "cd /backups": `cd ${at("backups")}`,
  };
  return Object.entries(all).reduce((text, [name, own]) => text.replaceAll(name, own), recipe);
}

async function expectSuccess(script: string): Promise<ProcessResult> {
  const ended = await sandbox.runScript(script);
  expect(ended.code, ended.stderr).toBe(0);
  return ended;
}

/** Creates a CA, a server bundle, and an encrypted store with a key in each of two namespaces. */
function fillingScript(store: string): string {
  return `lockd auth new ca; lockd auth new server
    export LOCKD_BUNDLE=$LOCKD_CONFIG_DIR/server.pem LOCKD_STORE='${store}'
    for name in orders billing; do lockd run k -n $name -- lockd set /n=1; done`;
}

const inEtc = "export LOCKD_CONFIG_DIR=/etc/lockd";

/** Test hosts have no SSH server, so this leaves the command and its input for the named host. */
const sshScript = '#!/bin/sh\necho "$2" >"/mnt/shared/$1.sh"\ncat >"/mnt/shared/$1.input"\n';

test("no recipe is left out", () => {
  expect(recipes).toHaveLength(6);
  expect(referenceRecipes).toHaveLength(1);
});

describe.each(["directory", "bucket"])("on a %s", (kind) => {
  const storeAt = (name: string): string =>
    kind === "bucket" ? s3.awsUrl(name) : `disk://${at(name)}`;

  const storeOnHost = (name: string): string =>
    kind === "bucket" ? `aws://my-bucket/${name}` : `disk:///var/lib/${name}`;

  test("the first recipe saves and restores", async (context) => {
    const { locks, backups, bucket } = await hostsOf(context, ["locks", "backups", "bucket"]);
    locks.profile.push(await serveBucket(context, bucket), "export AWS_REGION=eu-north-1", inEtc);
    await locks.output(fillingScript(storeOnHost("source")));
    locks.write("bin/ssh", sshScript);
    locks.profile.push(`export PATH=/root/bin:$PATH LOCKD_STORE=${storeOnHost("source")}`);
    expect((await locks.output(first)).match(/2 keys/g)).toHaveLength(4);
    await backups.output("sh /mnt/shared/backups.sh </mnt/shared/backups.input");
    backups.write("ca.pem", locks.read("/etc/lockd/ca.pem"));
    const restore = "lockd restore lockd.backup --store disk:///var/lib/lockd --bundle ca.pem";
    expect(await backups.output(restore)).toContain("restored 2 keys");
  });

  test("a new machine is restored, then saved every night and from elsewhere", async (context) => {
    const hosts = await hostsOf(context, ["old", "locks", "spare", "pc", "bucket"]);
    const { old, locks, spare, pc, bucket } = hosts;
    old.profile.push(inEtc);
    await old.output(`${fillingScript("disk:///var/lib/lockd")}\nlockd backup lockd.backup`);
    for (const file of ["/etc/lockd/ca.pem", "lockd.backup"]) locks.write(file, old.read(file));
    if (kind === "bucket") {
      const access = [await serveBucket(context, bucket), "export AWS_REGION=eu-north-1"];
      for (const server of [locks, spare]) server.profile.push(...access);
      const onBucket = newMachine.replaceAll("disk:///var/lib/lockd", storeOnHost("lockd"));
      await locks.serve(`${onBucket.trimEnd()} --self https://locks:9341`);
    } else await locks.serve(newMachine);

    await locks.output("mkdir /backups; touch --date @0 /backups/lockd-old.backup");
    expect(await locks.output(nightly)).toContain("2 keys");
    expect(await locks.output("ls -A /backups")).toMatch(/^lockd-2.*\.backup\n$/);
    if (kind === "bucket") {
      // The owner does check rights, and a bundle that is named is not replaced.
      const named = nightly.replace("--force", "--force --bundle /etc/lockd/client.pem");
      expect((await locks.run(named)).stderr).toContain("namespace_forbidden");
    }

    spare.write(".lockd/server.pem", old.read("/etc/lockd/server.pem"));
    await spare.serve(`lockd serve --store ${storeOnHost("spare")} --self https://spare:9341`);
    const commands = commandsOf(remote, ["issueReader", "issueWriter", "backUp", "restore"]);
    await locks.output([inEtc, commands.issueReader, commands.issueWriter].join("\n"));
    for (const file of ["backup.pem", "restore.pem"]) pc.write(file, locks.read(file));
    await pc.output(commands.backUp);
    expect(await pc.output(commands.restore)).toContain("restored 2 keys");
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
    await expectSuccess(`lockd dequeue q --no-wait --store '${storeAt("source")}' || [ $? = 5 ]`);
    const empty = await sandbox.runScript(asFromCron);
    expect(empty).toMatchObject({ code: 3, stderr: expect.stringContaining("backup is empty") });
    expect(readdirSync(at("backups"))).toEqual(["lockd-old.backup"]);
  });
});

test("a store is moved from a directory to a bucket", async () => {
  await expectSuccess(fillingScript(`disk://${at("var")}`));
  const get = "lockd get k -n orders --public --store aws://my-bucket/lockd";
  expect((await expectSuccess(localise(moving + get))).stdout).toContain('"n": 1');
});

test("a state is removed, and a namespace gets a retention", async () => {
  const { stdout } = await expectSuccess(`lockd run orders/17 -- lockd set /paid=1 >/dev/null
    ${removal.replace("--all", "--all --yes")}${retention}lockd query '' --documents`);
  expect(stdout).toContain("Retention: 30d");
  expect(stdout).not.toContain("paid");
});
