/** Ends a command's process, also while a mount hangs. */
import { existsSync } from "node:fs";
import { hasRunningCalls } from "../platform/files/mount-calls.ts";

const shell = "/bin/sh";

/** How long a finished command waits for its last file calls. */
const lastCallsMs = 1_000;

/**
 * `process.exit` waits for each thread that is in a file call, for as long as its mount hangs. So
 * then the process becomes a shell that exits with the same code, and the kernel ends the threads.
 */
export function exitNow(exitCode = process.exitCode): never {
  // Added last, so that the other listeners have flushed the output and restored the terminal.
  process.once("exit", (code) => {
    if (!hasRunningCalls() || !existsSync(shell)) return;
    process.execve?.(shell, [shell, "-c", `exit ${code}`], {});
  });
  process.exit(exitCode);
}

/** For a finished command: ends the process if file calls outlast its output. */
export function exitDespiteHungCalls(): void {
  const check = (): void => {
    if (hasRunningCalls() && process.stdout.writableLength === 0) exitNow();
  };
  setInterval(check, lastCallsMs).unref();
}
