import { expect, test } from "vitest";
import { parseDenylist, pastedSerial } from "../../src/security/denylist.ts";

const serial = "1234567890abcde1";

test.each([
  "deploy #42/CN=worker",
  "deploy # 42/CN=worker",
  "2026 #7/CN=worker",
  "12#7/CN=worker",
  "job#7/CN=worker #2",
  "#42/CN=worker",
  "a=b #1 #2/CN=worker",
  "serial=7/CN=worker",
  "web/O=team,OU=ops",
  "O=team",
  "nameless/",
])("the serial behind %j is the one that is meant", (owner) => {
  expect(pastedSerial(`${owner}#${serial}`)).toBe(serial);
});

test.each([
  [`deploy #42/CN=worker#${serial}`, [serial]],
  [`deploy #42/CN=worker#${serial} # left in May`, [serial]],
  [`job#7/CN=worker#${serial}`, [serial]],
  [`2026 #7/CN=worker#${serial}`, ["2026", serial]],
  [`a1 # replaced by web/CN=worker#${serial}`, ["a1"]],
  [`${serial} #replaced by web/CN=worker#a1`, [serial]],
  [`# web/CN=worker#${serial}`, []],
  ["serial=0A1#b2", ["a1"]],
])("the line %j revokes %j", (line, serials) => {
  expect(parseDenylist(line)).toEqual({ serials, ignoredLines: [] });
});
