import { expect, test } from "vitest";
import type { IslandsStatus } from "../../../../../src/api/islands.ts";
import {
  diagnosisOf,
  diagnosisText,
} from "../../../../../src/features/diagnostics/cli/doctor/diagnosis.ts";
import {
  islandVersionFindings,
  serverVersionFindings,
  type VersionSources,
} from "../../../../../src/features/diagnostics/cli/doctor/version-findings.ts";

const own = "1.0.0";
const owner = { active: true };
const standby = { active: false };
const same = { version: own };
const first = { version: "0.1.0" };
const ambiguous = "0.3.0 or earlier (all of which report 0.1.0)";

test.each<[string, VersionSources]>([
  ["an owner", { ha: { ...owner, ...same }, overview: same }],
  ["a standby", { ha: { ...standby, ...same } }],
  ["a standby that forwards to 0.3.0", { ha: { ...standby, ...same }, overview: first }],
])("%s of this version is fine", (_, sources) => {
  expect(serverVersionFindings("s", own, sources)).toEqual([
    { name: "server version", level: "ok", text: "s has 1.0.0, as this program", version: own },
  ]);
});

test.each<[string, VersionSources, string, string?]>([
  ["another version", { ha: { ...owner, version: "1.1.0" } }, "1.1.0", "1.1.0"],
  ["0.1.0", { ha: undefined, overview: first }, ambiguous, "0.1.0"],
  ["an owner of 0.3.0", { ha: owner, overview: first }, ambiguous, "0.1.0"],
  ["a standby of 0.3.0", { ha: standby }, "0.3.0 or earlier"],
  ["a standby of 0.3.0 that forwards", { ha: standby, overview: same }, "0.3.0 or earlier"],
  ["no version", { ha: undefined, overview: { version: undefined } }, "an unknown version"],
])("%s gets a warning", (_, sources, theirs, version = undefined) => {
  expect(serverVersionFindings("s", own, sources)).toMatchObject([
    { level: "warn", text: `s has ${theirs}, this program 1.0.0`, version },
  ]);
});

test("no version is guessed for a silent server, or for one whose store has failed", () => {
  const storeFault = { code: "store_failed", detail: "", needsRestart: true };
  expect(serverVersionFindings("s", own, { ha: undefined })).toEqual([]);
  expect(serverVersionFindings("s", own, { ha: { storeFault } })).toEqual([]);
});

test("control characters in a version are escaped", () => {
  const found = serverVersionFindings("s", own, { ha: { ...owner, version: "1\nok\x1b[2J" } });
  const text = diagnosisText(diagnosisOf(found));
  expect(text).not.toContain("\x1b");
  expect(text).not.toContain("\nok");
});

test("each other island that responds with another version is named once", () => {
  const islands = Object.entries({
    eu: { version: "0.9.0" },
    us: same,
    ap: { version: "1.1.0" },
    sa: {},
    af: { reachable: false },
  }).map(([name, more]) => ({ name, backendHash: name, reachable: true, ...more }));
  const status = { backendHash: "eu", islands } as unknown as IslandsStatus;
  const found = islandVersionFindings(status, own);
  expect(diagnosisOf([...found, ...found]).findings.map(({ text }) => text)).toEqual([
    expect.stringContaining("ap has 1.1.0, this program 1.0.0"),
    expect.stringContaining("sa has 0.3.0 or earlier, this program 1.0.0"),
  ]);
});
