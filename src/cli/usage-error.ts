import { LockdError } from "../api/errors.ts";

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
  const reason = cause instanceof Error ? cause.message : String(cause);
  return new UsageError(`${file} cannot be read: ${reason}`, cause);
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
