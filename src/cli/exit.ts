/** Ends a command's process, also while a mount hangs or nobody reads a server's output. */
import { existsSync } from "node:fs";
import { hasRunningCalls } from "../platform/files/mount-calls.ts";
import { pendingServerOutputs } from "./output/shared-pipe.ts";

const shell = "/bin/sh";

/** How long a finished command waits for its last file calls, and a server for its output. */
const lastCallsMs = 1_000;

/**
 * `process.exit` waits for each thread that is in a file call, for as long as its mount hangs. So
 * then the process becomes a shell that exits with the same code, and the kernel ends the threads.
 * The same goes for a thread that writes a server's output, the rest of which is discarded.
 */
export function exitNow(exitCode = process.exitCode): never {
  const pending = pendingServerOutputs();
  for (const output of pending) output.destroy();
  // Added last, so that the other listeners have flushed the output and restored the terminal.
  process.once("exit", (code) => {
    if ((!hasRunningCalls() && pending.length === 0) || !existsSync(shell)) return;
    process.execve?.(shell, [shell, "-c", `exit ${code}`], {});
  });
  process.exit(exitCode);
}

/** Gives the readers of a server that has stopped a moment to take its last lines. */
export async function waitForServerOutput(): Promise<void> {
  const written = pendingServerOutputs().map(
    (output) => new Promise((done) => output.write("", done)),
  );
  await new Promise((done) => {
    setTimeout(done, lastCallsMs).unref();
    void Promise.all(written).then(done);
  });
}

/**
 * For a finished command: ends the process if file calls outlast its output, or if it has served
 * and its output is stalled.
 */
export function exitDespiteHungCalls(): void {
  const check = (): void => {
    if (hasRunningCalls() && process.stdout.writableLength === 0) exitNow();
    if (pendingServerOutputs().length > 0) exitNow();
  };
  setInterval(check, lastCallsMs).unref();
}
