/** Started as a script, as users start it, lockd runs on the Node.js that runs these tests. */
import { cpSync, mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import path from "node:path";
import { afterAll, expect, test } from "vitest";
import { Sandbox } from "./sandbox.ts";

const root = path.join(import.meta.dirname, "../..");
const sandbox = new Sandbox();
afterAll(() => sandbox.remove());

/** An installation whose `node` package is the running Node.js, not the one of this clone. */
function install(): string {
  const packages = path.join(sandbox.directory, "node_modules");
  const installed = path.join(packages, "lockd");
  for (const name of ["bin", "package.json", "oclif.manifest.json"]) {
    cpSync(path.join(root, name), path.join(installed, name), { recursive: true });
  }
  symlinkSync(path.join(root, "dist"), path.join(installed, "dist"));
  symlinkSync(
    path.join(root, "node_modules/better-sqlite3"),
    path.join(packages, "better-sqlite3"),
  );
  mkdirSync(path.join(packages, "node/bin"), { recursive: true });
  symlinkSync(process.execPath, path.join(packages, "node/bin/node"));
  return path.join(installed, "bin/lockd.js");
}

test("short and long-running commands start with this version and its flags", async () => {
  const lockd = install();
  const telling = path.join(sandbox.directory, "telling.cjs");
  writeFileSync(telling, "if (/lockd.js$/.test(process.argv[1])) console.log(process.version);");
  const env = { NODE_OPTIONS: `--require ${telling}` };
  const stdout = expect.stringMatching(`^${process.version}\n`);
  for (const words of [
    ["run", "k", "--", "true"],
    ["status", "k"],
  ]) {
    expect(await sandbox.runProgram([lockd, ...words], { env })).toEqual({
      code: 0,
      stdout,
      stderr: "",
    });
  }
});
