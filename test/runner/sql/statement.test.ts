/** What `lockd sql` refuses to send, and which of its words are data. */
import { expect, test } from "vitest";
import { arrangeWords } from "../../../src/cli/launch.ts";
import { refuseStatement } from "../../../src/runner/sql/statement.ts";

test.each([
  "COMMIT",
  "commit and chain",
  " ;; End;",
  "ABORT",
  "BEGIN",
  "START TRANSACTION",
  "ROLLBACK",
  "rollback work and chain",
  "ROLLBACK -- to a",
  "PREPARE/**/TRANSACTION'x'",
  "-- select\rCOMMIT",
  "/* a /* b */ select */ COMMIT",
  "/*/ select */COMMIT",
  "/* -- */ COMMIT",
  "-- /*\nCOMMIT",
])("%j would end the transaction", (text) => {
  expect(() => refuseStatement(text)).toThrow("is not allowed");
});

test.each([
  "SELECT 'commit'",
  "/* commit */ SELECT 1",
  "/* never closed /* commit",
  "SAVEPOINT a",
  "ROLLBACK TO a",
  'ROLLBACK TRANSACTION TO"a"',
  "PREPARE transactions AS SELECT 1",
  "DO $$ BEGIN END $$",
  "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE",
])("%j is sent", (text) => {
  expect(() => refuseStatement(text)).not.toThrow();
});

test("COPY has no standard input or output", () => {
  expect(() => refuseStatement("COPY orders FROM stdin")).toThrow("use INSERT or SELECT");
});

test.each([
  ["sql $1 --help", "-- $1 --help"],
  ["sql $1 --json", "-- $1 --json"],
  ["sql $1 a --json", "--json -- $1 a"],
  ["sql text --json", "--json -- text"],
  ["sql $1,$2 -- -f", "-- $1,$2 -- -f"],
  ["-s host sql --null x --binary text", "-s host --null x --binary -- text"],
  ["sql --param-file - text", "--param-file - -- text"],
  ["sql -- text a", "-- text a"],
  ["sql --help", "--help --"],
])("lockd %s", (typed, arranged) => {
  const leadingFlags = [{ name: "server", char: "s", takesValue: true }];
  const { words } = arrangeWords(typed.split(" "), { ids: { sql: "sql" }, leadingFlags });
  expect(words.join(" ")).toBe(arranged);
});
