/**
 * Every shell block of docs/guides/transactions.md runs, in the page's order, and does what it
 * says.
 */
import { readFileSync } from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { Sandbox } from "../e2e/sandbox.ts";

const page = readFileSync(
  path.join(import.meta.dirname, "../../docs/guides/transactions.md"),
  "utf8",
);
const blocks = [...page.matchAll(/```sh\n([\s\S]*?)```/g)].map(([, block = ""]) => block);

/** The expected end of each block's output. */
const endings = [
  /"balance": 80/,
  /ended with 3\n[\s\S]*"balance": 80/,
  /"balance": 110/,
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
