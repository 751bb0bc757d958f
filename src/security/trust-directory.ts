/**
 * Reads the directory of additionally trusted certificates: the CAs of other islands, or single
 * leaves.
 */
import type { X509Certificate } from "node:crypto";
import { readdirSync, statSync } from "node:fs";
import path from "node:path";
import { orUndefined } from "../api/or-undefined.ts";
import { readSmallFile } from "../platform/files/small-file.ts";
import { certificatesIn } from "./bundle.ts";
import { invalidBundle, parsePem } from "./pem.ts";

export interface TrustFile {
  readonly file: string;
  /** Each is trusted by itself. Empty for a file that has none, or that has a problem. */
  readonly certificates: readonly X509Certificate[];
  /** Why the file cannot be read. */
  readonly problem?: string;
}

/**
 * The regular files of the directory, by name; links are followed, as mounted secrets are links. A
 * missing directory has none.
 * @throws invalid_bundle when the directory cannot be listed
 */
export function readTrustDirectory(directory: string): TrustFile[] {
  return namesIn(directory).flatMap((name): TrustFile[] => {
    const file = path.join(directory, name);
    try {
      if (!statSync(file).isFile()) return [];
      return [{ file, certificates: certificatesIn(parsePem(readSmallFile(file), file), file) }];
    } catch (error) {
      return [{ file, certificates: [], problem: (error as Error).message }];
    }
  });
}

/** The paths in the directory; none if it cannot be listed. */
export function trustPathsIn(directory: string): string[] {
  return (orUndefined(() => namesIn(directory)) ?? []).map((name) => path.join(directory, name));
}

function namesIn(directory: string): string[] {
  try {
    return readdirSync(directory).sort();
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (code === "ENOENT") return [];
    throw invalidBundle(directory, `the trust directory cannot be read: ${message}`, error);
  }
}
