/**
 * Keeps lockd's cache of compiled code useful through the full tier. Without the cache, a command
 * takes twice the CPU time. Runs after `caches.ts`, which chooses the cache's directory.
 */
import { readdirSync, rmSync, statSync, utimesSync } from "node:fs";
import path from "node:path";
import { orUndefined } from "../../src/api/or-undefined.ts";
import { Sandbox } from "../e2e/sandbox.ts";

/** lockd empties the whole cache above 64 files, and the tests have twice as many kinds of use. */
const filesMax = 56;
const evictEveryMs = 1_000;

export async function setup(): Promise<() => void> {
  const directory = path.join(process.env.XDG_CACHE_HOME as string, "lockd/code");
  await compileLongRunningCommands();
  const kept = new Set(readdirSync(directory));
  const timer = setInterval(() => evictLeastRecentlyUsed(directory, kept), evictEveryMs);
  return () => clearInterval(timer);
}

/** A command saves its code when it ends by itself, but most tests kill these. */
export async function compileLongRunningCommands(): Promise<void> {
  const sandbox = new Sandbox();
  const server = await sandbox.serve(["--drain-grace=0s"]);
  await sandbox.run(["run", "key", "--server", server.url, "--", "true"]);
  await sandbox.run(["mcp", "--server", server.url]);
  server.child.kill();
  await server.ended;
  await sandbox.run(["mcp"]);
  sandbox.remove();
}

export function evictLeastRecentlyUsed(directory: string, kept: ReadonlySet<string>): void {
  // A file with a process id at its end is still being written.
  const files = (orUndefined(() => readdirSync(directory)) ?? [])
    .filter((name) => !kept.has(name) && !/\.\d+$/.test(name))
    .map((name) => path.join(directory, name))
    .map((file) => ({ file, usedMs: orUndefined(() => lastUseMs(file)) ?? 0 }))
    .sort((one, other) => other.usedMs - one.usedMs);
  for (const { file } of files.slice(filesMax - kept.size)) {
    rmSync(file, { force: true, recursive: true });
  }
}

/** Linux records only the first read after a change, so each recorded read is followed by one. */
function lastUseMs(file: string): number {
  const { atime, mtime } = statSync(file);
  if (atime > mtime) utimesSync(file, atime, atime);
  return atime.getTime();
}
