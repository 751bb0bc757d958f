/** Questions to the person at the terminal; they go to stderr, as stdout carries the result. */

import { createInterface } from "node:readline/promises";
import { isatty } from "node:tty";
import { escapeControls } from "../../api/control-characters.ts";
import { UsageError } from "../../api/usage-error.ts";
import { note } from "../output/output.ts";

export function canAsk(): boolean {
  return isatty(0) && isatty(2);
}

/** The answer, trimmed; empty after Ctrl-C or Ctrl-D. */
export async function ask(question: string): Promise<string> {
  const terminal = createInterface({ input: process.stdin, output: process.stderr });
  try {
    return (await terminal.question(`${escapeControls(question)} `)).trim();
  } catch (error) {
    if (!(error instanceof Error) || error.name !== "AbortError") throw error;
    note("");
    return "";
  } finally {
    terminal.close();
  }
}

export function notConfirmed(): UsageError {
  note("nothing was changed");
  return new UsageError("not confirmed");
}

/** Prompts on a terminal; elsewhere `--yes` is required. @throws UsageError */
export async function confirm(
  question: string,
  yes: boolean | undefined,
  why = "this cannot be undone",
): Promise<void> {
  if (yes === true) return;
  if (!canAsk()) throw new UsageError(`${why}; say --yes`);
  if (!/^y(es)?$/i.test(await ask(`${question} [y/N]`))) throw notConfirmed();
}

/** Prints the warning, and prompts on a terminal. A script needs no `--yes`. @throws UsageError */
export async function warnAndConfirm(warning: string, question: string, yes?: boolean) {
  note(warning);
  if (canAsk()) await confirm(question, yes);
}
