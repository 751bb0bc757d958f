/** The errors that only commands have, and what a command makes of any error. */

import { type ExitCode, errorEntry, exitCodes } from "./error-registry.ts";
import { LockdApiError, LockdError } from "./errors.ts";

/** The command line is wrong: exit code 2. */
export class UsageError extends LockdError {
  override readonly name = "UsageError";

  constructor(message: string, cause?: unknown) {
    super("usage", message, { cause });
  }
}

/** Empty input usually means that its producer failed, which a shell pipeline hides. */
export function emptyInput(name: string): UsageError {
  return new UsageError(`${name} is empty: nothing was changed`);
}

export function unreadableFile(file: string, cause: unknown): UsageError {
  return new UsageError(`${file} cannot be read: ${reasonOf(cause)}`, cause);
}

/** The command was ended by a signal before it was done: exit code 128 + its number. */
export class Interrupted extends LockdError {
  override readonly name = "Interrupted";
  readonly signalName: "SIGINT" | "SIGTERM";

  constructor(signalName: "SIGINT" | "SIGTERM") {
    super("interrupted", `ended by ${signalName}`);
    this.signalName = signalName;
  }
}

/** The first line of an error's message, for a note on stderr. */
export function reasonOf(error: unknown): string {
  return error instanceof Error ? (error.message.split("\n")[0] ?? "") : String(error);
}

/** The exit code of a command that fails with `error`: by its code, else by its HTTP status. */
export function exitCodeOf(error: unknown): number {
  if (error instanceof Interrupted) {
    return error.signalName === "SIGINT" ? exitCodes.interrupted : exitCodes.terminated;
  }
  if (!(error instanceof LockdError)) return exitCodes.error;
  const entry = errorEntry(error.code);
  if (entry !== undefined) return entry.exit;
  return error instanceof LockdApiError ? exitCodeOfStatus(error.status) : exitCodes.error;
}

function exitCodeOfStatus(status: number): ExitCode {
  if (status === 401 || status === 403) return exitCodes.denied;
  if (status === 404) return exitCodes.notFound;
  if (status === 409) return exitCodes.conflict;
  if (status === 429) return exitCodes.throttled;
  if ([400, 405, 413, 415, 422].includes(status)) return exitCodes.rejected;
  if ([502, 503, 504].includes(status)) return exitCodes.unavailable;
  return exitCodes.error;
}
