/**
 * The shell blocks of the guide and the reference on transactions run in order, and do what they
 * say. Those that need a database run in postgresql.test.ts.
 */
import { afterAll, beforeAll, expect, test } from "vitest";
import { Sandbox } from "../e2e/sandbox.ts";
import { shellBlocks } from "./documented-commands.ts";
import { pages } from "./pages.ts";

const blocks = ["docs/guides/transactions.md", "docs/reference/transactions.md"]
  .flatMap((name) => shellBlocks(pages().get(name) ?? ""))
  .filter((block) => !block.includes("--postgres"));

/** The expected end of each block's output. */
const endings = [
  /"balance": 80[\s\S]*20 for bert$/,
  /ended with 3\n[\s\S]*"balance": 80/,
  /PENDING[\s\S]*q\/mails\/msg\/\S+ {2}staged[\s\S]*state=commit\n[\s\S]*mails/,
  /txn_id=\w+ state=commit\n$/,
  /PENDING[\s\S]*default:accounts\/carl {2}staged[\s\S]*state=rollback\ntxn_id=\w+ state=rollback/,
  /first.json: .*"lease_id": "(\w+)"[\s\S]*again.json: .*"lease_id": "\1"/,
];

let sandbox: Sandbox;
beforeAll(() => {
  sandbox = new Sandbox();
});
afterAll(() => sandbox.remove());

test("the blocks run in order and print what the page says", async () => {
  expect(blocks).toHaveLength(endings.length);
  for (const [at, block] of blocks.entries()) {
    const { code, stdout, stderr } = await sandbox.runScript(block);
    const notes = /^(\{"bytes"|payload written|(committed|rolled back) and released:).*\n/gm;
    expect([code, stderr.replace(notes, "")], block).toEqual([0, ""]);
    expect(stdout, block).toMatch(endings[at] ?? /^$/);
  }
});
