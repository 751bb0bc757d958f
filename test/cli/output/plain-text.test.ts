/** Untrusted text, such as a key's owner, cannot control the terminal or add lines. */
import { expect, test } from "vitest";
import { failure } from "../../../src/api/errors.ts";
import { statusText } from "../../../src/cli/lease/lease-output.ts";
import { failureReport } from "../../../src/cli/output/failure-report.ts";
import { asLines, columns } from "../../../src/cli/output/plain-text.ts";
import { checkLine } from "../../../src/features/diagnostics/cli/check/verdict.ts";
import { plainText } from "../../../src/platform/text.ts";

const evil = "bob\u001b]0;title\u0007\nstate  none\u202egnp.exe | held-for=0s";
const harmless = /^[\x20-\x7e\n]*$/;

test("control characters and bidirectional overrides become question marks", () => {
  expect(plainText("Zoë \u{1f600} 東京")).toBe("Zoë \u{1f600} 東京");
  expect(plainText(evil)).toMatch(/^bob\?]0;title\?\?state {2}none\?gnp/);
  expect(asLines(["one\n", "\ttwo\u001b[2J"])).toBe("one\\n\n\\ttwo\\u001b[2J\n");
});

test("the owner of a key is one line of its status", () => {
  const text = statusText({
    namespace: "default",
    key: "k",
    held: true,
    owner: evil,
    leaseId: "l",
    txnId: "t",
    fencingToken: 1,
    version: 0,
    metadata: {},
    stateEtag: undefined,
    staged: false,
    waiters: 0,
    acquiredAtUnix: 1,
    expiresAtUnix: 2,
    remainingMs: 1_000,
    updatedAtUnix: 1,
  });
  expect(text).toMatch(harmless);
  expect(text.split("\n").filter((line) => line.startsWith("state"))).toEqual([]);
});

test("tables, probes and error reports are sanitized too", () => {
  expect(columns([["REASON"], [evil]]).split("\n")).toHaveLength(3);
  expect(columns([[evil]])).toMatch(harmless);
  const probed = { check: "key", status: "OK" as const, text: `held by ${evil}`, metrics: [] };
  expect(checkLine(probed)).toMatch(/^[^|\n]*\n$/);
  expect(checkLine(probed)).toMatch(harmless);
  const { text, json } = failureReport(failure("waiting", `held by ${evil}`));
  expect(text).toMatch(harmless);
  expect(text.split("\n")[0]).toContain("held-for");
  // JSON keeps the text unchanged: it has its own escapes.
  expect(json.detail).toContain(evil);
});
