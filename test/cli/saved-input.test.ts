/** Tokens and statements from files as editors and PowerShell save them. */
import { Readable } from "node:stream";
import { expect, onTestFinished, test, vi } from "vitest";
import { tokenInput } from "../../src/features/islands/cli/setup/setup-flags.ts";
import { newToken } from "../../src/features/islands/security/token.ts";
import { sqlStatement } from "../../src/features/sql/cli/sql-statement.ts";
import { authority } from "../support/certificates.ts";

test("a token in UTF-16 is read from stdin", async () => {
  const terms = { address: "eu:9341", kind: "client", expiresAtMs: 5_000 } as const;
  const token = newToken(terms, (await authority("root")).certificate);
  const bytes = Buffer.from(`\ufeff${token}\r\n`, "utf16le");
  const stdin = vi.spyOn(process, "stdin", "get").mockReturnValue(Readable.from([bytes]) as never);
  onTestFinished(() => stdin.mockRestore());
  expect(await tokenInput("-", {})).toMatchObject(terms);
});

test("a statement loses its byte-order mark", () => {
  expect(sqlStatement("\ufeffTABLE shop.sql", [])).toBe("TABLE shop.sql");
});

test.each([
  ["schema.sql", []],
  ["-", []],
  ["schema", ["--file"]],
])("lockd sql %j after %j names the right command", (text, flags) => {
  expect(() => sqlStatement(text, flags)).toThrow("$(cat FILE)");
});
