/**
 * How long the *leftovers* of a command may run: the processes that are still there when its first
 * process has exited, such as the `xz` of `tee >(xz >backup.xz)`. Daemons are no leftovers.
 */
import type { ProcessEntry } from "./process-entry.ts";
import { processNames } from "./process-tree.ts";

export interface Linger {
  /** Milliseconds that leftovers get after a normal end; may be Infinity. */
  readonly ms: number;
  /** As the user typed it; undefined for the default. */
  readonly text?: string | undefined;
  /** Milliseconds that they get after a signal. */
  readonly graceMs: number;
}

export const lingerMsDefault = 5_000;

/** Why leftovers could not finish although the command's outcome depends on them. */
export type CutOff = "linger" | NodeJS.Signals;

/** True if the user has asked for the wait, so that the command fails without its leftovers. */
export function isRequired({ ms, text }: Linger): boolean {
  return text !== undefined && ms > 0;
}

export function lingeringText(left: readonly ProcessEntry[]): string {
  return `waiting for what the command left running: ${processNames(left)}`;
}

export function overLingerText(left: readonly ProcessEntry[], { text }: Linger): string {
  return `--linger ${text} is over; stopping what the command left running: ${processNames(left)}`;
}

export function leftoverText(left: readonly ProcessEntry[], wasSignalled: boolean): string {
  const advice = wasSignalled
    ? "after a signal --term-grace sets the wait, not --linger"
    : "use --linger TIME to wait longer, or setsid for a service";
  return `killed what the command left running: ${processNames(left)}; ${advice}`;
}
