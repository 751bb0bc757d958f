import { spawnSync } from "node:child_process";
import type { TestContext } from "vitest";
import type { Reporter, TestModule } from "vitest/node";

/**
 * In a test or a `beforeEach`: skips the test if a program is missing, and reports that at the end
 * of the run. CI installs all programs, so there it is a failure.
 */
export function needsProgram(name: string, { skip }: Pick<TestContext, "skip">): void {
  if (spawnSync("/bin/sh", ["-c", `command -v ${name}`]).status === 0) return;
  const why = `needs ${name} (apt-get install ${name})`;
  if (process.env.CI) throw new Error(why);
  skip(why);
}

/** Lists the tests skipped on this machine, with reasons, at the end of a run. */
export class Untried implements Reporter {
  onTestRunEnd(modules: readonly TestModule[]): void {
    const lines = modules.flatMap((module) =>
      [...module.children.allTests("skipped")].flatMap((one) => {
        const result = one.result();
        const why = result.state === "skipped" ? result.note : undefined;
        return why === undefined ? [] : [`  ${module.relativeModuleId} > ${one.fullName}: ${why}`];
      }),
    );
    if (lines.length > 0) console.error(`\nnot tried on this machine:\n${lines.join("\n")}\n`);
  }
}
