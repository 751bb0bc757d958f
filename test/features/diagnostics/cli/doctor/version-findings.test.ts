import { expect, test } from "vitest";
import type { IslandsStatus } from "../../../../../src/api/islands.ts";
import {
  diagnosisOf,
  diagnosisText,
} from "../../../../../src/features/diagnostics/cli/doctor/diagnosis.ts";
import {
  islandVersionFindings,
  serverVersionFindings,
} from "../../../../../src/features/diagnostics/cli/doctor/version-findings.ts";

const own = "1.0.0";
const same = { version: own };

test("a server of this version is fine", () => {
  expect(serverVersionFindings("s", own, own)).toEqual([
    { name: "server version", level: "ok", text: "s has 1.0.0, as this program", version: own },
  ]);
});

test("a server of another version gets a warning", () => {
  expect(serverVersionFindings("s", own, "1.1.0")).toMatchObject([
    { level: "warn", text: "s has 1.1.0, this program 1.0.0", version: "1.1.0" },
  ]);
});

test("no version is guessed for a server that has not sent its status", () => {
  expect(serverVersionFindings("s", own, undefined)).toEqual([]);
});

test("control characters in a version are escaped", () => {
  const found = serverVersionFindings("s", own, "1\nok\x1b[2J");
  const text = diagnosisText(diagnosisOf(found));
  expect(text).not.toContain("\x1b");
  expect(text).not.toContain("\nok");
});

test("each other island that responds with another version is named once", () => {
  const islands = Object.entries({
    eu: { version: "0.9.0" },
    us: same,
    ap: { version: "1.1.0" },
    sa: { version: "0.8.0" },
    af: { reachable: false },
  }).map(([name, more]) => ({ name, backendHash: name, reachable: true, ...more }));
  const status = { backendHash: "eu", islands } as unknown as IslandsStatus;
  const found = islandVersionFindings(status, own);
  expect(diagnosisOf([...found, ...found]).findings.map(({ text }) => text)).toEqual([
    expect.stringContaining("ap has 1.1.0, this program 1.0.0"),
    expect.stringContaining("sa has 0.8.0, this program 1.0.0"),
  ]);
});
