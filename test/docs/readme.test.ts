/** The README's four uses work as printed. `test/installation` runs its other examples. */
import { writeFileSync } from "node:fs";
import path from "node:path";
import { expect, type TestContext, test } from "vitest";
import { freePort } from "../../examples/support/free-port.ts";
import { shellWord } from "../../src/platform/text.ts";
import { machinesOf } from "../e2e/machines.ts";
import { needsProgram } from "../support/needs.ts";
import { until } from "../support/until.ts";
import { Terminal } from "../tui/support/tmux.ts";
import { readmeBlock } from "./recipe.ts";

/** The lines of a block for each of its terminals. */
function byTerminal(block: string): string[] {
  return block.split(/^(?=.*# terminal \d$)/m);
}

/** A machine with an empty home, and terminals on it. */
async function reader(context: TestContext) {
  needsProgram("tmux", context);
  const { pc, sandbox } = await machinesOf(context, ["pc"]);
  const exports = Object.entries({ ...pc.env, TMPDIR: sandbox.directory }).map(
    ([name, value]) => `export ${name}=${shellWord(value)}`,
  );
  const unset = Object.keys(process.env).filter((name) => !(name in sandbox.env));
  let count = 0;

  function paste(lines: string): Terminal {
    count += 1;
    const file = path.join(pc.home, `terminal-${count}.sh`);
    const setUp = [...unset.map((name) => `unset ${name}`), ...exports, "trap : INT"];
    writeFileSync(file, [...setUp, lines, 'echo "ended with $?"', "cat"].join("\n"));
    const terminal = new Terminal(`exec sh ${shellWord(file)}`, { columns: 200, rows: 50 });
    context.onTestFinished(async () => {
      // A server outlives its terminal, because SIGHUP only reloads its certificates.
      if (!terminal.screen().includes("ended with")) terminal.press("C-c");
      await terminal.shows("ended with").finally(() => terminal.close());
    });
    return terminal;
  }
  return { pc, paste };
}

test("the script commits and enqueues, and leaves the shell as it was", async (context) => {
  const { pc } = await machinesOf(context, ["pc"]);
  const block = readmeBlock("sh", "lockd acquire");
  const { code, stderr } = await pc.shell(`was="$- $(env)"\n${block}[ "$was" = "$- $(env)" ]`);
  expect(code, stderr).toBe(0);
  expect(JSON.parse(await pc.output("get", "orders/7", "--public"))).toEqual({ paid: true });
  expect(await pc.output("status", "orders/7")).toContain("FREE");
  expect(await pc.output("work", "parcels", "--no-wait", "--", "cat")).toBe('{"order":7}');
});

test("the client holds a key of the server", async (context) => {
  const { pc, paste } = await reader(context);
  const block = readmeBlock("sh", "lockd serve").replace("127.0.0.1:9341", pc.address);
  const [server = "", client = ""] = byTerminal(block);
  await paste(`LOCKD_LISTEN=${pc.address} ${server}`).shows(pc.address);
  expect(await pc.shell(client)).toMatchObject({ code: 0, stdout: "held\n" });
  const status = await pc.output("status", "hello", "--store", `disk://${pc.home}/locks`);
  expect(status).toMatch(/token +1\b/);
});

test("an island joins, is listed, and leaves", async (context) => {
  const { pc, paste } = await reader(context);
  const [init = "", join = "", rest = ""] = byTerminal(readmeBlock("sh", "lockd tc join"));
  const onFreePort = async (lines: string) => lines.replace(/:934\d/, `:${await freePort()}`);
  await paste(await onFreePort(init)).shows("Island eu serves");
  await paste(await onFreePort(join)).shows("Joined.");
  const { code, stdout, stderr } = await pc.shell(`set -e\n${rest}`);
  expect(code, stderr).toBe(0);
  expect(stdout).toMatch(/^leader .*^eu .*^us has left/ms);
  expect(stdout).toMatch(/^us +no vote/m);
});

test.for([
  { line: 0, shown: "parcels" },
  { line: 1, shown: "leader" },
])("a dashboard shows $shown, and q quits it", async ({ line, shown }, context) => {
  const { pc, paste } = await reader(context);
  await pc.output("enqueue", "parcels", "{}");
  const terminal = paste(readmeBlock("sh", "lockd tui").split("\n")[line] ?? "");
  await until(() => terminal.screen().toLowerCase().includes(shown));
  terminal.press("q");
  await terminal.shows("ended with 0");
});
