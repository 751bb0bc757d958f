/** What lockd says about the process that keeps a database locked. */
import { spawn } from "node:child_process";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { failureReport } from "../../../src/cli/output/failure-report.ts";
import { engineErrorOf } from "../../../src/engine/store-failure.ts";
import { checkFindings } from "../../../src/features/diagnostics/cli/doctor/store-findings.ts";
import { verifyStore } from "../../../src/features/diagnostics/storage/verify.ts";
import { withFileLock } from "../../../src/platform/files/file-lock.ts";
import { lockHolderOf } from "../../../src/platform/files/lock-holder.ts";
import { OwnerLock } from "../../../src/storage/disk/ownership.ts";
import { openStore } from "../../../src/storage/open.ts";
import { put } from "../../features/shared-log/storage/log/cached-log.ts";
import { until } from "../../support/until.ts";

let directory: string;
beforeEach(({ skip }) => {
  skip(!existsSync("/proc/locks"), "needs /proc/locks");
  directory = mkdtempSync(path.join(tmpdir(), "lockd-holder-"));
  onTestFinished(() => {
    vi.restoreAllMocks();
    rmSync(directory, { recursive: true, force: true });
  });
});

/** The report of a call that waits in vain, on a clock that makes the wait short. */
async function reportOf(call: () => Promise<unknown>): Promise<string> {
  let nowMs = performance.now();
  const clock = vi.spyOn(performance, "now").mockImplementation(() => (nowMs += 250));
  const error = await call().catch(engineErrorOf);
  clock.mockRestore();
  return failureReport(error).text;
}

test("a stopped writer is named by a write and by doctor, and does not block reads", async () => {
  const url = `disk://${directory}`;
  await (await openStore(url, { accessMode: "multi-process" })).close();
  const program = path.join(import.meta.dirname, "../../storage/disk/put-process.ts");
  const writer = spawn(process.execPath, [program, directory, "secret", "stopped"]);
  onTestFinished(() => void writer.kill("SIGKILL"));
  await until(() => lockHolderOf(path.join(directory, "lockd.db"))?.isStopped === true);
  const holder = `held by process ${writer.pid} (node put-process.ts), which is stopped`;
  const advice = `resume that process with \`kill -CONT ${writer.pid}\``;

  const store = await openStore(url, { accessMode: "multi-process" });
  onTestFinished(() => store.close());
  expect(await store.get("a")).toBeUndefined();
  const report = await reportOf(() => put(store, "a", "x"));
  expect(report).toContain(`database is locked; it is ${holder}\nnext: ${advice}`);

  const { checks, passed } = await verifyStore(url);
  const findings = JSON.stringify(checkFindings(url, checks));
  expect([passed, findings.includes(holder), findings.includes(advice)]).toEqual([
    false,
    true,
    true,
  ]);

  writer.kill("SIGCONT");
  await put(store, "a", "x");
  expect((await store.list("", { limit: 9 })).names).toEqual(["a", "secret"]);
});

test("a running holder of a directory's lock is named", async () => {
  const lock = OwnerLock.tryTake(directory, ".lockd.lock");
  onTestFinished(() => lock?.release());
  const report = await reportOf(() => withFileLock(directory, async () => {}));
  expect(report).toContain(`; it is held by process ${process.pid}`);
  expect(report).toContain(`next: wait for that process, or end it with \`kill ${process.pid}\``);
});
