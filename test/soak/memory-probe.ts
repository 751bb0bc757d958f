/**
 * Loaded into the server of a soak test (`--import`), to measure the memory in use after a garbage
 * collection. It responds to each IPC message. With `TEST_MEMORY_DIRECTORY` it also appends a
 * sample every 10 s to a file there, named after the server's home directory. Neither keeps the
 * process alive.
 */
import { appendFileSync } from "node:fs";
import { homedir } from "node:os";
import path from "node:path";
import { isMainThread } from "node:worker_threads";

function measure() {
  globalThis.gc?.();
  const { heapUsed, external, rss } = process.memoryUsage();
  return { atMs: performance.now(), heapUsed, external, rss };
}

process.on("message", () => process.send?.(measure()));
process.channel?.unref();

const directory = process.env.TEST_MEMORY_DIRECTORY;
if (directory !== undefined && isMainThread) {
  const file = path.join(directory, path.basename(homedir()));
  setInterval(() => appendFileSync(file, `${JSON.stringify(measure())}\n`), 10_000).unref();
}
