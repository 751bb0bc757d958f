/** Gives a test run, and every process it starts, caches that are removed at its end. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";

export function setup(): void {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-caches-"));
  process.on("exit", () => rmSync(directory, { recursive: true, force: true, maxRetries: 3 }));
  delete process.env.LOCKD_CACHE_DIR;
  process.env.XDG_CACHE_HOME = directory;
  // Processes and threads that run the sources would each strip the types of hundreds of files.
  process.env.NODE_COMPILE_CACHE = path.join(directory, "node");
}
