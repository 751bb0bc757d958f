import { statSync } from "node:fs";
import path from "node:path";
import { StoreFailure } from "../../engine/ports/store.ts";
import { codeOf } from "./sqlite-failure.ts";

/**
 * A process can go on using a database that was deleted, moved or replaced, while others use the
 * one that has its name now: both would grant the same key.
 * @param file must be open, so that its inode is not reused
 * @returns a check that throws StoreFailure "replaced" once the name leads to another file or none
 */
export function sameFileCheck(file: string): () => void {
  const first = statSync(file, { throwIfNoEntry: false });
  const isSame = (): boolean => {
    try {
      const now = statSync(file);
      return now.ino === first?.ino && now.dev === first.dev;
    } catch (error) {
      // Other errors say nothing about the file: the process may have given up its rights.
      return codeOf(error) !== "ENOENT" && codeOf(error) !== "ENOTDIR";
    }
  };
  return () => {
    if (isSame()) return;
    const what = "was deleted, moved or replaced while this process used it";
    throw new StoreFailure("replaced", `${path.dirname(file)} ${what}`);
  };
}
