/** The names inside a store directory that tell which kind of store it holds. Loads no SQLite. */
import path from "node:path";
import { exists, statIfAble } from "../../platform/files/mount-files.ts";

export function logDirectoryOf(directory: string): string {
  return path.join(directory, "shared-log");
}

/** Exists from the start of a conversion to a log until its end. */
export function convertingDirectoryOf(directory: string): string {
  return path.join(directory, "converting");
}

/** Which kind of store a directory holds; undefined if none was created yet. */
export async function kindHeldIn(directory: string): Promise<"sqlite" | "log" | undefined> {
  if (await exists(logDirectoryOf(directory))) return "log";
  const database = await statIfAble(path.join(directory, "lockd.db"));
  if (database !== undefined) return database.isDirectory() ? "log" : "sqlite";
  // A store that lost its database must be refused, not created anew as a log.
  return (await exists(path.join(directory, "lockd.made"))) ? "sqlite" : undefined;
}
