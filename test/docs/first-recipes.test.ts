/** The recipe that opens a page or a section runs as printed, in an empty directory. */
import { expect, onTestFinished, test } from "vitest";
import { Sandbox } from "../e2e/sandbox.ts";
import { recipe } from "./recipe.ts";

interface Recipe {
  readonly page: string;
  readonly heading?: string;
  readonly output: RegExp;
}

/** The recipes that need no server, with what they must print. Others have tests of their own. */
const recipes: readonly Recipe[] = [
  { page: "guides/concepts.md", output: /"status": "paid"/ },
  { page: "guides/connecting.md", output: /commands use.*lockd-e2e-\w+\/store/ },
  { page: "guides/run.md", output: /^one at a time\nthree keys\n$/ },
  { page: "guides/state.md", output: /"count": 1/ },
  {
    page: "guides/state.md",
    heading: "Attachments",
    output: /letter\.txt\t14\t.*\ndear customer\n$/,
  },
  {
    page: "guides/state.md",
    heading: "Queries",
    output: /"orders\/17"[\s\S]*"doc":\{"status":"open","total":120\}/,
  },
  { page: "guides/queues.md", output: /default +jobs +1 [\s\S]*\{"id": 7\}$/ },
  {
    page: "guides/queues.md",
    heading: "Run a command for each message",
    output: /mail to ada@example\.org\n$/,
  },
  {
    page: "guides/queues.md",
    heading: "Schedules",
    output: /outcome=created[\s\S]*nightly +0 3 \* \* \* +Europe\/Berlin +reports/,
  },
  {
    page: "guides/watching.md",
    heading: "Follow events",
    output: /committed +default\/jobs\/1 +version 1/,
  },
  { page: "reference/security.md", heading: "Encryption at rest", output: /"card": "4111"/ },
  { page: "reference/lql.md", output: /"orders\/17"/ },
];

test.each(recipes)("$page prints $output", async ({ page, heading, output }) => {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  const { code, stdout, stderr } = await sandbox.runScript(recipe(page, heading));
  expect(code, stderr).toBe(0);
  expect(stdout).toMatch(output);
});
