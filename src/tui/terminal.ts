/** Detects the terminal's capabilities from the environment, and restores it on exit. */

import process from "node:process";
import { exitNow } from "../cli/exit.ts";
import { noteLines } from "../cli/output/output.ts";

export interface TerminalCapabilities {
  readonly hasColour: boolean;
  readonly hasUnicode: boolean;
  readonly isScreenReader: boolean;
}

/** Any non-empty `NO_COLOR` disables colour (no-color.org). */
export function capabilitiesOf(
  env: NodeJS.ProcessEnv,
  isScreenReader = false,
): TerminalCapabilities {
  const locale = env.LC_ALL || env.LC_CTYPE || env.LANG || "";
  const isPlain = env.TERM === "dumb" || env.TERM === "linux";
  return {
    hasColour: (env.NO_COLOR ?? "") === "" && env.TERM !== "dumb",
    // Trust the locale if one is set; otherwise assume UTF-8, as most terminals use it.
    hasUnicode: !isPlain && (locale === "" || /utf-?8/i.test(locale)),
    isScreenReader: isScreenReader || env.INK_SCREEN_READER === "true",
  };
}

/** Main screen, cursor shown, styles reset, bracketed paste off, synchronised output ended. */
const restoring = "\u001b[?2026l\u001b[?2004l\u001b[0m\u001b[?25h\u001b[?1049l";

const ending = ["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT"] as const;

/**
 * Protects the terminal until the returned function is called. A crash restores the terminal,
 * prints the error and exits with code 1. `onSignal` should shut the dashboard down cleanly.
 */
export function protectTerminal(onSignal: (name: (typeof ending)[number]) => void): () => void {
  const restore = (): void => {
    try {
      process.stdin.setRawMode?.(false);
      process.stdout.write(restoring);
    } catch {
      // The terminal is gone; there is nothing to restore.
    }
  };
  const onCrash = (error: unknown): void => {
    restore();
    noteLines(`lockd: internal: ${error instanceof Error ? error.stack : error}\n`);
    exitNow(1);
  };
  for (const name of ending) process.on(name, onSignal);
  process.on("exit", restore);
  // Unhandled rejections arrive here too, unless a server in this process handles them.
  process.on("uncaughtException", onCrash);
  return () => {
    for (const name of ending) process.off(name, onSignal);
    process.off("exit", restore);
    process.off("uncaughtException", onCrash);
  };
}
