/** What `lockd doctor` says about the owner of a shared log, and about standbys. */
import { expect, test } from "vitest";
import type { HaStatus } from "../../../../../src/api/observation.ts";
import { failFinding, okFinding } from "../../../../../src/cli/output/finding.ts";
import { ownerFindings } from "../../../../../src/features/diagnostics/cli/doctor/log-findings.ts";
import { roleFinding } from "../../../../../src/features/diagnostics/cli/doctor/server-findings.ts";

test("an owner fails only if it is alive and none of its endpoints responds", async () => {
  const ask = async (at: string) => [
    at === "up" ? okFinding("server", at) : failFinding("server", at, ""),
  ];
  const levels = async (endpoints: readonly string[], alive = true) => {
    const log = { frame: 2, checkpoint: 2, owner: { node: "a", endpoints, alive } };
    return (await ownerFindings(log, ask)).map(({ level }) => level).join(" ");
  };
  expect(await levels(["down", "up"])).toBe("ok ok");
  expect(await levels(["down"])).toBe("fail fail");
  expect(await levels(["down"], false)).toBe("warn");
  expect(await levels([])).toBe("warn");
});

test("a standby is fine while it follows an owner's log", () => {
  const standby = { mode: "failover", active: false, owner: "a", frame: 7, behindMs: 900 };
  const found = (change: Partial<HaStatus>) =>
    roleFinding("b", { ...standby, ...change } as HaStatus);
  expect(found({})).toMatchObject([
    { level: "ok", text: "b is a standby (failover) of a; it read up to frame 7 900 ms ago" },
  ]);
  expect(found({ behindMs: 60_000 })).toMatchObject([{ level: "warn" }]);
  expect(found({ owner: undefined })).toMatchObject([{ level: "warn" }]);
  expect(found({ owner: undefined, frame: undefined })).toMatchObject([{ level: "ok" }]);
  expect(found({ active: true, frame: undefined })).toEqual([]);
});
