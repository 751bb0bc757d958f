/** `bin/lockd.js` execs the right Node.js wherever and however it is started. */
import { once } from "node:events";
import { chmodSync, chownSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { needsProgram } from "../support/needs.ts";
import { until } from "../support/until.ts";
import { NodePlaces, whereIs } from "./node-places.ts";

let places: NodePlaces;
beforeEach(() => {
  places = new NodePlaces();
});
afterEach(() => places.remove());

const needed = "lockd needs Node.js >= 22.19, ";

test("the minimum Node.js version is the same everywhere it is stated", () => {
  const root = path.join(import.meta.dirname, "../..");
  const read = (file: string): string => readFileSync(path.join(root, file), "utf8");
  expect(JSON.parse(read("package.json")).engines).toEqual({ node: ">=22.19.0" });
  const script = read("bin/lockd.js");
  for (const text of [needed, '22) [ "$2" -ge 19 ]', "{ 22: 19, "]) expect(script).toContain(text);
  expect(read("bin/two-processes.cjs")).toContain(needed);
});

describe("which Node.js", () => {
  test("the one installed with lockd, or above it, comes first and needs no PATH", () => {
    const script = places.install("above/lib/lockd");
    const bundled = path.join(places.directory, "above/node_modules/node/bin");
    places.node("above/node_modules/node", "new");
    places.header(bundled, 24);
    const folders = [places.node("other", "new")];
    const { pid, startedPid, words } = places.tell([script, "tell", "a b", ""], { folders });
    expect([pid, words]).toEqual([startedPid, ["tell", "a b", ""]]);
    expect(places.tell([script], { env: { PATH: "" } }).words).toEqual([]);
    expect(places.asked()).toEqual([]);
  });

  test("else the first new enough one on the PATH, run only if it has no version header", () => {
    const script = places.install("lockd");
    const [old, silent, other] = [
      places.node("old", "old"),
      places.node("silent", "new"),
      places.node("other", "new"),
    ];
    const { pid, startedPid } = places.tell([script], {
      folders: ["/nowhere", old, silent, other],
    });
    expect(pid).toBe(startedPid);
    expect(places.asked()).toEqual(["old", "silent"]);
    places.header(silent, 24);
    places.tell([script], { folders: [silent, other] });
    expect(places.asked()).toEqual(["old", "silent"]);
  });

  test("an old one next to newer headers is detected", () => {
    const script = places.install("lockd");
    const folders = [places.node("old", "old"), places.node("new", "new")];
    places.header(folders[0] ?? "", 24);
    expect(places.tell([script, "tell"], { folders }).words).toEqual(["tell"]);
  });

  test("the one next to the called link is found when the PATH has none, as in cron", () => {
    const script = places.install("lib/node_modules/lockd");
    const link = path.join(places.node("home", "new"), "lockd");
    symlinkSync(script, link);
    expect(places.tell([link, "tell"]).words).toEqual(["tell"]);
  });

  test("so is the one that installed lockd, through a link from another folder", () => {
    const script = places.install("prefix/lib/node_modules/lockd");
    places.header(places.node("prefix", "new"), 24);
    const link = path.join(places.directory, "link");
    symlinkSync(script, link);
    expect(places.tell([link, "tell"], { env: { PATH: "" } }).words).toEqual(["tell"]);
  });

  test.each([
    ".nvm/versions/node/v24.1.0",
    ".local/share/fnm/node-versions/v24.1.0/installation",
    ".volta/tools/image/node/24.1.0",
    ".asdf/installs/nodejs/24.1.0",
    "brew/opt/node@24",
  ])("and the one in %s", (folder) => {
    places.node(".nvm/versions/node/v20.20.2", "old");
    places.header(places.node(folder, "new"), 24);
    expect(places.tell([places.install("lockd"), "tell"]).words).toEqual(["tell"]);
  });

  test("so is the npm package `node`, installed globally without its link", () => {
    const script = places.install("lockd");
    const old = places.node("prefix", "old");
    const words = [script, "exit", "0"];
    const { status, stdout, stderr } = places.run(words, { folders: [old] });
    expect([status, stdout]).toEqual([1, ""]);
    expect(stderr).toContain(`${needed}this is v20.20.2\nnext: install Node.js 24`);
    // npm puts the package there; `node` on the PATH is still the old one.
    places.node("prefix/lib/node_modules/node", "new");
    expect(places.run(words, { folders: [old] }).status).toBe(0);
  });

  test("without any, lockd fails with a message", () => {
    const script = places.install("lockd");
    const { status, stderr } = places.run([script]);
    expect([status, stderr]).toEqual([1, expect.stringContaining(`${needed}there is none`)]);
    const words = [script, "acquire", "a"];
    expect(places.run(words).stdout).toBe("(exit 1)\n");
    expect(places.run([...words, "--json"]).stdout).toBe("");
  });
});

describe.each(["dash", "bash", "busybox"])("as a script of %s", (shell) => {
  beforeEach((context) => needsProgram(shell, context));
  const words = shell === "busybox" ? [shell, "sh"] : [shell];
  const sh = (script: string): readonly string[] => ["/usr/bin/env", ...words, script];
  const env = { PATH: process.env.PATH ?? "" };

  test("links and odd names lead to the packages beside lockd", () => {
    const odd = 'it\'s $HOME "ü" *\n';
    const script = places.install(`${odd}/lockd`);
    places.node(`${odd}/node_modules/node`, "new");
    const links = path.join(places.directory, "links");
    mkdirSync(links);
    // As after `npm link`: a relative link to a link, through a folder that is a link too.
    symlinkSync(path.join(places.directory, odd, "lockd"), path.join(links, "package"));
    symlinkSync("package/bin/lockd.js", path.join(links, "first"));
    symlinkSync("first", path.join(links, "lockd"));
    for (const file of [script, path.join(links, "lockd")]) {
      const told = places.tell([...sh(file), "tell", "\\n *", "ü"], { env });
      expect([told.pid, told.words]).toEqual([told.startedPid, ["tell", "\\n *", "ü"]]);
    }
    expect(places.asked().length).toBe(2);
  });

  test("a Node.js that others can replace is run only if the PATH names it", () => {
    const script = places.install("open/lockd");
    const guessed = ["open/node_modules/node", "open/.nvm/versions/node/v24", "open/brew"];
    const [folder] = guessed.map((name) => places.node(name, "new"));
    const open = path.join(places.directory, "open");
    const start = { env: { HOME: open, HOMEBREW_PREFIX: `${open}/brew`, PATH: "" } };
    const words = [whereIs(shell), ...sh(script).slice(2), "exit", "0"];
    chmodSync(places.directory, 0o755);
    chmodSync(open, 0o777);
    const { status, stderr } = places.run(words, start);
    expect([status, stderr]).toEqual([1, expect.stringContaining("another user can change it")]);
    // As in /tmp, where everybody can add files but not replace those of others.
    chmodSync(open, 0o1777);
    if (process.getuid?.() === 0) {
      for (const name of guessed) chownSync(path.join(open, "..", name), 12_345, 12_345);
      expect(places.run(words, start).status).toBe(1);
      expect(places.asked()).toEqual([]);
      const named = { env: { ...start.env, PATH: folder ?? "" } };
      expect(places.run(words, named).status).toBe(0);
      // Nobody else can reach those in a closed folder, but ".." may lead out of it.
      chmodSync(open, 0o700);
    }
    expect(places.run(words, start).status).toBe(0);
    if (process.getuid?.() === 0) expect(places.asked().at(-1)).toContain("nvm");
  });

  test("a command that lockd runs gets variables of any name", () => {
    const script = places.install("lockd");
    const odd = { "spring.url": "a=b c\n", "x-y": "ü", "BASH_FUNC_f%%": "() {  :\n}" };
    const given = { PATH: `${places.thisNode("new")}:${env.PATH}`, OWN: "1" };
    const start = { env: { ...odd, ...given } };
    const { env: kept } = places.tell([...sh(script), "run", "k"], start);
    expect(kept).toMatchObject({ ...odd, OWN: "1" });
    expect(Object.keys(kept).filter((name) => /^lockd_(?!no_download)/i.test(name))).toEqual([
      "LOCKD_INHERITED",
    ]);
  });

  test.each(["/proc/", "/no-proc/"])("what Node.js resets is recorded, with %s", (proc) => {
    const script = places.install("lockd");
    writeFileSync(script, readFileSync(script, "utf8").replaceAll('"/proc/', `"${proc}`));
    const given = { PATH: `${places.thisNode("new")}:${env.PATH}` };
    const caller = ["/bin/sh", "-c", `trap '' HUP PIPE; ulimit -Sn 200; exec "$@" 7<&0`, "sh"];
    const told = places.tell([...caller, ...sh(script), "run", "k"], { env: given });
    // The test runner may have passed on more descriptors.
    expect(told.env.LOCKD_INHERITED).toMatch(/^0*1001 200( \d+)* 7\b/);
  });
});

test.each([
  [24, "serve", ["--max-semi-space-size=16"]],
  [24, "get", ["--max-semi-space-size=16", "--min-semi-space-size=4"]],
  [22, "get", []],
])("Node.js %i runs %s with the flags %j", (major, command, flags) => {
  const folder = places.node("new", "new");
  places.header(folder, major);
  const told = places.tell([places.install("lockd"), command, "a b"], { folders: [folder] });
  expect([told.execArgv, told.words]).toEqual([flags, [command, "a b"]]);
});

test("Node.js takes none of the words for its own", () => {
  const folders = [places.thisNode("new")];
  const words = ["enqueue", "-d", "--env-file=missing"];
  expect(places.tell([places.install("lockd"), ...words], { folders }).words).toEqual(words);
});

test("NODE_OPTIONS applies to lockd, not to the version check", () => {
  const script = places.install("lockd");
  const folders = [places.node("new", "new")];
  writeFileSync(path.join(places.directory, "loud.cjs"), 'console.error("loaded");');
  const env = { NODE_OPTIONS: `-r ${places.directory}/loud.cjs` };
  const { status, stderr } = places.run([script, "exit", "5"], { folders, env });
  expect([status, stderr]).toEqual([5, "loaded\n"]);
});

test("SIGUSR1 opens no debugger", async () => {
  const script = places.install("lockd");
  const { child, output } = places.start([script, "wait"], {
    folders: [places.node("new", "new")],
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
  const script = places.install("lockd");
  writeFileSync(
    path.join(script, "../../dist/launch.cjs"),
    "exports.launch = () => new Promise(() => {});",
  );
  const { status, stderr } = places.run([script], { folders: [places.node("new", "new")] });
  expect([status, stderr]).toEqual([1, expect.stringContaining("was not finished")]);
});
