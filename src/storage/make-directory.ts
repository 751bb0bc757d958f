import { mkdirSync, statSync } from "node:fs";
import path from "node:path";

/**
 * Creates a directory and its missing parents. Avoids Node's `recursive` option, which loops
 * forever below a directory that exists but answers mkdir with ENOENT, as /proc does.
 * @throws file system errors
 */
export function makeDirectory(directory: string, mode: number): void {
  if (makeOne(directory, mode)) return;
  makeDirectory(path.dirname(directory), mode);
  if (!makeOne(directory, mode)) mkdirSync(directory, { mode });
}

/** False when a parent seems to be missing. */
function makeOne(directory: string, mode: number): boolean {
  try {
    mkdirSync(directory, { mode });
    return true;
  } catch (error) {
    const found = statSync(directory, { throwIfNoEntry: false });
    if (found?.isDirectory() === true) return true;
    if (found !== undefined) throw new Error("not a directory", { cause: error });
    const isMissing = (error as NodeJS.ErrnoException).code === "ENOENT";
    if (isMissing && path.dirname(directory) !== directory) return false;
    throw error;
  }
}
