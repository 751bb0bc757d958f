/** Without a suitable Node.js, the start script fetches one. A script stands in for npm here. */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import {
  appendFileSync,
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import path from "node:path";
import { transformSync } from "esbuild";
import { afterEach, beforeEach, expect, test } from "vitest";
import pins from "../../bin/node-pins.json" with { type: "json" };
import manifest from "../../package.json" with { type: "json" };
import { until } from "../support/until.ts";
import { NodeSandbox, type StartOptions, whereIs } from "./node-sandbox.ts";

const system = `${process.platform}-${process.arch}`;

let sandbox: NodeSandbox;
let script: string;
let old: string;
const at = (name: string): string => path.join(sandbox.directory, name);
const textOf = (name: string): string =>
  existsSync(at(name)) ? readFileSync(at(name), "utf8") : "";
const cached = `.cache/lockd/node/24.0.0-${system}`;

beforeEach(() => {
  sandbox = new NodeSandbox();
  script = sandbox.install("project/node_modules/lockd");
  old = sandbox.node("old", "old");
  sandbox.node("package", "new");
  execFileSync("tar", ["-czf", "node.tgz", "package"], { cwd: sandbox.directory });
  const hash = createHash("sha512").update(readFileSync(at("node.tgz")));
  const pin = {
    package: "node-x",
    version: "24.0.0",
    integrity: `sha512-${hash.digest("base64")}`,
  };
  writeFileSync(path.join(script, "../node-pins.json"), JSON.stringify({ [system]: pin }));
  const cat = whereIs("cat");
  const npm = `echo "$*" >>${at("npm-calls")}; echo noise; echo noise >&2; ${cat} >/dev/null
    [ -e .npmrc ] && ${cat} .npmrc >${at("npm-settings")}
    while [ -e ${at("slow")} ]; do sleep 0.05; done
    ${cat} ${at("node.tgz")} >node-x-24.0.0.tgz`;
  sandbox.program(old, "npm", npm);
});
afterEach(() => sandbox.remove());

function allowed(env: Record<string, string> = {}): StartOptions {
  return { folders: [old], env: { LOCKD_NO_DOWNLOAD: "", ...env } };
}

function downloads(): number {
  return textOf("npm-calls").split("\n").length - 1;
}

/** The command fails in a way that `eval` sees, and names the cause and a next step. */
function expectRefusal(cause: string, start = allowed()): void {
  const { status, stdout, stderr } = sandbox.run([script, "acquire", "k"], start);
  expect([status, stdout, stderr]).toEqual([1, "(exit 1)\n", expect.stringContaining(cause)]);
  expect(stderr).toMatch(/^next: install Node\.js 26/m);
}

test("every system has a pin in the line of Node.js that lockd is developed on", () => {
  expect(Object.keys(pins)).toEqual(["linux-x64", "linux-arm64", "darwin-x64", "darwin-arm64"]);
  const [major] = manifest.devDependencies.node.split(".");
  for (const [name, pin] of Object.entries(pins)) {
    expect(pin).toEqual({
      package: expect.stringMatching(`^node-(bin-)?${name}$`),
      version: expect.stringMatching(`^${major}\\.\\d+\\.\\d+$`),
      integrity: expect.stringMatching(/^sha512-[\w+/]{86}==$/),
    });
  }
  expect(new Set(Object.values(pins).map(({ integrity }) => integrity)).size).toBe(4);
});

test.each(["lockd.js", "two-processes.cjs", "setup.cjs", "fetch-node.cjs"])(
  "%s has no syntax that Node.js 12 lacks",
  (name) => {
    const source = readFileSync(path.join(script, "..", name), "utf8");
    const [lowered, kept] = ["node12", "esnext"].map((target) => transformSync(source, { target }));
    expect(lowered?.code).toBe(kept?.code);
  },
);

test("the first command fetches it and says so in one line; later ones need no PATH", () => {
  const { stdout, stderr, pid } = sandbox.run([script, "tell", "a b"], allowed());
  expect(JSON.parse(stdout)).toMatchObject({ pid, words: ["tell", "a b"] });
  expect(stderr).toBe(`lockd: fetching Node.js 24.0.0 with npm, once, into ${at(cached)}\n`);
  expect(textOf("npm-calls")).toMatch(/^pack node-x@24\.0\.0 --pack-destination=.*--ignore-scr/);
  for (const start of [allowed(), { folders: [old] }, { env: { PATH: "" } }]) {
    expect(sandbox.run([script, "exit", "7"], start)).toMatchObject({ status: 7, stderr: "" });
  }
  expect([downloads(), readdirSync(at(".cache/lockd/setup"))]).toEqual([1, []]);
});

test("standard input and other descriptors are left to the command", () => {
  const start = { ...allowed(), input: "payload" };
  expect(sandbox.run([script, "cat", "0"], start).stdout).toBe("payload");
  rmSync(at(cached), { recursive: true });
  writeFileSync(at("seven"), "seven");
  const caller = ["/bin/sh", "-c", 'exec "$@" 7<seven', "sh"];
  expect(sandbox.run([...caller, script, "cat", "7"], start).stdout).toBe("seven");
});

test("`node lockd.js` fetches too, with the npm beside a Node.js that is not on the PATH", () => {
  const start = { ...allowed(), folders: [] };
  expect(sandbox.run([`${old}/node`, script, "exit", "7"], start).status).toBe(7);
});

test("npm gets the settings of the project around lockd, not of the current folder", () => {
  writeFileSync(at(".npmrc"), "current");
  writeFileSync(at("project/.npmrc"), "project");
  expect(sandbox.run([script, "exit", "0"], allowed()).status).toBe(0);
  expect([textOf("npm-settings"), textOf("project/.npmrc")]).toEqual(["project", "project"]);
  expect(readdirSync(at("project")).sort()).toEqual([".npmrc", "node_modules"]);
});

test("NODE_OPTIONS applies to lockd, not to the download", () => {
  writeFileSync(at("loud.cjs"), 'console.log("loaded");');
  const start = allowed({ NODE_OPTIONS: "-r ./loud.cjs" });
  const stderr = expect.not.stringContaining("loaded");
  const outcome = { status: 7, stdout: "loaded\n", stderr };
  expect(sandbox.run([script, "exit", "7"], start)).toMatchObject(outcome);
});

test("several first commands download it once", async () => {
  writeFileSync(at("slow"), "");
  const start = () => sandbox.start([script, "exit", "7"], allowed());
  const first = start();
  await until(() => downloads() === 1);
  const ends = [first, start(), start()].map(({ child }) => once(child, "close"));
  await until(
    () => readdirSync(at(".cache/lockd/setup")).filter((n) => /^\d/.test(n)).length === 3,
  );
  rmSync(at("slow"));
  expect([await Promise.all(ends), downloads()]).toEqual([Array(3).fill([7, null]), 1]);
});

test.each([
  ["Ctrl-C", "SIGINT", false],
  ["a signal to `node lockd.js` alone", "SIGTERM", true],
] as const)("%s ends the download and the command, and leaves nothing", async (_, name, isNode) => {
  writeFileSync(at("slow"), "");
  const command = [...(isNode ? [`${old}/node`] : []), script, "exit", "0"];
  const { child, pid } = sandbox.start(command, allowed());
  await until(() => downloads() === 1);
  process.kill(isNode ? pid : -pid, name);
  expect(await once(child, "close")).toEqual([null, name]);
  expect(readdirSync(at(".cache/lockd"), { recursive: true })).toEqual(["setup"]);
});

test("after kill -9 the next command clears up and starts again", async () => {
  writeFileSync(at("slow"), "");
  const { child, pid } = sandbox.start([script, "exit", "0"], allowed());
  await until(() => downloads() === 1);
  process.kill(-pid, "SIGKILL");
  await once(child, "close");
  rmSync(at("slow"));
  const [left = ""] = readdirSync(at(".cache/lockd/setup"));
  utimesSync(at(`.cache/lockd/setup/${left}`), 0, 0);
  expect(sandbox.run([script, "exit", "7"], allowed()).status).toBe(7);
  expect(readdirSync(at(".cache/lockd/setup"))).toEqual([]);
});

test("an archive with another hash is neither kept nor run", () => {
  appendFileSync(at("node.tgz"), "\0");
  expectRefusal("node-x@24.0.0 from your registry has the wrong hash");
  expect(readdirSync(at(".cache/lockd"), { recursive: true })).toEqual(["setup"]);
  expect(sandbox.versionChecks()).not.toContain("package");
});

test("a failure of npm is shown, and so is its absence", () => {
  sandbox.program(old, "npm", "echo 'npm error code ENOTFOUND' >&2; exit 1");
  expectRefusal("npm failed (exit code 1)\n  npm error code ENOTFOUND");
  rmSync(`${old}/npm`);
  expectRefusal("there is no npm on the PATH");
});

test("nothing is downloaded if that is forbidden, or for completion", () => {
  expectRefusal("LOCKD_NO_DOWNLOAD forbids", allowed({ LOCKD_NO_DOWNLOAD: "1" }));
  expect(sandbox.run([script, "complete", "bash", "lockd a"], allowed()).stdout).toBe("");
  expect([downloads(), existsSync(at(".cache"))]).toEqual([0, false]);
});

test.each([
  ["linux-s390x", "s390x", "2.36"],
  ["linux-x64 with musl", "x64", undefined],
  ["linux-x64 with glibc 2.26", "x64", "2.26"],
])("%s is refused by name", (name, arch, glibcVersionRuntime) => {
  const lines = `Object.defineProperty(process, "platform", { value: "linux" });
    Object.defineProperty(process, "arch", { value: "${arch}" });
    process.report.getReport = () => (${JSON.stringify({ header: { glibcVersionRuntime } })});`;
  appendFileSync(at("old.cjs"), lines);
  expectRefusal(`lockd knows no build for ${name}`);
});

test.each(["LOCKD_CACHE_DIR", "XDG_CACHE_HOME"])("%s serves a user without a home", (variable) => {
  const env = { HOME: at("missing") };
  expectRefusal("there is no home directory; set LOCKD_CACHE_DIR", allowed(env));
  const start = allowed({ ...env, [variable]: at("a b/c") });
  expect(sandbox.run([script, "exit", "7"], start).status).toBe(7);
  // npm's own cache would be in the home.
  expect(textOf("npm-calls")).toContain(`--cache=${at("a b/c")}`);
  expect(existsSync(env.HOME)).toBe(false);
});

test("a cache that cannot be written is named", () => {
  writeFileSync(at(".cache"), "");
  expectRefusal(`${at(".cache/lockd")} cannot be written (ENOTDIR); set LOCKD_CACHE_DIR`);
});

test("a cache that others can write to is neither filled nor used", () => {
  chmodSync(sandbox.directory, 0o755);
  mkdirSync(at(".cache/lockd/setup"), { recursive: true });
  for (const name of [".cache", ".cache/lockd/setup"]) {
    chmodSync(at(name), 0o777);
    expectRefusal(`another user can change ${at(name)}`);
    chmodSync(at(name), 0o755);
  }
  expect(downloads()).toBe(0);
  expect(sandbox.run([script, "exit", "0"], allowed()).status).toBe(0);
  chmodSync(at(".cache/lockd/node"), 0o777);
  const versionChecks = sandbox.versionChecks().filter((name) => name === "package");
  expectRefusal(`${at(cached)}/node is not used: another user can change it`);
  expect(sandbox.versionChecks().filter((name) => name === "package")).toEqual(versionChecks);
});

test("one that does not run is reported, and not downloaded again and again", () => {
  sandbox.run([script], allowed());
  sandbox.program(at(cached), "node", "exit 126");
  expectRefusal("does not run here; delete it if it is damaged\non Linux it needs libatomic");
  expect(downloads()).toBe(1);
});

test.runIf(process.getuid?.() === 0)("root keeps out of another user's home", () => {
  mkdirSync(at("user"));
  chownSync(at("user"), 12_345, 12_345);
  // Stands in for root's real home, which a test must not touch.
  const text = readFileSync(script, "utf8").replace("=~$lockd_name", `=${sandbox.directory}`);
  writeFileSync(script, text);
  expect(sandbox.run([script, "exit", "7"], allowed({ HOME: at("user") })).status).toBe(7);
  expect([readdirSync(at("user")), readdirSync(at(cached))]).toEqual([[], ["node"]]);
  expect(textOf("npm-calls")).toContain("--cache=");
});
