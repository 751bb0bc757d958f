import { LockdError } from "./errors.ts";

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
