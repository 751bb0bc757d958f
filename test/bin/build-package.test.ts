/** A package that npm left unbuilt builds itself. Scripts stand in for npm and the build here. */
import { once } from "node:events";
import { existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import path from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { NodeSandbox, program, type StartOptions } from "./node-sandbox.ts";

let sandbox: NodeSandbox;
let folder: string;
const at = (name: string): string => path.join(sandbox.directory, name);

beforeEach(() => {
  sandbox = new NodeSandbox();
  folder = sandbox.thisNode("new");
  sandbox.program(folder, "npm", `echo noise; grep "" package.json >>${at("installed")}`);
});
afterEach(() => sandbox.remove());

function write(name: string, text = ""): void {
  mkdirSync(path.dirname(at(name)), { recursive: true });
  writeFileSync(at(name), text);
}

function unbuilt(root = "project/node_modules/lockd"): string {
  const script = sandbox.install(root);
  rmSync(at(`${root}/dist`), { recursive: true });
  const build = `const fs = process.getBuiltinModule("fs");
    fs.appendFileSync("${at("builds")}", "built ");
    fs.mkdirSync("dist");
    fs.writeFileSync("dist/launch.cjs", ${JSON.stringify(program)});
    fs.writeFileSync("oclif.manifest.json", "{}");`;
  write(`${root}/scripts/build.ts`, build);
  write(`${root}/scripts/is-built.ts`, 'process.getBuiltinModule("fs").statSync("dist");');
  write(`${root}/package.json`, '{"devDependencies":{"esbuild":"1","vitest":"1"}}');
  write("project/node_modules/better-sqlite3/package.json");
  return script;
}

function allowed(env: Record<string, string> = {}): StartOptions {
  return { folders: [folder], env: { LOCKD_NO_DOWNLOAD: "", ...env } };
}

test.each(["a script", "`node lockd.js`"])("started as %s, it builds and then runs", (how) => {
  const command = [...(how === "a script" ? [] : [process.execPath]), unbuilt(), "cat", "0"];
  const run = () => sandbox.run(command, { ...allowed(), input: "payload" });
  const stderr = expect.stringMatching(/^lockd: building .*\n$/);
  expect(run()).toMatchObject({ status: 0, stdout: "payload", stderr });
  expect(run()).toMatchObject({ status: 0, stdout: "payload", stderr: "" });
  expect(readFileSync(at("installed"), "utf8")).toBe('{"devDependencies":{"esbuild":"1"}}\n');
});

test("npm trusts the system's certificates if lockd is told to", () => {
  sandbox.program(folder, "npm", `echo "$NODE_USE_SYSTEM_CA" >${at("system-ca")}`);
  sandbox.run([unbuilt(), "exit", "0"], allowed({ NODE_OPTIONS: "--use-system-ca" }));
  expect(readFileSync(at("system-ca"), "utf8")).toBe("1\n");
});

test("several first commands all run", async () => {
  const command = [unbuilt(), "exit", "7"];
  const ends = [1, 2, 3].map(() => once(sandbox.start(command, allowed()).child, "close"));
  expect(await Promise.all(ends)).toEqual(Array(3).fill([7, null]));
});

test("a failed build leaves no half of it, and `eval` sees the failure", () => {
  const script = unbuilt();
  const build = 'process.getBuiltinModule("fs").mkdirSync("dist"); throw "out of luck";';
  write("project/node_modules/lockd/scripts/build.ts", build);
  const stderr = expect.stringContaining("out of luck");
  const failed = { status: 1, stdout: "(exit 1)\n", stderr };
  expect(sandbox.run([script, "acquire", "k"], allowed())).toMatchObject(failed);
  expect(existsSync(at("project/node_modules/lockd/dist"))).toBe(false);
});

test("completion builds nothing, and LOCKD_NO_DOWNLOAD forbids fetching the build tools", () => {
  const script = unbuilt("project");
  expect(sandbox.run([script, "complete"], allowed()).stdout).toBe("");
  const forbidden = { folders: [folder] };
  expect(sandbox.run([script], forbidden).stderr).toContain("LOCKD_NO_DOWNLOAD forbids");
  expect(existsSync(at("builds"))).toBe(false);
  // As in a clone after `npm ci --ignore-scripts`.
  for (const name of ["esbuild", "typescript"]) write(`project/node_modules/${name}/index.js`);
  expect(sandbox.run([script, "exit", "7"], forbidden).status).toBe(7);
  expect(existsSync(at("installed"))).toBe(false);
});

test("`prepare` builds once, also where npm installed no development packages", () => {
  const command = [unbuilt("clone"), "--prepare-package"];
  for (const _ of [1, 2]) {
    expect(sandbox.run(command, allowed())).toMatchObject({ status: 0, stdout: "" });
  }
  expect(readFileSync(at("builds"), "utf8")).toBe("built ");
});

test.each([
  ["npm/clone", "next: repeat the command with --install-links"],
  ["clone", "next: run `npm ci` in "],
])("`prepare` refuses a global link to %s, which would not run", (root, advice) => {
  const script = unbuilt(root);
  mkdirSync(at("prefix/lib/node_modules"), { recursive: true });
  symlinkSync(at(root), at("prefix/lib/node_modules/lockd"));
  const env = { npm_config_global_prefix: at("prefix"), npm_config_cache: at("npm") };
  const start = allowed({ ...env, npm_config_global: "true" });
  const stderr = expect.stringContaining(advice);
  expect(sandbox.run([script, "--prepare-package"], start)).toMatchObject({ status: 1, stderr });
});
