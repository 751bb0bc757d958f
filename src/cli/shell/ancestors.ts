/** The programs above this command, by which a child script is told from its caller. */
import type { ProcessCommand } from "../../runner/process/process-entry.ts";
import { exists, processesAbove } from "../../runner/process/process-table.ts";
import type { Ancestors } from "./txn-history.ts";

/** A subshell has the command line of its parent, and counts as part of that script. */
function programs(): ProcessCommand[] {
  return processesAbove().filter(({ command }, at, all) => command !== all[at + 1]?.command);
}

/** `PID:HASH`, because a process can become another program by `exec`. */
function idOf({ pid, command }: ProcessCommand): string {
  // Loaded here, because commands that only read start faster without it.
  const { hash } = process.getBuiltinModule("node:crypto");
  return `${pid}:${hash("sha256", command, "base64url").slice(0, 4)}`;
}

export function isRunning(program: string): boolean {
  return exists(Number.parseInt(program, 10));
}

/** Nearest first. Empty where processes cannot be seen. */
export function ancestors(): Ancestors {
  return programs().map(idOf);
}

/** The nearest program that does not just pass our arguments on, as `timeout` and `npx` do. */
export function callingScript(): string | undefined {
  const words = ` ${process.argv.slice(2).join(" ")}`;
  const script = programs().find(({ command }) => !command.endsWith(words));
  return script && idOf(script);
}
