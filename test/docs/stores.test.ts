/** Every recipe of docs/operations/stores.md runs as printed, on test hosts. */
import { expect, test } from "vitest";
import { serveAzure, serveBucket, servePostgres } from "../support/host-services.ts";
import { type Host, hostsOf } from "../support/hosts.ts";
import { commandsOf, deployScript, recipe, recipes } from "./recipe.ts";

const all = recipes("operations/stores.md");
const [onS3, onAzure = "", onPostgres = "", onNfs = "", withServer = ""] = all;

/** The rising fencing token shows that the machines use one store. */
async function expectDeployments(machines: readonly Host[], script: string): Promise<void> {
  for (const [before, machine] of machines.entries()) {
    machine.write("deploy.sh", `${deployScript}echo "$LOCKD_CLIENT_FENCING_TOKEN"\n`);
    const output = RegExp(`ConditionalPut.*\ndeployed\n${before + 1}\n$`, "s");
    expect(await machine.output(script)).toMatch(output);
  }
}

test("no recipe is left out", () => {
  expect(all).toHaveLength(5);
});

test("S3", async (context) => {
  const { a, b, s3 } = await hostsOf(context, ["a", "b", "s3"]);
  await expectDeployments([a, b], `${await serveBucket(context, s3)}\n${onS3}`);
});

test("Azure", async (context) => {
  const { a, b, azure } = await hostsOf(context, ["a", "b", "azure"]);
  await expectDeployments([a, b], `${await serveAzure(context, azure)}\n${onAzure}`);
});

test("PostgreSQL, and the guide's job that runs once a day on one machine", async (context) => {
  const { a, b, db } = await hostsOf(context, ["a", "b", "db"]);
  await servePostgres(context, db);
  await expectDeployments([a, b], onPostgres);

  const { configure } = commandsOf(onPostgres, ["configure", "verify", "deploy"]);
  for (const machine of [a, b]) machine.profile.push(configure);
  const daily = recipe("guides/run.md", "Once a day, on one of several machines");
  const { first, second, ask, forget } = commandsOf(daily, ["first", "second", "ask", "forget"]);
  expect(await a.output(first)).toBe("runs\n");
  const skipped = { code: 0, stdout: "", stderr: expect.stringContaining("skipped: ") };
  expect(await b.run(second)).toEqual(skipped);
  expect(await b.output(ask)).toMatch(/"a-\d+"/);
  await b.output(forget);
  expect(await a.output(first)).toBe("runs\n");
});

test("NFS, with a shared local directory in place of the export", async (context) => {
  const { a, b } = await hostsOf(context, ["a", "b"]);
  const script = onNfs
    .replace(/(^sudo .*\n)+/m, "mkdir /mnt/nfs; mount --bind /mnt/shared /mnt/nfs\n")
    .replace("disk:///mnt/nfs/lockd", "'$&?shared=1'");
  await expectDeployments([a, b], script);
});

test("a connected machine finds the server in the store", async (context) => {
  const { "locks-a": locks, web, db } = await hostsOf(context, ["locks-a", "web", "db"]);
  const store = [await servePostgres(context, db), "export LOCKD_STORE=postgres://app@db/shop"];
  for (const machine of [locks, web]) machine.profile.push(...store);
  const { serve, deploy } = commandsOf(withServer, ["serve", "deploy"]);
  await locks.serve(serve);
  await web.output(await locks.output("LOCKD_CONFIG_DIR=/etc/lockd lockd tc invite --client web"));
  web.write("deploy.sh", deployScript);
  expect(await web.output(deploy)).toBe("deployed\n");
});
