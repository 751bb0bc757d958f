/** The one-line reason names the cause of a crash, and of a failed query. */
import { spawnSync } from "node:child_process";
import { expect, test } from "vitest";
import { causeText } from "../../src/api/last-error.ts";

const causeIn = (stderr: string): string => causeText({ detail: "", stderr });

test.each([
  ['throw new Error("card: declined")', "Error: card: declined"],
  ['throw "no card"', "no card"],
  ['throw new TypeError("two\\nlines")', "TypeError: two lines"],
  ['throw new Error("outer", { cause: new RangeError("inner") })', "RangeError: inner"],
  ['throw new AggregateError([new Error("refused")])', "Error: refused"],
  ['console.error(new Error("survived")); null.a', /^TypeError: Cannot read [^;]*$/],
  ['console.error(Object.assign(new Error("no"), { error: "field" }))', "Error: no"],
  ['throw new Error("select * from a where b = $1 - no such table")', "Error: no such table"],
])("a crash of Node.js: %s", (source, cause) => {
  const { stderr } = spawnSync(process.execPath, ["-e", source], { encoding: "utf8", env: {} });
  expect(causeIn(stderr)).toEqual(typeof cause === "string" ? cause : expect.stringMatching(cause));
});

const traceback = ["Traceback (most recent call last):", '  File "a.py", line 1', "    bill()"];
const javaFrame = "\tat Bill.main(Bill.java:3)";

test.each([
  ["shop.Declined: card", ['Exception in thread "main" shop.Declined: card', javaFrame]],
  [
    "java.io.IOException: full",
    ["shop.BillException: 7", javaFrame, "Caused by: java.io.IOException: full", "\t... 1 more"],
  ],
  [
    "shop.Declined: card",
    [...traceback, "KeyError: 1", "", "During handling:", ...traceback, "shop.Declined: card"],
  ],
  [
    "db.UniqueViolation: twice",
    [...traceback, "db.UniqueViolation: twice", "DETAIL:  Key (a)=(b)"],
  ],
  [
    "ERROR: no column",
    ["psql:a.sql:3: ERROR:  no column", "LINE 1: select b", "       ^", "HINT:  Perhaps"],
  ],
  ["ERROR: twice", ["ERROR:  twice", "ERROR:  current transaction is aborted, commands ignored"]],
  ["psql: error: refused", ["psql: error: refused", "\tIs the server running?"]],
  ["KeyError: 1; disk full", [...traceback, "KeyError: 1", "going on", "disk full"]],
  [
    "RuntimeError: no bill: KeyError: 1",
    [
      ...traceback,
      "KeyError: 1",
      "The above exception was the direct cause of this:",
      ...traceback,
      "RuntimeError: no bill",
    ],
  ],
  ["disk full", ["error: trying again", "disk full"]],
])("stderr names %s", (cause, lines) => {
  expect(causeIn(`${lines.join("\n")}\n`)).toBe(cause);
  expect(causeIn(lines.join("\r\n"))).toBe(cause);
});

test.each([
  ["Failed query: commit\nparams: ", ["conflict"], "Failed query: conflict"],
  ['Failed query: update "a" set b = b - 1\nparams: c - d', ["busy"], "Failed query: busy"],
  ['update "a" set "b" = b - $1 - bad integer: "1 - 2"', undefined, 'bad integer: "1 - 2"'],
  ["insert into `a` values ('it\\'s - b') - a doesn't exist", undefined, "a doesn't exist"],
  ['no bill: select * from "a" - timeout', ['select * from "a" - timeout'], "no bill: timeout"],
  ['Failed query: select * from "a"', undefined, 'Failed query: select * from "a"'],
  ['update of "a" failed - try later', undefined, 'update of "a" failed - try later'],
  ['/* report */ select "a" from "b" - busy', undefined, "busy"],
  ['-- report\nselect "a" from "b" - busy', undefined, "busy"],
  ["insert into ledger failed", ["busy"], "insert into ledger failed: busy"],
  ["x".repeat(300), ["busy"], `${"x".repeat(79)}…: busy`],
])("a statement is left out if its cause is known: %#", (message, causes, text) => {
  expect(causeText({ message, causes })).toBe(text);
});
