/**
 * How servers and clients notice that certificate files were replaced. They compare stamps, because
 * file system events miss a swapped link further up the path, and changes made over NFS.
 */
import { statSync } from "node:fs";
import { orUndefined } from "../api/or-undefined.ts";
import { filesOfBundle } from "./separate-files.ts";

/** The time between two comparisons. */
export const stampIntervalMs = 1_000;

/**
 * A text that changes when one of these files or bundles is written, replaced or removed. Take it
 * before reading them, so that a change during the read is noticed later.
 */
export function stampOf(names: readonly string[]): string {
  const stamps = names.flatMap(filesOfBundle).map((file) => {
    const found = orUndefined(() => statSync(file));
    // A pipe can be read only once, and so never counts as changed.
    return found?.isFile() ? `${found.ino}:${found.size}:${found.mtimeMs}:${found.ctimeMs}` : "-";
  });
  return stamps.join();
}
