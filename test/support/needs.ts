import { spawnSync } from "node:child_process";
import type { TestContext } from "vitest";

/**
 * In a test or a `beforeEach`: skips the test if a program is missing. With `CI` set, that fails
 * the run (`summary-reporter.ts`), so a new program also needs an entry in `.ci/install`.
 */
export function needsProgram(name: string, { skip }: Pick<TestContext, "skip">): void {
  if (spawnSync("/bin/sh", ["-c", `command -v ${name}`]).status === 0) return;
  skip(`needs ${name} (.ci/install)`);
}
