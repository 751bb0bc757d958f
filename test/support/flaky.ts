/**
 * A test of real processes that fails by a timeout is repeated once, because the machine may have
 * stalled, and is then listed as flaky. A wrong value is never repeated: it may be a rare race.
 */
import { appendFileSync } from "node:fs";

/** Matches the timeouts of vitest, and those of `waitFailure`. */
export const timeoutMessage = /^((Test|Hook) timed out in|gave up waiting for) /;

/** The error that ends a wait. It is no timeout if the last poll saw a wrong value. */
export function waitFailure(what: string, cause?: unknown): Error {
  const isWrong = cause instanceof Error && cause.name === "AssertionError";
  return new Error(`${isWrong ? "saw a wrong value while" : "gave up"} waiting for ${what}`, {
    cause,
  });
}

export function isTimeout(error: unknown): boolean {
  if (!(error instanceof Error) || error.name === "AssertionError") return false;
  return timeoutMessage.test(error.message) || isTimeout(error.cause);
}

/** Prints a line, which `.ci/run` repeats in its summary. */
export function addToSummary(line: string): void {
  console.error(line);
  if (process.env.TEST_SUMMARY) appendFileSync(process.env.TEST_SUMMARY, `${line}\n`);
}

export function listAsFlaky(name: string, { message }: { readonly message: string }): void {
  addToSummary(`flaky: ${name}: ${message.split("\n")[0]}`);
}

/** For the tests that vitest does not run. */
export async function repeatAfterTimeout<T>(name: string, attempt: () => Promise<T>): Promise<T> {
  try {
    return await attempt();
  } catch (error) {
    if (!isTimeout(error)) throw error;
    console.error(`${name} timed out, and is repeated:`, error);
    const result = await attempt();
    listAsFlaky(name, error as Error);
    return result;
  }
}
