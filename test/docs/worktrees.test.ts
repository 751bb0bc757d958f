/** The recipes for worktrees and for `lockd mcp` run as printed, in two real worktrees. */
import { existsSync, mkdirSync, readFileSync, realpathSync, writeFileSync } from "node:fs";
import path from "node:path";
import { Client } from "@modelcontextprotocol/client";
import { StdioClientTransport } from "@modelcontextprotocol/client/stdio";
import { expect, onTestFinished, test } from "vitest";
import { patience, taskIdOf } from "../e2e/mcp-agent.ts";
import { Sandbox } from "../e2e/sandbox.ts";
import { needsProgram } from "../support/needs.ts";
import { until } from "../support/until.ts";
import { shellBlocks } from "./documented-commands.ts";
import { pages } from "./pages.ts";

const page = pages().get("docs/guides/worktrees.md") ?? "";
const reference = pages().get("docs/reference/mcp.md") ?? "";
const [byHand = "", e2e = "", whoWaits = ""] = shellBlocks(page);
const [fromShell = ""] = shellBlocks(reference);
const [scripts = "", mcpConfig = ""] = [...page.matchAll(/```json\n(.*?)```/gs)].map(
  ([, text]) => text,
);

/** Stands for tests and builds: it says that it has begun, and works until the file `go` exists. */
const work = `const { appendFileSync, existsSync } = require("node:fs");
const { PORT, PGDATABASE } = process.env;
const about = process.argv[1].endsWith("e2e.js") ? [PORT, PGDATABASE, process.argv[2]] : ["begun"];
appendFileSync("../log", about.join(" ") + "\\n");
setInterval(() => (existsSync("../go") || !existsSync("../log")) && process.exit(), 20);
`;

async function twoWorktrees(packageJson = scripts) {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  const place = (name: string): string => path.join(realpathSync(sandbox.directory), name);
  const files = {
    "package.json": packageJson,
    "e2e.sh": e2e,
    "e2e.js": work,
    "db.test.js": work,
    Makefile: "all:\n\tnode db.test.js\n",
  };
  mkdirSync(place("main"));
  for (const [name, text] of Object.entries(files)) {
    writeFileSync(place(`main/${name}`), text, { mode: 0o755 });
  }
  const env = {
    ...sandbox.pathEnv(),
    GIT_CONFIG_GLOBAL: "/dev/null",
    npm_config_update_notifier: "false",
  };
  const start = (worktree: string, script: string) =>
    sandbox.startProgram([
      "env",
      ...Object.entries(env).map((pair) => pair.join("=")),
      "sh",
      "-ec",
      `cd ${worktree}\n${script}`,
    ]);
  const output = async (worktree: string, script: string): Promise<string> => {
    const { code, stdout, stderr } = await start(worktree, script).ended;
    expect(code, stderr).toBe(0);
    return stdout;
  };
  await output(
    "main",
    `git init -q; git add .
    git -c user.name=t -c user.email=t@example.org commit -qm first
    git worktree add -q ../feature`,
  );
  const begun = (): string[] =>
    existsSync(place("log")) ? readFileSync(place("log"), "utf8").trimEnd().split("\n") : [];
  /** Starts the script once more than there are slots, in both worktrees by turns. */
  const crowd = async (script: string, slots: number) => {
    const next = (at: number) => start(at % 2 === 0 ? "main" : "feature", script);
    const holders = Array.from({ length: slots }, (_, at) => next(at));
    await until(() => expect(begun()).toHaveLength(slots));
    const waiter = next(slots);
    await waiter.waitForStderr("held by");
    expect(begun()).toHaveLength(slots);
    return async (): Promise<void> => {
      writeFileSync(place("go"), "");
      for (const { ended } of [...holders, waiter]) expect(await ended).toMatchObject({ code: 0 });
      expect(begun()).toHaveLength(slots + 1);
    };
  };
  return { sandbox, env, place, start, output, begun, crowd };
}

test.for([0, 1])("line %i of the first recipe makes callers take turns", async (at, context) => {
  needsProgram("make", context);
  const { crowd } = await twoWorktrees('{"scripts": {"test": "node --test"}}');
  const finish = await crowd(byHand.split("\n")[at] ?? "", at + 1);
  await finish();
});

test("plain `npm test` waits for the other worktree, and both are shown", async () => {
  const { crowd, output, place } = await twoWorktrees();
  const finish = await crowd("npm test", 1);
  const both = RegExp(`shop/test-db +${place("main")} .*${place("feature")}`);
  await until(async () => expect(await output("main", whoWaits)).toMatch(both));
  await output("main", "lockd run test-db -n blog --no-wait -- true");
  await finish();
});

test("plain `npm run build` runs twice at a time", async (context) => {
  needsProgram("make", context);
  const finish = await (await twoWorktrees()).crowd("npm run build", 2);
  await finish();
});

test("each slot has its own port and database", async () => {
  const { crowd, begun } = await twoWorktrees();
  const finish = await crowd("./e2e.sh 'two words'", 3);
  expect(begun().sort()).toEqual([1, 2, 3].map((slot) => `400${slot} shop_test_${slot} two words`));
  await finish();
});

test("an agent with the configuration shares locks, notes and tasks with the scripts", async () => {
  const { sandbox, env, place, start, output, begun } = await twoWorktrees();
  const client = new Client({ name: "test", version: "1" });
  const started = { cwd: place("feature"), env: { ...sandbox.env, ...env }, stderr: "ignore" };
  const transport = new StdioClientTransport({
    ...JSON.parse(mcpConfig).mcpServers.lockd,
    ...started,
  });
  await client.connect(transport, patience);
  onTestFinished(() => client.close());
  const call = async (name: string, input: Record<string, unknown>): Promise<string> => {
    const { content } = await client.callTool({ name, arguments: input }, patience);
    return content[0]?.type === "text" ? content[0].text : "";
  };
  await call("lock", { name: "test-db", why: "a migration" });
  const tests = start("main", "npm test");
  await tests.waitForStderr("in feature: a migration");
  expect(begun()).toEqual([]);
  writeFileSync(place("go"), "");
  await call("unlock", { name: "test-db" });
  expect(await tests.ended).toMatchObject({ code: 0 });

  await call("write_note", { name: "plan", text: "login first" });
  expect(await output("main", fromShell)).toMatch(/Fix the flaky.*"text": ?"login first"/s);
  const id = taskIdOf(await call("take_task", {}));
  await call("finish_task", { id, outcome: "done", result: "fixed" });
  expect(await output("main", `lockd queue wait tasks ${id} -n shop`)).toBe('"fixed"\n');
  await output("main", /`(lockd run notes\/plan .*?)`/.exec(reference)?.[1] ?? "false");
  expect(await call("read_note", { name: "plan" })).toContain("is empty");
});
