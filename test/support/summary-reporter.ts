import type { Reporter, TestCase, TestModule } from "vitest/node";
import { addToSummary, listAsFlaky, timeoutMessage } from "./flaky.ts";

/** Lists the tests that were skipped or repeated, and fails the run if they must not have been. */
export class SummaryReporter implements Reporter {
  onTestRunEnd(modules: readonly TestModule[]): void {
    for (const module of modules) for (const test of module.children.allTests()) report(test);
  }
}

function report(test: TestCase): void {
  const name = `${test.module.relativeModuleId} > ${test.fullName}`;
  const result = test.result();
  if (result.state === "skipped" && result.note !== undefined) {
    // CI must install whatever can be installed. It cannot change its kernel or its rights.
    if (process.env.CI && /\binstall\b/.test(result.note)) fail(name, result.note);
    else addToSummary(`skipped: ${name}: ${result.note}`);
  }
  if (result.state === "passed" && result.errors?.[0] !== undefined) {
    // Vitest repeats a test by its last error, which may be a clean-up that hung after a failure.
    const wrong = result.errors.find(({ message }) => !timeoutMessage.test(message));
    if (wrong === undefined) listAsFlaky(name, result.errors[0]);
    else fail(name, wrong.stack ?? wrong.message);
  }
}

function fail(name: string, why: string): void {
  addToSummary(`FAILED: ${name}: ${why}`);
  process.exitCode = 1;
}
