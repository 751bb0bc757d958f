/** Every recipe of docs/operations/stores.md runs as printed, but for its store and its secrets. */
import { writeFileSync } from "node:fs";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { machinesOf } from "../e2e/machines.ts";
import { Sandbox } from "../e2e/sandbox.ts";
import { azureContainer } from "../support/azure-container.ts";
import { freshDatabase } from "../support/postgres.ts";
import { S3Server } from "../support/s3-server.ts";
import { shellBlocks } from "./documented-commands.ts";
import { pages } from "./pages.ts";

const recipes = shellBlocks(pages().get("docs/operations/stores.md") ?? "");
const [onS3 = "", onAzure = "", onPostgres = "", onNfs = "", withServer = ""] = recipes;

function writeDeployScript({ directory }: Sandbox): void {
  writeFileSync(path.join(directory, "deploy.sh"), "#!/bin/sh\necho deployed\n", { mode: 0o755 });
}

async function expectDeployment(recipe: string, env: object = {}): Promise<void> {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  Object.assign(sandbox.env, env);
  writeDeployScript(sandbox);
  const { code, stdout, stderr } = await sandbox.runScript(recipe);
  expect(code, stdout + stderr).toBe(0);
  expect(stdout).toMatch(/ConditionalPut[\s\S]*\ndeployed\n$/);
}

test("no recipe is left out", () => {
  expect(recipes).toHaveLength(5);
});

test("S3", async () => {
  const s3 = await S3Server.start();
  onTestFinished(() => s3.stop());
  s3.region = "eu-north-1";
  await expectDeployment(onS3.replace("aws://my-bucket/lockd", `'${s3.awsUrl()}'`), s3.env);
});

test("Azure", async (context) => {
  const { url, keyEnv } = await azureContainer(context);
  await expectDeployment(
    onAzure
      .replace("=secret", `=${keyEnv.LOCKD_AZURE_ACCOUNT_KEY}`)
      .replace("azure://account/container/lockd", `'${url}'`),
  );
});

test("PostgreSQL", async (context) => {
  const { bareUrl, env } = await freshDatabase(context);
  await expectDeployment(
    onPostgres
      .replace("=secret", `='${env.PGPASSWORD}'`)
      .replace("postgres://app@db/shop", `'${bareUrl}'`),
  );
});

test("NFS, with a local directory in place of the mount", async () => {
  await expectDeployment(
    onNfs
      .replace(/^sudo .*\n/gm, "")
      .replace("disk:///mnt/nfs/lockd", '"$&?shared=1"')
      .replaceAll("/mnt/nfs", "$PWD/nfs"),
  );
});

test("a connected machine finds the server in the store", async (context) => {
  const { a, web, sandbox } = await machinesOf(context, ["a", "web"]);
  const store = `disk://${sandbox.directory}/store?shared=1`;
  const [serve = "", run = ""] = withServer
    .replace("/etc/lockd", a.directory)
    .replace("locks-a:9341", a.address)
    .split(/ *#.*\n/);
  await a.serve(...serve.split(" ").slice(2), "--store", store, "--listen", a.address);
  await web.output("connect", await a.token("--client", "web"));
  writeDeployScript(sandbox);
  const { code, stdout, stderr } = await web.shell(`export LOCKD_STORE='${store}'; ${run}`);
  expect(code, stderr).toBe(0);
  expect(stdout).toBe("deployed\n");
});
