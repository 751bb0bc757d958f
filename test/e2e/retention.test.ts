/** `namespace set retention`, and what past releases make of a store that has had one. */
import path from "node:path";
import { pathToFileURL } from "node:url";
import { describe, expect, onTestFinished, test } from "vitest";
import { createClient } from "../../src/index.ts";
import { checkoutOf, type Release, releases, releasesBefore } from "../support/releases.ts";
import { until } from "../support/until.ts";
import { type RunningProcess, Sandbox } from "./sandbox.ts";

const turnOn = ["namespace", "set", "retention", "1s"];
const serving = ["--disable-mtls", "--disable-storage-encryption", "--drain-grace=0s"];

/** The refusal of a release names the format of the database, or that of the restore mark. */
const refusal = /has format 4|retention of keys, which needs lockd 0\.4\.0/;

function newSandbox(): Sandbox {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  return sandbox;
}

function stopAtEnd<Running extends RunningProcess>(running: Running): Running {
  onTestFinished(async () => {
    running.child.kill();
    await running.ended;
  });
  return running;
}

async function programOf(release: Release): Promise<readonly string[]> {
  return [process.execPath, path.join(await checkoutOf(release), "bin/lockd.js")];
}

/** A program that keeps its store open, and takes a new key at its start and after SIGUSR2. */
const twoLocks = `
  const [, library, store, bundlePath] = process.argv;
  const lockd = await (await import(library)).openLockd({ store, bundlePath });
  await lockd.withLease("before", () => {});
  const alive = setTimeout(() => {}, 120_000);
  await new Promise((resolve) => {
    process.on("SIGUSR2", resolve);
    console.error("ready");
  });
  await lockd.withLease("after", () => console.log("granted")).catch((e) => console.log(e.message));
  clearTimeout(alive);
  await lockd.close();`;

test("the command warns, sets, shows and ends a retention", async () => {
  const sandbox = newSandbox();
  const set = await sandbox.run(["namespace", "set", "retention", "30d", "-n", "orders"]);
  expect(set).toMatchObject({ code: 0, stderr: expect.stringContaining("locks out lockd 0.3.0") });
  expect(JSON.parse(set.stdout)).toMatchObject({ retention_seconds: 30 * 86_400 });
  const zero = await sandbox.run(["namespace", "set", "retention", "0s", "-n", "orders"]);
  expect(zero).toMatchObject({ code: 2, stderr: expect.stringContaining("or none") });
  const shown = await sandbox.run(["namespace", "get", "-n", "orders", "--output", "text"]);
  expect(shown.stdout).toContain("Retention: 30d\n");
  const off = await sandbox.run(["namespace", "set", "retention", "none", "-n", "orders"]);
  expect([off.stderr, JSON.parse(off.stdout).retention_seconds]).toEqual(["", undefined]);
});

test("a server deletes a key, and clients of past releases go on above its token", async () => {
  const sandbox = newSandbox();
  const { url } = stopAtEnd(await sandbox.serve([...serving, "--sweeper-interval=100ms"]));
  const target = ["--server", url, "--disable-mtls"];
  expect((await sandbox.run([...turnOn, ...target])).code).toBe(0);
  await using lockd = createClient({ endpoints: url });
  for (const [at, release] of releases.entries()) {
    const key = `order-${at}`;
    const last = await lockd.withLease(key, async ({ fencingToken }) => fencingToken);
    await until(async () => (await lockd.describe(key)).updatedAt === undefined);
    const words = [...(await programOf(release)), "acquire", key, "--json", ...target];
    expect(JSON.parse((await sandbox.runProgram(words)).stdout).fencing_token).toBe(last + 1);
  }
});

const lockedOut = releasesBefore("0.4.0");

test.each(releases.slice(lockedOut.length))(
  "release %s goes on above the token of a deleted key, also after restoring a backup",
  async (release) => {
    const sandbox = newSandbox();
    const program = await programOf(release);
    const old = (...words: string[]) => sandbox.runProgram([...program, ...words]);
    const server = stopAtEnd(await sandbox.serve([...serving, "--sweeper-interval=100ms"]));
    const target = ["--server", server.url, "--disable-mtls"];
    expect((await sandbox.run([...turnOn, ...target])).code).toBe(0);
    await using lockd = createClient({ endpoints: server.url });
    const last = await lockd.withLease("k", async ({ fencingToken }) => fencingToken);
    await until(async () => (await lockd.describe("k")).updatedAt === undefined);
    expect(await sandbox.run(["backup", "new.backup", ...target])).toMatchObject({ code: 0 });
    server.child.kill();
    await server.ended;

    const restored = `disk://${sandbox.directory}/restored`;
    expect(await old("restore", "new.backup", "--store", restored)).toMatchObject({ code: 0 });
    for (const store of [sandbox.storeUrl, restored]) {
      const { stdout } = await old("acquire", "k", "--json", "--store", store);
      expect(JSON.parse(stdout).fencing_token).toBeGreaterThan(last);
    }
  },
);

describe.each(lockedOut)("release %s", (release) => {
  test.each(["plain", "encrypted", "shared log"])("refuses a store that is %s", async (kind) => {
    const sandbox = newSandbox();
    const program = await programOf(release);
    const old = (...words: string[]) => sandbox.runProgram([...program, ...words]);
    const urlOf = (name: string) =>
      `disk://${sandbox.directory}/${name}${kind === "shared log" ? "?shared=1" : ""}`;
    const bundle = kind === "encrypted" ? [path.join(sandbox.directory, "config/server.pem")] : [];
    const at = (name: string) => ["--store", urlOf(name), ...bundle.flatMap((one) => ["-b", one])];
    for (const one of kind === "encrypted" ? ["ca", "server"] : []) await old("auth", "new", one);
    const library = pathToFileURL(path.join(await checkoutOf(release), "dist/index.js")).href;
    const script = [process.execPath, "--input-type=module", "-e", twoLocks];
    const running = stopAtEnd(sandbox.startProgram([...script, library, urlOf("a"), ...bundle]));
    await running.waitForStderr("ready");

    expect(await sandbox.run([...turnOn, ...at("a")])).toMatchObject({ code: 0 });
    running.child.kill("SIGUSR2");
    expect((await running.ended).stdout).toMatch(refusal);
    expect((await old("acquire", "k", ...at("a"))).stderr).toMatch(refusal);
    expect((await old("backup", "old.backup", ...at("a"))).stderr).toMatch(refusal);

    expect(await sandbox.run(["backup", "new.backup", ...at("a")])).toMatchObject({ code: 0 });
    expect((await old("restore", "new.backup", ...at("b"))).stderr).toMatch(/format 3 is unknown/);
    expect(await sandbox.run(["restore", "new.backup", ...at("c")])).toMatchObject({ code: 0 });
    expect((await old("acquire", "k", ...at("c"))).stderr).toMatch(refusal);
  });

  test("its server is too old for a retention, and its store stays as it was", async () => {
    const sandbox = newSandbox();
    const program = await programOf(release);
    const words = ["serve", "--store", sandbox.storeUrl, "--listen=127.0.0.1:0", ...serving];
    const server = stopAtEnd(sandbox.startProgram([...program, ...words]));
    await server.waitForStderr('"network":"unix"');
    const endpoints = /"address":"(http:[^"]+)"/.exec(server.stderr())?.[1] ?? "";
    expect((await sandbox.run(turnOn)).stderr).toContain("server_too_old");
    for (const wire of ["never", "first"] as const) {
      await using lockd = createClient({ endpoints, wire });
      const setting = lockd.updateNamespaceConfig({ retentionMs: 1_000, fallbackEngine: "scan" });
      await expect(setting).rejects.toMatchObject({ code: "server_too_old" });
      expect((await lockd.getNamespaceConfig()).etag).toBeUndefined();
    }
  });
});
