/** `openLockd({ store: "default" })` in the built library, beside the built commands. */
import { mkdirSync, writeFileSync } from "node:fs";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { Sandbox } from "./sandbox.ts";

const builds = ["index.js", "index.cjs"];

function newSandbox(config?: string): Sandbox {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  const directory = path.join(sandbox.directory, "config");
  mkdirSync(directory);
  const text = config?.replaceAll("HERE", sandbox.directory);
  if (text !== undefined) writeFileSync(path.join(directory, "config.yaml"), text);
  return sandbox;
}

const saveKey = 'await lockd.modify("k", () => 1);';

/** A program that does `work`. It prints its error, and the files that it has loaded. */
function program(options: object = {}, build = "index.js", work = saveKey): string[] {
  const file = path.join(import.meta.dirname, "../../dist", build);
  const script = `
    import { registerHooks } from "node:module";
    registerHooks({ load(url, context, next) { console.log(url); return next(url, context); } });
    const library = await import(${JSON.stringify(file)});
    try {
      const lockd = await library.openLockd(${JSON.stringify({ store: "default", ...options })});
      ${work}
      await lockd.close();
    } catch (error) {
      console.error(error instanceof library.LockdConfigError, error.code, error.message);
    }`;
  return [process.execPath, "--input-type=module", "-e", script];
}

async function listed(sandbox: Sandbox, ...words: string[]): Promise<string> {
  return (await sandbox.run(["ls", ...words])).stdout;
}

test("without any setting, commands see what the program has saved", async () => {
  const sandbox = newSandbox();
  expect((await sandbox.runProgram(program())).stderr).toBe("");
  expect(await listed(sandbox)).toBe("k\n");
});

test.each(builds)("%s uses the store and the key of the config file", async (build) => {
  const sandbox = newSandbox("store: disk://HERE/other\nstorage-key-file: HERE/key\n");
  await sandbox.runScript("lockd auth new storage-key --out key; lockd run first -- true");
  const { stdout, stderr } = await sandbox.runProgram(program({}, build));
  expect([stderr, await listed(sandbox, "k")]).toEqual(["", "k\n"]);
  expect(stdout).toContain("default-store");
  const byUrl = await sandbox.runProgram(
    program({ store: `disk://${sandbox.directory}/other` }, build),
  );
  expect(byUrl.stderr).toContain("store_encrypted");
  expect(byUrl.stdout).not.toMatch(/default-store|yaml|oclif/);
});

test("the context gives store and namespace, unless the program names a namespace", async () => {
  const sandbox = newSandbox();
  await sandbox.runScript(
    'lockd context add c --store "disk://$PWD/c" -n shop; lockd context use c',
  );
  await sandbox.runProgram(program({ namespace: null }));
  expect([await listed(sandbox), await listed(sandbox, "-n", "own")]).toEqual(["k\n", ""]);
  await sandbox.runProgram(program({ namespace: "own" }));
  expect(await listed(sandbox, "-n", "own")).toBe("k\n");
});

test.each([
  [{}, 7_000],
  [{ maxTtlMs: 20_000 }, 20_000],
])("max-ttl of the config file limits a lease, unless %j names a limit", async (options, ms) => {
  const work = `
    await lockd.enqueue("q", "job");
    const message = await lockd.dequeue("q", { owner: "w", visibilityMs: 60_000 });
    console.log("leased for %d ms", message.visibilityMs);`;
  const sandbox = newSandbox("max-ttl: 7s\n");
  const { stdout } = await sandbox.runProgram(program(options, "index.js", work));
  expect(stdout).toContain(`leased for ${ms} ms`);
});

test("a child of lockd run gets its store, although a server is configured", async () => {
  const sandbox = newSandbox("client:\n  server: unix://HERE/none.sock\n");
  const refused = await sandbox.runProgram(program());
  expect(refused.stderr).toMatch(
    /^true invalid_option .*none.sock \(client.server\).*createClient/,
  );
  const inline = ["--inline", "--store", `disk://${sandbox.directory}/own`];
  await sandbox.run(["run", "outer", ...inline, "--", ...program()]);
  expect(await listed(sandbox, ...inline)).toBe("k\n");
});

test("the program reaches a server that owns a shared log with the commands' bundle", async () => {
  const sandbox = newSandbox("store: disk://HERE/log?shared=1\n");
  await sandbox.runScript(
    "lockd auth new ca; lockd auth new server --hosts 127.0.0.1; lockd auth new client",
  );
  const server = sandbox.start(["serve", "--listen", "127.0.0.1:0", "--drain-grace=0s"]);
  onTestFinished(async () => {
    server.child.kill();
    await server.ended;
  });
  await server.waitForStderr('"address":"https:');
  expect((await sandbox.runProgram(program())).stderr).toBe("");
  expect(await listed(sandbox)).toBe("k\n");
});

test.each([
  ["store: mem://", {}, /LockdWarning: the default store is mem:\/\/, which only this process/],
  ["store: [", {}, /^true invalid_option store "default": the config file .* is not YAML/],
  ["", { store: "" }, /invalid_store/],
  ["", { store: undefined }, /^true invalid_option .*"default"/],
])("with the config %j, %j is not taken silently", async (config, options, text) => {
  expect((await newSandbox(config).runProgram(program(options))).stderr).toMatch(text);
});

test("commands and programs name an overridden LOCKD_STORE", async () => {
  const sandbox = newSandbox("client:\n  store: disk://HERE/own\n");
  sandbox.env.LOCKD_STORE = `disk://${sandbox.directory}/exported`;
  const warning = "LOCKD_STORE is ignored, because client.store names another store";
  expect((await sandbox.runProgram(program())).stderr).toContain(warning);
  const nested = await sandbox.runScript("lockd run k -- lockd update -d 2");
  expect(nested.stderr).toBe(`warning: ${warning}; see lockd config show\n`);
  expect((await sandbox.run(["acquire", "k", "--ttl=10m", "--json"])).stderr).toContain(warning);
  const failed = await sandbox.run(["acquire", "k", "--no-wait", "--json"]);
  expect(JSON.parse(failed.stderr)).toMatchObject({ exit_code: 5 });
});

test("the store that acquire exports is named only for other work", async () => {
  const sandbox = newSandbox();
  const { stderr } = await sandbox.runScript(`
    export LOCKD_STORE=disk://$PWD/exported
    eval "$(lockd acquire k --ttl 10m --store "disk://$PWD/typed")"
    lockd update -d 1
    lockd release
    echo released >&2
    lockd run k -- true`);
  expect(stderr).toMatch(/^released\nwarning: LOCKD_STORE is ignored, because LOCKD_CLIENT_STORE/);
});
