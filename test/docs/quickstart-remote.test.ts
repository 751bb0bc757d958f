/** "On several machines" of the quick start: the page's commands work on a connected machine. */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { quickstartFile, recordedBlocks } from "../../scripts/quickstart.ts";
import { normalised } from "../../scripts/recording/normalise.ts";
import { hostsOf } from "../support/hosts.ts";
import { serveAndConnect } from "./secure-server.ts";

/** Hides the certificate that a server adds to owners, the title of `top`, and column widths. */
function withoutServer(text: string): string {
  return text
    .replace(/\/CN=\S+/g, "")
    .replace(/^lockd .* disk:.*/m, "")
    .replace(/ +/g, " ");
}

/** A server that has run for a minute knows that the queue has no workers. A new one does not. */
function withUnknownWorkers(text: string): string {
  return text.replace(/^(default mail .*s) 0 - 0$/m, "$1 ? - 0");
}

test("a connected machine prints what the page shows", async (context) => {
  const { locks, client } = await hostsOf(context, ["locks", "client"]);
  await serveAndConnect({ locks, client });
  const blocks = recordedBlocks(readFileSync(quickstartFile, "utf8"));
  const script = blocks
    .map(({ block }) => block.replaceAll("lockd query", "$& --refresh wait_for"))
    .join("");
  const printed = normalised(await client.output(`set +e; exec 2>&1\n${script}`), "/root");
  const shown = blocks.map(({ output }) => output).join("");
  expect(withUnknownWorkers(withoutServer(printed))).toBe(withoutServer(shown));
});
