/** The bytecode cache: used when it is ours and matches, and harmless otherwise. */
import { spawnSync } from "node:child_process";
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";

const loader = path.join(import.meta.dirname, "../../bin/load-program.cjs");
const script = `
  const { loadProgram } = require(process.env.LOADER);
  const words = process.argv.slice(1);
  const { program, keep } = loadProgram(process.env.ROOT, words);
  program.launch(words);
  keep();
`;

let root: string;
beforeEach(() => {
  root = mkdtempSync(path.join(tmpdir(), "lockd-code-"));
});
afterEach(() => rmSync(root, { recursive: true, force: true }));

function build(answer: string, sum: string): void {
  mkdirSync(path.join(root, "dist"), { recursive: true });
  const source =
    `exports.launch = (words) => { console.log("${answer}", require("node:path").sep, ...words);` +
    ` process.exitCode = words.includes("fail") ? 3 : 0; };\n//# lockd-build ${sum}\n`;
  writeFileSync(path.join(root, "dist", "launch.cjs"), source);
}

function run(words: readonly string[], cache = path.join(root, "cache")): string {
  const { stdout, stderr } = spawnSync(process.execPath, ["-e", script, "--", ...words], {
    encoding: "utf8",
    env: { PATH: process.env.PATH, XDG_CACHE_HOME: cache, LOADER: loader, ROOT: root },
  });
  return (stdout + stderr).trim();
}

/** Runs the program with this environment; returns its output and any signal that killed it. */
function runIn(env: Readonly<Record<string, string>>): string {
  const { stdout, stderr, signal } = spawnSync(process.execPath, ["-e", script, "--", "get"], {
    encoding: "utf8",
    env: { PATH: process.env.PATH, LOADER: loader, ROOT: root, ...env },
    timeout: 300_000,
    killSignal: "SIGKILL",
  });
  return `${stdout}${stderr}${signal ?? ""}`;
}

function cacheFiles(): string[] {
  try {
    const names = readdirSync(path.join(root, "cache", "lockd", "code"));
    return names.filter((name) => name !== "node").sort();
  } catch {
    return [];
  }
}

const only = (): string => path.join(root, "cache", "lockd", "code", cacheFiles()[0] ?? "none");

test("the second run of a command uses the cache that the first one wrote", () => {
  build("one", "00000000000000a1");
  expect(run(["get", "k"])).toBe("one / get k");
  expect(cacheFiles()).toEqual([expect.stringMatching(/^00000000000000a1-v.*-get$/)]);
  const { ino, mode } = statSync(only());
  expect(mode & 0o777).toBe(0o600);
  expect(run(["get", "other"])).toBe("one / get other");
  // A rejected cache would have been rewritten.
  expect(statSync(only()).ino).toBe(ino);
});

test("another build of the same length does not run the old one's code", () => {
  build("one", "00000000000000a1");
  run(["get"]);
  build("two", "00000000000000a2");
  expect(run(["get"])).toBe("two / get");
  expect(run(["get"])).toBe("two / get");
});

test.each([
  ["garbage", (file: string) => writeFileSync(file, "garbage")],
  ["nothing", (file: string) => writeFileSync(file, "")],
  ["what others may write", (file: string) => chmodSync(file, 0o622)],
])("%s is not used, but replaced", (_what, spoil) => {
  build("one", "00000000000000a1");
  run(["get"]);
  const { size, ino } = statSync(only());
  spoil(only());
  expect(run(["get"])).toBe("one / get");
  const after = statSync(only());
  expect(after.ino).not.toBe(ino);
  expect(after.mode & 0o777).toBe(0o600);
  expect(Math.abs(after.size - size)).toBeLessThan(size / 2);
});

test("no cache is written after a failed command or in an unwritable directory", () => {
  build("one", "00000000000000a1");
  expect(run(["get", "fail"])).toBe("one / get fail");
  expect(cacheFiles()).toEqual([]);
  const file = path.join(root, "file");
  writeFileSync(file, "");
  expect(run(["get"], file)).toBe("one / get");
  expect(run(["get"], "relative")).toBe("one / get");
  expect(readdirSync(root).sort()).toEqual(["cache", "dist", "file"]);
});

test.each(["HOME", "XDG_CACHE_HOME"])("the program runs whatever %s is set to", (variable) => {
  build("one", "00000000000000a1");
  writeFileSync(path.join(root, "file"), "");
  mkdirSync(path.join(root, "read-only"), { mode: 0o555 });
  symlinkSync("nothing", path.join(root, "dangling"));
  symlinkSync("loop", path.join(root, "loop"));
  const own = ["file", "read-only", "dangling", "loop", "file/below"];
  const directories = ["", "relative", "/proc", "/proc/self", "/dev/null", "/dev/null/below"];
  for (const where of [...directories, ...own.map((name) => path.join(root, name))]) {
    expect([where, runIn({ [variable]: where })]).toEqual([where, "one / get\n"]);
  }
});

test("help, servers and buckets do not share the plain command's cache", () => {
  build("one", "00000000000000a1");
  const uses: readonly [readonly string[], string][] = [
    [["get", "k", "--help"], "help"],
    [["--help"], "help"],
    [["get", "k"], "get"],
    [["get", "-s", "http://x"], "get-server"],
    [["get", "--server=http://x", "--", "-h"], "get-server"],
    [["run", "k", "--", "-s", "--help"], "run"],
    [["get", "--store=aws://bucket"], "get-bucket"],
  ];
  for (const [words, use] of uses) {
    rmSync(path.join(root, "cache"), { recursive: true, force: true });
    run(words);
    expect([words, cacheFiles()]).toEqual([
      words,
      [expect.stringMatching(RegExp(`-x64-${use}$|-arm64-${use}$`))],
    ]);
  }
});

test("odd arguments share a cache file, and a full cache is cleared", () => {
  build("one", "00000000000000a1");
  run(["../get"]);
  run(["--version"]);
  expect(cacheFiles()).toEqual([expect.stringMatching(/-other$/)]);
  const directory = path.dirname(only());
  for (let n = 0; n < 64; n += 1) writeFileSync(path.join(directory, `old-${n}`), "");
  const ofOldNode = path.join(directory, "node", "v22.0.0");
  mkdirSync(ofOldNode);
  run(["get"]);
  expect(cacheFiles()).toEqual([expect.stringMatching(/-get$/)]);
  expect(existsSync(ofOldNode)).toBe(false);
});

test.each([
  ["if only its owner can write there", 0o700, 1],
  ["not if others can", 0o777, 0],
])("Node's cache of packages is used %s", (_when, mode, folders) => {
  build("one", "00000000000000a1");
  const ofPackages = path.join(root, "cache", "lockd", "code", "node");
  mkdirSync(ofPackages, { recursive: true });
  chmodSync(ofPackages, mode);
  expect(run(["get"])).toBe("one / get");
  expect(readdirSync(ofPackages)).toHaveLength(folders);
});
