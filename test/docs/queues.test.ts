/** The recipes for results and incidents run as printed, and do what the pages say. */
import { expect, onTestFinished, test } from "vitest";
import { Sandbox } from "../e2e/sandbox.ts";
import { needsProgram } from "../support/needs.ts";
import { recipes } from "./recipe.ts";

const incidents = "operations/incidents.md";

/** Runs scripts in one new directory. Each must succeed, and gives its standard output. */
function shell(): (script: string) => Promise<string> {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  return async (script) => {
    const { code, stdout, stderr } = await sandbox.runScript(script);
    expect(code, stdout + stderr).toBe(0);
    return stdout;
  };
}

test("a command gives a result", async (context) => {
  needsProgram("jq", context);
  const [recipe] = recipes("guides/queues.md", "Results");
  expect(await shell()(recipe)).toMatch(/^5\n[\s\S]*"state": "done"/m);
});

test("the first steps in an incident show the queues", async () => {
  const [recipe] = recipes(incidents, "What to do in an incident");
  expect(await shell()(`lockd enqueue parcels a >/dev/null\n${recipe}`)).toContain("parcels");
});

test("failed jobs show their error, and all run again after the repair", async () => {
  const run = shell();
  const [look, repeat = ""] = recipes(incidents, "Every job fails");
  const { message_id: id } = JSON.parse(await run("lockd enqueue jobs a --json"));
  await run("lockd enqueue jobs b");
  const dying = JSON.parse(await run("lockd enqueue jobs c --max-attempts 1 --json"));
  await run("lockd work jobs --nack-delay 1h --no-wait -- false");

  const shown = await run(look.replace("MESSAGE", id).replace("LETTER", dying.message_id));
  expect(shown).toMatch(/RETRYING AFTER\n.*exit status 1/);
  await run(repeat.replace("MESSAGE", id));
  const payloads = await run("lockd work jobs --no-wait -- cat");
  expect([...payloads].sort()).toEqual(["a", "b", "c"]);
});

test("harmful messages are removed, and the queue delivers again", async () => {
  const run = shell();
  const [recipe] = recipes(incidents, "Harmful messages");
  const { message_id: id } = JSON.parse(await run("lockd enqueue jobs a --json"));
  await run("lockd enqueue jobs b");

  await run(recipe.replaceAll("MESSAGE", id).replace(/purge jobs +#/, "purge jobs --yes #"));
  await run("lockd enqueue jobs c");
  expect(await run("lockd work jobs --no-wait -- cat")).toBe("c");
});
