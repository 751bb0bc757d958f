/** `bin/lockd.js` execs the right Node.js wherever and however it is started. */
import { once } from "node:events";
import { chmodSync, chownSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { needsProgram } from "../support/needs.ts";
import { until } from "../support/until.ts";
import { NodeSandbox, whereIs } from "./node-sandbox.ts";

let sandbox: NodeSandbox;
beforeEach(() => {
  sandbox = new NodeSandbox();
});
afterEach(() => sandbox.remove());

const needed = "lockd needs Node.js 26, ";

test("the required and the oldest accepted Node.js are the same wherever they are stated", () => {
  const root = path.join(import.meta.dirname, "../..");
  const read = (file: string): string => readFileSync(path.join(root, file), "utf8");
  expect(JSON.parse(read("package.json")).engines).toEqual({ node: ">=26.0.0" });
  const script = read("bin/lockd.js");
  for (const text of [needed, '22) [ "$2" -ge 19 ]', "{ 22: 19, "]) expect(script).toContain(text);
  expect(read("bin/two-processes.cjs")).toContain(needed);
});

describe("which Node.js", () => {
  test("the one installed with lockd, or above it, comes first and needs no PATH", () => {
    const script = sandbox.install("above/lib/lockd");
    const bundled = path.join(sandbox.directory, "above/node_modules/node/bin");
    sandbox.node("above/node_modules/node", "new");
    sandbox.header(bundled, 24);
    const folders = [sandbox.node("other", "new")];
    const { pid, startedPid, words } = sandbox.report([script, "tell", "a b", ""], { folders });
    expect([pid, words]).toEqual([startedPid, ["tell", "a b", ""]]);
    expect(sandbox.report([script], { env: { PATH: "" } }).words).toEqual([]);
    expect(sandbox.versionChecks()).toEqual([]);
  });

  test("else the first new enough one on the PATH, run only if it has no version header", () => {
    const script = sandbox.install("lockd");
    const old = sandbox.node("old", "old");
    const silent = sandbox.node("silent", "new");
    const other = sandbox.node("other", "new");
    const { pid, startedPid } = sandbox.report([script], {
      folders: ["/nowhere", old, silent, other],
    });
    expect(pid).toBe(startedPid);
    expect(sandbox.versionChecks()).toEqual(["old", "silent"]);
    sandbox.header(silent, 24);
    sandbox.report([script], { folders: [silent, other] });
    expect(sandbox.versionChecks()).toEqual(["old", "silent"]);
  });

  test("an old one next to newer headers is detected", () => {
    const script = sandbox.install("lockd");
    const folders = [sandbox.node("old", "old"), sandbox.node("new", "new")];
    sandbox.header(folders[0] ?? "", 24);
    expect(sandbox.report([script, "tell"], { folders }).words).toEqual(["tell"]);
  });

  test("the one next to the called link is found when the PATH has none, as in cron", () => {
    const script = sandbox.install("lib/node_modules/lockd");
    const link = path.join(sandbox.node("home", "new"), "lockd");
    symlinkSync(script, link);
    expect(sandbox.report([link, "tell"]).words).toEqual(["tell"]);
  });

  test("so is the one that installed lockd, through a link from another folder", () => {
    const script = sandbox.install("prefix/lib/node_modules/lockd");
    sandbox.header(sandbox.node("prefix", "new"), 24);
    const link = path.join(sandbox.directory, "link");
    symlinkSync(script, link);
    expect(sandbox.report([link, "tell"], { env: { PATH: "" } }).words).toEqual(["tell"]);
  });

  test.each([
    ".nvm/versions/node/v24.1.0",
    ".local/share/fnm/node-versions/v24.1.0/installation",
    ".volta/tools/image/node/24.1.0",
    ".asdf/installs/nodejs/24.1.0",
    "brew/opt/node@24",
  ])("and the one in %s", (folder) => {
    sandbox.node(".nvm/versions/node/v20.20.2", "old");
    sandbox.header(sandbox.node(folder, "new"), 24);
    expect(sandbox.report([sandbox.install("lockd"), "tell"]).words).toEqual(["tell"]);
  });

  test("so is the npm package `node`, installed globally without its link", () => {
    const script = sandbox.install("lockd");
    const old = sandbox.node("prefix", "old");
    const words = [script, "exit", "0"];
    const { status, stdout, stderr } = sandbox.run(words, { folders: [old] });
    expect([status, stdout]).toEqual([1, ""]);
    expect(stderr).toContain(`${needed}this is v20.20.2\nnext: install Node.js 26`);
    // npm puts the package there; `node` on the PATH is still the old one.
    sandbox.node("prefix/lib/node_modules/node", "new");
    expect(sandbox.run(words, { folders: [old] }).status).toBe(0);
  });

  test("without any, lockd fails with a message", () => {
    const script = sandbox.install("lockd");
    const { status, stderr } = sandbox.run([script]);
    expect([status, stderr]).toEqual([1, expect.stringContaining(`${needed}there is none`)]);
    const words = [script, "acquire", "a"];
    expect(sandbox.run(words).stdout).toBe("(exit 1)\n");
    expect(sandbox.run([...words, "--json"]).stdout).toBe("");
  });
});

describe.each(["dash", "bash", "busybox"])("as a script of %s", (shell) => {
  beforeEach((context) => needsProgram(shell, context));
  const words = shell === "busybox" ? [shell, "sh"] : [shell];
  const sh = (script: string): readonly string[] => ["/usr/bin/env", ...words, script];
  const env = { PATH: process.env.PATH ?? "" };

  test("links and odd names lead to the packages beside lockd", () => {
    const odd = 'it\'s $HOME "ü" *\n';
    const script = sandbox.install(`${odd}/lockd`);
    sandbox.node(`${odd}/node_modules/node`, "new");
    const links = path.join(sandbox.directory, "links");
    mkdirSync(links);
    // As after `npm link`: a relative link to a link, through a folder that is a link too.
    symlinkSync(path.join(sandbox.directory, odd, "lockd"), path.join(links, "package"));
    symlinkSync("package/bin/lockd.js", path.join(links, "first"));
    symlinkSync("first", path.join(links, "lockd"));
    for (const file of [script, path.join(links, "lockd")]) {
      const report = sandbox.report([...sh(file), "tell", "\\n *", "ü"], { env });
      expect([report.pid, report.words]).toEqual([report.startedPid, ["tell", "\\n *", "ü"]]);
    }
    expect(sandbox.versionChecks().length).toBe(2);
  });

  test("a Node.js that others can replace is run only if the PATH names it", () => {
    const script = sandbox.install("open/lockd");
    const guessed = ["open/node_modules/node", "open/.nvm/versions/node/v24", "open/brew"];
    const [folder] = guessed.map((name) => sandbox.node(name, "new"));
    const open = path.join(sandbox.directory, "open");
    const start = { env: { HOME: open, HOMEBREW_PREFIX: `${open}/brew`, PATH: "" } };
    const words = [whereIs(shell), ...sh(script).slice(2), "exit", "0"];
    chmodSync(sandbox.directory, 0o755);
    chmodSync(open, 0o777);
    const { status, stderr } = sandbox.run(words, start);
    expect([status, stderr]).toEqual([1, expect.stringContaining("another user can change it")]);
    // As in /tmp, where everybody can add files but not replace those of others.
    chmodSync(open, 0o1777);
    if (process.getuid?.() === 0) {
      for (const name of guessed) chownSync(path.join(open, "..", name), 12_345, 12_345);
      expect(sandbox.run(words, start).status).toBe(1);
      expect(sandbox.versionChecks()).toEqual([]);
      const named = { env: { ...start.env, PATH: folder ?? "" } };
      expect(sandbox.run(words, named).status).toBe(0);
      // Nobody else can reach those in a closed folder, but ".." may lead out of it.
      chmodSync(open, 0o700);
    }
    expect(sandbox.run(words, start).status).toBe(0);
    if (process.getuid?.() === 0) expect(sandbox.versionChecks().at(-1)).toContain("nvm");
  });

  test("a command that lockd runs gets variables of any name", () => {
    const script = sandbox.install("lockd");
    const odd = { "spring.url": "a=b c\n", "x-y": "ü", "BASH_FUNC_f%%": "() {  :\n}" };
    const provided = { PATH: `${sandbox.thisNode("new")}:${env.PATH}`, OWN: "1" };
    const start = { env: { ...odd, ...provided } };
    const { env: inherited } = sandbox.report([...sh(script), "run", "k"], start);
    expect(inherited).toMatchObject({ ...odd, OWN: "1" });
    expect(Object.keys(inherited).filter((name) => /^lockd_(?!no_download)/i.test(name))).toEqual([
      "LOCKD_INHERITED",
    ]);
  });

  test.each(["/proc/", "/no-proc/"])("what Node.js resets is recorded, with %s", (proc) => {
    const script = sandbox.install("lockd");
    writeFileSync(script, readFileSync(script, "utf8").replaceAll('"/proc/', `"${proc}`));
    const provided = { PATH: `${sandbox.thisNode("new")}:${env.PATH}` };
    const caller = ["/bin/sh", "-c", `trap '' HUP PIPE; ulimit -Sn 200; exec "$@" 7<&0`, "sh"];
    const report = sandbox.report([...caller, ...sh(script), "run", "k"], { env: provided });
    // The test runner may have passed on more descriptors.
    expect(report.env.LOCKD_INHERITED).toMatch(/^0*1001 200( \d+)* 7\b/);
  });
});

test.each([
  [24, "serve", ["--max-semi-space-size=16"]],
  [24, "get", ["--max-semi-space-size=16", "--min-semi-space-size=4"]],
  [22, "get", []],
])("Node.js %i runs %s with the flags %j", (major, command, flags) => {
  const folder = sandbox.node("new", "new");
  sandbox.header(folder, major);
  const report = sandbox.report([sandbox.install("lockd"), command, "a b"], { folders: [folder] });
  expect([report.execArgv, report.words]).toEqual([flags, [command, "a b"]]);
});

test("Node.js takes none of the words for its own", () => {
  const folders = [sandbox.thisNode("new")];
  const words = ["enqueue", "-d", "--env-file=missing"];
  expect(sandbox.report([sandbox.install("lockd"), ...words], { folders }).words).toEqual(words);
});

test("NODE_OPTIONS applies to lockd, not to the version check", () => {
  const script = sandbox.install("lockd");
  const folders = [sandbox.node("new", "new")];
  writeFileSync(path.join(sandbox.directory, "loud.cjs"), 'console.error("loaded");');
  const env = { NODE_OPTIONS: `-r ${sandbox.directory}/loud.cjs` };
  const { status, stderr } = sandbox.run([script, "exit", "5"], { folders, env });
  expect([status, stderr]).toEqual([5, "loaded\n"]);
});

test("SIGUSR1 opens no debugger", async () => {
  const script = sandbox.install("lockd");
  const { child, output } = sandbox.start([script, "wait"], {
    folders: [sandbox.node("new", "new")],
  });
  await until(() => output().includes("ready"));
  child.kill("SIGUSR1");
  // Give it time to open one and print its banner.
  await sleep(1_000);
  child.kill("SIGTERM");
  expect(await once(child, "close")).toEqual([null, "SIGTERM"]);
  expect(output()).toBe(`ready ${child.pid}\n`);
});

test("a command fails if the event loop runs empty before it finishes", () => {
  const script = sandbox.install("lockd");
  writeFileSync(
    path.join(script, "../../dist/launch.cjs"),
    "exports.launch = () => new Promise(() => {});",
  );
  const { status, stderr } = sandbox.run([script], { folders: [sandbox.node("new", "new")] });
  expect([status, stderr]).toEqual([1, expect.stringContaining("was not finished")]);
});
