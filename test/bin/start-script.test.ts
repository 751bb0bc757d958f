/** `bin/lockd.js` execs the right Node.js wherever and however it is started. */
import { once } from "node:events";
import { chmodSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import own from "../../package.json" with { type: "json" };
import { needsProgram } from "../support/needs.ts";
import { until } from "../support/until.ts";
import { NodeSandbox } from "./node-sandbox.ts";

let sandbox: NodeSandbox;
beforeEach(() => {
  sandbox = new NodeSandbox();
});
afterEach(() => sandbox.remove());

const at = (name: string): string => path.join(sandbox.directory, name);

/** Installs lockd into a prefix with a Node.js, as npm does; returns the link. */
function linked(prefix: string, age: "old" | "new"): string {
  sandbox.install(`${prefix}/lib/node_modules/lockd`);
  const link = path.join(sandbox.node(prefix, age), "lockd");
  symlinkSync("../lib/node_modules/lockd/bin/lockd.js", link);
  return link;
}

describe("which Node.js", () => {
  const startedNode = (command: string, ...folders: string[]): string | undefined =>
    sandbox.report([command], { folders }).env.STARTED_NODE;

  test("the first on the PATH replaces the script, without a question for its version", () => {
    const folders = ["/nowhere", sandbox.node("first", "new"), sandbox.node("second", "new")];
    const report = sandbox.report([sandbox.install("lockd"), "tell", "a b", ""], { folders });
    expect([report.pid, report.words]).toEqual([report.startedPid, ["tell", "a b", ""]]);
    expect([report.env.STARTED_NODE, sandbox.versionChecks()]).toEqual(["first", []]);
  });

  test("the one beside npm's link is used if the PATH has none or an old one, as under cron", () => {
    const link = linked("prefix", "new");
    expect(sandbox.report([link], { env: { PATH: "" } }).env.STARTED_NODE).toBe("prefix");
    expect(startedNode(link, path.dirname(link))).toBe("prefix");
    expect(sandbox.versionChecks()).toEqual([]);
    expect(startedNode(link, sandbox.node("system", "old"))).toBe("prefix");
  });

  test("also through a further link, whichever Node.js lies beside that", () => {
    const link = path.join(sandbox.node("system", "old"), "lockd");
    symlinkSync(linked("prefix", "new"), link);
    expect(startedNode(link)).toBe("prefix");
  });

  test("an old one beside the link does not hide a new one on the PATH", () => {
    expect(startedNode(linked("prefix", "old"), sandbox.node("own", "new"))).toBe("own");
  });

  test.each([
    ["v8.17.0", "own"],
    ["v18.20.8", "own"],
    ["v24.11.0", "own"],
    ["v25.9.0", "own"],
    ["v26.0.0", "prefix"],
    ["v100.0.0", "prefix"],
  ])("with %s beside the link and a new one on the PATH, %s is used", (version, used) => {
    const link = linked("prefix", "new");
    const node = path.join(path.dirname(link), "node");
    const printVersion = `\n[ "$1" = --version ] && echo ${version} && exit\n`;
    writeFileSync(
      node,
      readFileSync(node, "utf8").replace("\n", () => printVersion),
    );
    expect(startedNode(link, sandbox.node("own", "new"))).toBe(used);
  });

  test("one beside the link is ignored in a folder such as /tmp", () => {
    const link = linked("prefix", "new");
    chmodSync(path.dirname(link), 0o1777);
    expect(startedNode(link, sandbox.node("own", "new"))).toBe("own");
    expect(sandbox.versionChecks()).toEqual([]);
  });
});

describe("lockd fails with one line, also under eval", () => {
  function expectRefusal(command: readonly string[], folders: string[], line: string): void {
    const run = (...words: string[]) => sandbox.run([...command, ...words], { folders });
    const stderr = expect.stringMatching(`^${line}.*\n$`);
    expect(run("status", "k")).toMatchObject({ status: 1, stdout: "", stderr });
    expect(run("acquire", "k", "--json")).toMatchObject({ status: 1, stdout: "", stderr });
    expect(run("check", "server")).toMatchObject({ status: 3, stdout: "", stderr });
    const script = 'eval "$("$@" acquire k)" && echo went on';
    const evaluated = sandbox.run(["sh", "-c", script, "sh", ...command], { folders });
    expect(evaluated).toMatchObject({ status: 1, stdout: "", stderr });
  }

  test("without a Node.js", () => {
    expectRefusal([sandbox.install("lockd")], [], "lockd needs Node.js 26, there is none");
  });

  test.each([[[]], [["node"]]])("on an old Node.js, started by %j", (before) => {
    const command = [...before, sandbox.install("lockd")];
    const line = `lockd needs Node.js ${Number.parseInt(own.engines.node.slice(2), 10)}, this is v20`;
    expectRefusal(command, [sandbox.node("old", "old")], line);
  });

  test("on a Node.js that was built without Temporal", () => {
    writeFileSync(at("lacking.cjs"), "delete globalThis.Temporal;");
    const command = [process.execPath, "-r", at("lacking.cjs"), sandbox.install("lockd")];
    expectRefusal(command, [], "lockd needs Node.js 26, this is .* built without Temporal");
  });

  test("if npm has not built it", () => {
    const script = sandbox.install("lockd");
    rmSync(at("lockd/dist"), { recursive: true });
    const line = "lockd: .* is not built; install it without --ignore-scripts";
    expectRefusal([script], [sandbox.node("new", "new")], line);
  });
});

describe.each(["dash", "bash", "busybox"])("as a script of %s", (shell) => {
  beforeEach((context) => needsProgram(shell, context));
  const words = shell === "busybox" ? [shell, "sh"] : [shell];
  const sh = (script: string): readonly string[] => ["/usr/bin/env", ...words, script];
  const env = { PATH: process.env.PATH ?? "" };

  test("links and odd names lead to the Node.js beside npm's link", () => {
    const odd = 'it\'s $HOME "ü" *\n';
    const link = linked(odd, "new");
    mkdirSync(at("links"));
    // A relative link to a link, through a folder that is a link too.
    symlinkSync(at(odd), at("links/prefix"));
    symlinkSync("prefix/bin/lockd", at("links/first"));
    symlinkSync("first", at("links/lockd"));
    for (const file of [link, at("links/lockd")]) {
      const report = sandbox.report([...sh(file), "tell", "\\n *", "ü"], { env });
      expect([report.pid, report.words]).toEqual([report.startedPid, ["tell", "\\n *", "ü"]]);
      expect(report.env.STARTED_NODE).toBe("itsHOME");
    }
  });

  test("a command that lockd runs gets variables of any name", () => {
    const script = sandbox.install("lockd");
    const odd = { "spring.url": "a=b c\n", "x-y": "ü", "BASH_FUNC_f%%": "() {  :\n}" };
    const provided = { PATH: `${sandbox.thisNode("new")}:${env.PATH}`, OWN: "1" };
    const start = { env: { ...odd, ...provided } };
    const { env: inherited } = sandbox.report([...sh(script), "run", "k"], start);
    expect(inherited).toMatchObject({ ...odd, OWN: "1" });
    expect(Object.keys(inherited).filter((name) => /^lockd_/i.test(name))).toEqual([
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
  ["serve", ["--max-semi-space-size=16"]],
  ["get", ["--max-semi-space-size=16", "--min-semi-space-size=4"]],
])("%s runs with the flags %j", (command, flags) => {
  const folders = [sandbox.node("new", "new")];
  const report = sandbox.report([sandbox.install("lockd"), command, "a b"], { folders });
  expect([report.execArgv, report.words]).toEqual([flags, [command, "a b"]]);
});

test("Node.js takes none of the words for its own", () => {
  const folders = [sandbox.thisNode("new")];
  const words = ["enqueue", "-d", "--env-file=missing"];
  expect(sandbox.report([sandbox.install("lockd"), ...words], { folders }).words).toEqual(words);
});

test("NODE_OPTIONS applies to lockd, not to the version check", () => {
  const script = linked("prefix", "new");
  const folders = [sandbox.node("other", "new")];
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
