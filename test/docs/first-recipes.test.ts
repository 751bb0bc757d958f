/** The recipe at the top of a page runs as printed, in an empty directory without a server. */
import { expect, onTestFinished, test } from "vitest";
import { Sandbox } from "../e2e/sandbox.ts";
import { shellBlocks } from "./documented-commands.ts";
import { pages } from "./pages.ts";

const all = pages();

/** Each page with what its first shell block must print. Other pages have tests of their own. */
const outputs: readonly (readonly [page: string, output: RegExp])[] = [
  ["guides/attachments.md", /letter\.txt\t14\t.*\ndear customer\n$/],
  ["guides/concepts.md", /"status": "paid"/],
  ["guides/connecting.md", /default\/orders {2}FREE[\s\S]*lockd-e2e-\w+\/store/],
  ["guides/queries.md", /"orders\/17"[\s\S]*"doc":\{"status":"open","total":120\}/],
  ["guides/queues.md", /default +jobs +1 [\s\S]*\{"id": 7\}$/],
  ["guides/run.md", /^one at a time\nthree keys\n$/],
  ["guides/schedules.md", /outcome=created[\s\S]*nightly +0 3 \* \* \* +Europe\/Berlin +reports/],
  ["guides/shell.md", /"released": true/],
  ["guides/watching.md", /committed +default\/jobs\/1 +version 1/],
  ["guides/work.md", /mail to ada@example\.org\n$/],
  ["operations/encryption.md", /"card": "4111"/],
  ["reference/lql.md", /"orders\/17"/],
];

test.each(outputs)("%s", async (page, output) => {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  const [recipe = ""] = shellBlocks(all.get(`docs/${page}`) ?? "");
  const { code, stdout, stderr } = await sandbox.runScript(recipe);
  expect(code, stderr).toBe(0);
  expect(stdout).toMatch(output);
});
