/** npm's `prepare` step builds a clone. Scripts stand in for npm and the build here. */
import { existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import path from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { NodeSandbox } from "./node-sandbox.ts";

let sandbox: NodeSandbox;
let folder: string;
const at = (name: string): string => path.join(sandbox.directory, name);
const steps = (): string => (existsSync(at("steps")) ? readFileSync(at("steps"), "utf8") : "");

beforeEach(() => {
  sandbox = new NodeSandbox();
  folder = sandbox.node("new", "new");
  sandbox.program(folder, "npm", `echo noise; echo "npm $1" >>${at("steps")}`);
});
afterEach(() => sandbox.remove());

function write(name: string, text = ""): void {
  mkdirSync(path.dirname(at(name)), { recursive: true });
  writeFileSync(at(name), text);
}

/** Makes an unbuilt clone; returns the command of its `prepare` step. */
function clone(root = "clone"): string[] {
  sandbox.install(root);
  rmSync(at(`${root}/dist`), { recursive: true });
  const build = `fs.appendFileSync("${at("steps")}", "build\\n"); fs.mkdirSync("dist");`;
  write(`${root}/scripts/build.ts`, `import fs from "node:fs"; ${build}`);
  write(`${root}/scripts/is-built.ts`, 'process.getBuiltinModule("fs").statSync("dist");');
  return ["node", at(`${root}/bin/prepare.cjs`)];
}

test.each([
  ["installs the build tools that npm left out", false, "npm ci\nbuild\n"],
  ["uses the installed build tools", true, "build\n"],
])("it %s, and builds once", (_, hasTools, expected) => {
  const command = clone();
  if (hasTools) write("clone/node_modules/esbuild/package.json");
  const run = () => sandbox.run(command, { folders: [folder] });
  expect([run(), run()]).toMatchObject(Array(2).fill({ status: 0, stdout: "" }));
  expect(steps()).toBe(expected);
});

test("it fails if the build does", () => {
  const command = clone();
  write("clone/scripts/build.ts", 'throw "out of luck";');
  const stderr = expect.stringContaining("out of luck");
  expect(sandbox.run(command, { folders: [folder] })).toMatchObject({ status: 1, stderr });
});

test("it leaves an unpacked package as it is", () => {
  const command = ["node", path.join(sandbox.install("unpacked"), "../prepare.cjs")];
  expect(sandbox.run(command, { folders: [folder] }).status).toBe(0);
  expect(steps()).toBe("");
});

test("it refuses an old Node.js", () => {
  const { status, stderr } = sandbox.run(clone(), { folders: [sandbox.node("old", "old")] });
  expect([status, stderr]).toEqual([1, expect.stringMatching(/^lockd needs Node.js 26, .*\n$/)]);
});

test.each([
  ["refuses", "npm/clone", { status: 1, stderr: expect.stringContaining("with --install-links") }],
  ["accepts", "clone", { status: 0 }],
])("it %s a global link to %s", (_, root, outcome) => {
  const command = clone(root);
  for (const name of ["prefix/lib/node_modules", "npm"]) mkdirSync(at(name), { recursive: true });
  symlinkSync(at(root), at("prefix/lib/node_modules/lockd"));
  const env = {
    npm_config_global: "true",
    npm_config_global_prefix: at("prefix"),
    npm_config_cache: at("npm"),
  };
  expect(sandbox.run(command, { folders: [folder], env })).toMatchObject(outcome);
});
