/** Which failures are repeated, and what a run says about repeated and skipped tests. */
import { AssertionError } from "node:assert";
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { repeatAfterTimeout, waitFailure } from "./support/flaky.ts";

const root = path.join(import.meta.dirname, "..");
let directory: string;
const read = (name: string): string => readFileSync(path.join(directory, name), "utf8");
const write = (name: string, text: string) => writeFileSync(path.join(directory, name), text);

beforeEach(() => {
  directory = mkdtempSync(path.join(tmpdir(), "lockd-flaky-"));
  write("summary", "");
  vi.stubEnv("TEST_SUMMARY", path.join(directory, "summary"));
  vi.spyOn(console, "error").mockImplementation(() => {});
});
afterEach(() => {
  vi.unstubAllEnvs();
  rmSync(directory, { recursive: true });
});

describe("outside vitest", () => {
  const timeout = waitFailure("a leader");
  const wrong = new AssertionError({ message: "two holders" });

  test("a test that passes after a timeout is listed", async () => {
    const attempt = vi.fn(async () => "done").mockRejectedValueOnce(timeout);
    expect(await repeatAfterTimeout("chaos", attempt)).toBe("done");
    expect(read("summary")).toBe("flaky: chaos: gave up waiting for a leader\n");
  });

  test.each([
    ["a timeout", 2, timeout],
    ["an error that a timeout has caused", 2, new Error("no start", { cause: timeout })],
    ["a wrong value", 1, wrong],
    ["a value that stays wrong during a wait", 1, waitFailure("one holder", wrong)],
    ["any other error", 1, new Error("the total is 99")],
  ])("%s fails the test in attempt %i", async (_title, attempts, error) => {
    const attempt = vi.fn(() => Promise.reject(error));
    await expect(repeatAfterTimeout("chaos", attempt)).rejects.toBe(error);
    expect([attempt.mock.calls.length, read("summary")]).toEqual([attempts, ""]);
  });
});

describe("in vitest, with CI set", () => {
  /** Runs a test of real processes that executes `body` in its first attempt, and then passes. */
  function run(body: string) {
    write(
      "vitest.config.mjs",
      `import config from ${JSON.stringify(path.join(root, "vitest.config.ts"))};
      const { reporters, projects } = config.test;
      const { retry } = projects.find(({ test }) => test.name === "full-processes").test;
      export default { test: { reporters, retry, globals: true, testTimeout: 2000 } };`,
    );
    write(
      "a.test.mjs",
      `let attempts = 0;
      const hang = () => new Promise(() => {});
      test("case", async ({ skip, onTestFinished }) => { if (++attempts === 1) { ${body} } });`,
    );
    const words = [path.join(root, "node_modules/.bin/vitest"), "run", "--configLoader=native"];
    const env = { ...process.env, CI: "true" };
    const { status, stdout } = spawnSync(process.execPath, words, { cwd: directory, env });
    expect(`${stdout}`).toContain("Test Files");
    return { status, summary: read("summary") };
  }

  test.each([
    ["a timeout is repeated", "await hang()", 0, /^flaky: a.test.mjs > case: Test timed out/],
    ["a wrong value is not repeated", "expect(1).toBe(2)", 1, /^$/],
    [
      "a clean-up that hangs does not hide a wrong value",
      "onTestFinished(hang, 1); expect(1).toBe(2)",
      1,
      /^FAILED: .*expected 1 to be 2/,
    ],
    ["a missing program fails", 'skip("needs tini (.ci/install)")', 1, /^FAILED: .*needs tini/],
    ["a missing right is listed", 'skip("needs root")', 0, /^skipped: .*needs root/],
  ])("%s", (_title, body, status, summary) => {
    expect(run(body)).toEqual({ status, summary: expect.stringMatching(summary) });
  });
});
