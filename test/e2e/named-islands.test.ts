/** Commands of a client that is configured for one island, and learns the other from it. */
import { mkdirSync, writeFileSync } from "node:fs";
import { expect, test } from "vitest";
import manifest from "../../package.json" with { type: "json" };
import { IslandSites } from "../support/served-islands.ts";
import { until } from "../support/until.ts";
import { machinesOf } from "./machines.ts";
import { Sandbox } from "./sandbox.ts";

const transfer = "lockd mutate -k anna /balance=-10; lockd mutate -k bert /balance=+10 --island us";

test("an ordinary client works with both islands by their names", async (context) => {
  const sandbox = new Sandbox();
  context.onTestFinished(() => sandbox.remove());
  const sites = await IslandSites.make(context, { count: 2 });
  const secure = ["--tc-allow-default-ca", "--tc-require-spiffe"];
  const serve = (index: number, name: string) =>
    sites.spawn(sandbox, index, ["--island-name", name, ...secure]);
  const [eu, us] = await Promise.all([serve(0, "eu"), serve(1, "us")]);
  await sites.untilJoined();
  const directory = `${sandbox.directory}/config`;
  mkdirSync(directory);
  const { pem } = await eu.ca.client({ shop: "rw" });
  writeFileSync(`${directory}/client.pem`, pem, { mode: 0o600 });
  writeFileSync(`${directory}/config.yaml`, `client: {server: "${eu.url}"}`);
  const env = { ...sandbox.pathEnv(), LOCKD_CLIENT_NAMESPACE: "shop" };
  const lockd = (line: string, ...more: string[]) =>
    sandbox.run([...line.split(" "), ...more], { env });

  // No list of islands is cached yet for the first of these, but for the last.
  const mistaken = '"bert@us" is the whole name of a key here';
  expect((await lockd("get bert@us")).stderr).toContain(mistaken);
  expect((await lockd("run bert@us --also anna@eu -- true")).stderr).toContain(mistaken);
  expect((await lockd("status -k bert@us")).stderr).toContain(mistaken);
  expect((await lockd("status bert@laptop")).stderr).toBe("");

  const run = await lockd("run anna --also bert@us -- sh -ec", transfer);
  expect(run.code, run.stderr).toBe(0);
  const { stdout: list } = await lockd("tc list");
  expect(list).toContain(`members  eu (${eu.url})\n         us (${us.url})\n`);
  expect(list).toMatch(/^eu \(asked\) +voter.*\nus +no vote/m);
  const { version } = manifest;
  expect(list).toContain(`version  ${version}: eu, us\n`);
  const { islands } = JSON.parse((await lockd("tc list --json")).stdout);
  expect(islands).toMatchObject([{ version }, { version }]);
  // This bundle may not read the overview.
  const { checks } = JSON.parse((await lockd("doctor --json")).stdout);
  expect(checks).toContainEqual(expect.objectContaining({ name: "server version", version }));
  const described = await lockd("describe bert --all-islands --json");
  expect(Object.keys(JSON.parse(described.stdout))).toEqual(["eu", "us"]);
  const unknown = await lockd("get bert --island asia");
  expect(unknown).toMatchObject({ code: 2, stderr: expect.stringContaining("known are eu, us") });

  eu.child.kill("SIGKILL");
  await eu.ended;
  const { stdout } = await lockd("get bert --public --island us");
  expect(JSON.parse(stdout)).toEqual({ balance: 10 });
  const down = await lockd("get anna --public --island eu --retries -1");
  expect(down).toMatchObject({ code: 8, stderr: expect.stringContaining('island "eu" does not') });
  await until(async () => {
    expect((await lockd("check islands --island us")).stdout).toContain(`island eu (${eu.url})`);
  });

  writeFileSync(`${eu.directory}/islands.json`, '{"servers": [');
  const again = await sandbox.run(
    ["serve", "--island-name=eu", ...Object.entries(eu.settings).map(([k, v]) => `--${k}=${v}`)],
    { env: { LOCKD_CONFIG_DIR: eu.directory } },
  );
  expect(again.code).toBe(2);
  expect(again.stderr).toContain(`${eu.directory}/islands.json is damaged`);
});

test("a client of lockd connect outlives its island", { timeout: 400_000 }, async (context) => {
  const { us, eu, eu2, pc, old, sandbox } = await machinesOf(context, [
    ...(["us", "eu", "eu2", "pc", "old"] as const),
  ]);
  await us.setUp("init", "us", "--witness", `disk://${sandbox.directory}/witness`);
  await eu.setUp("join", await us.token("eu"));
  // The island eu invites its own clients.
  await eu.shell(`cp ${us.directory}/ca.pem ${eu.directory}/`);
  const printed = await pc.output("connect", await eu.token("--client", "pc", "-n", "orders=rw"));
  expect(printed).toContain("Commands use the namespace orders");
  await pc.output("run", "a", "--", "true");
  const { stderr: forbidden } = await pc.run(["txn", "list"]);
  expect(forbidden).toContain("lockd tc invite --client pc -n orders=rw --read-all");
  expect(forbidden).not.toContain("auth new");
  await old.output("connect", await eu.token("--client", "old", "--rw-all"));

  await eu.kill();
  const note = expect.stringContaining("note: eu does not respond; asking us");
  const listed = { code: 0, stdout: expect.stringContaining("us (asked)"), stderr: note };
  expect(await pc.run(["tc", "list"])).toMatchObject(listed);
  expect(await eu.run(["tc", "list"])).toMatchObject(listed);
  expect((await pc.run(["check", "islands"])).stdout).not.toContain("UNKNOWN");
  expect((await pc.run(["doctor"])).stdout).toContain(`${us.url}: `);
  const unknown = await old.run(["txn", "explain", "d3kq0ls2v1g0005fn5g0"]);
  expect(unknown.stderr).toContain("us has no record");
  const failed = await pc.run(["run", "a", "--retries", "-1", "--", "true"]);
  expect(failed.stderr).toContain("may respond: --island us");

  await until(() => us.output("tc", "leave", "eu", "--yes"));
  await eu2.setUp("join", await us.token("eu"));
  await pc.output("connect", await us.token("--client", "pc", "-n", "orders=rw"));
  await eu.serve();
  await pc.output("acquire", "y", "--island", "eu", "--ttl", "5m", "--owner", "the-holder");
  expect((await eu2.run(["status", "y", "-n", "orders"])).stdout).toContain("the-holder");
  expect((await pc.run(["doctor"])).stdout).toContain("lockd context remove eu");
  // A client that still asks the departed island never gets its keys by the name eu.
  expect((await old.run(["doctor"])).stdout).toContain("no longer an island of the cluster");
  expect(await old.output("status", "y", "-n", "orders", "--island", "eu")).toContain("the-holder");
});

test("a client of an island that has left is refused names", async (context) => {
  const { eu, us, pc } = await machinesOf(context, ["eu", "us", "pc"]);
  await eu.setUp("init", "eu");
  await us.setUp("join", await eu.token("us"));
  await pc.output("connect", await eu.token("--client", "pc"));
  await us.output("tc", "leave", "eu", "--yes");
  expect((await pc.run(["doctor"])).stdout).toContain("no longer an island of the cluster");
  const { stderr } = await pc.run(["status", "y", "--island", "eu"]);
  expect(stderr).toContain("has left its cluster");
  await pc.output("status", "y");
});

test("an island's own machine warns of a main key that ends in @ISLAND", async (context) => {
  const { eu } = await machinesOf(context, ["eu"]);
  await eu.setUp("init", "eu");
  const { code, stderr } = await eu.run(["run", "anna@eu", "--", "true"]);
  expect([code, stderr]).toEqual([0, expect.stringContaining("write anna --island eu")]);
});
