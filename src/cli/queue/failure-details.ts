/** The details of a last error, for the commands that show a message. */
import { errorLines } from "../../api/error-lines.ts";
import { isJsonObject, plainJson } from "../../api/json-text.ts";
import { noteLines } from "../output/output.ts";
import { asLines } from "../output/plain-text.ts";

interface FailureOutput {
  readonly json?: boolean | undefined;
  readonly isJsonOnStderr?: boolean;
}

/**
 * Repeats an error that has a stack, causes or stderr as text, because JSON has each on one line.
 * It goes to stderr: scripts parse the JSON on stdout.
 */
export function noteFailureDetails(lastError: unknown, output: FailureOutput): void {
  const error = detailedError(plainJson(lastError));
  if (output.json === true || error === undefined) return;
  // Elsewhere the JSON keeps the stack, and a log would have it twice.
  if (error.stack !== undefined && !isOnTerminal(output)) return;
  noteLines(asLines(["last error:", ...errorLines(error).map((line) => `  ${line}`)]));
}

/** On a terminal, leaves out of the JSON what {@link noteFailureDetails} prints after it. */
export function withoutDetails<Job extends { readonly lastError?: unknown }>(
  job: Job,
  output: FailureOutput,
): Job {
  const stored = plainJson(job.lastError);
  const error = detailedError(stored);
  if (output.json === true || error === undefined || !isOnTerminal(output)) return job;
  const { stack: _stack, causes: _causes, stderr: _stderr, ...brief } = error;
  const lastError = error === stored ? brief : { ...(stored as object), previous: brief };
  return { ...job, lastError };
}

function isOnTerminal({ isJsonOnStderr }: FailureOutput): boolean {
  return process.stderr.isTTY && (isJsonOnStderr === true || process.stdout.isTTY);
}

/** The error of the last attempt, if it has a stack, causes or stderr. */
function detailedError(stored: unknown): Readonly<Record<string, unknown>> | undefined {
  const error = isJsonObject(stored) ? (stored.previous ?? stored) : undefined;
  if (!isJsonObject(error)) return undefined;
  return (error.stack ?? error.causes ?? error.stderr) === undefined ? undefined : error;
}
