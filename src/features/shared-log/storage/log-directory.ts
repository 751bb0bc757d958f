/**
 * A store directory that holds a shared log. The log is in `shared-log`, and the name `lockd.db`
 * stays occupied: by a directory, or by the retired database of a converted store. Only one process
 * can create that name, so it decides the race between creating a log and creating a database.
 */

import path from "node:path";
import { writeNewFile } from "../../../platform/files/inherited-access.ts";
import { makeDirectory } from "../../../platform/files/make-directory.ts";
import { exists, statIfAble } from "../../../platform/files/mount-files.ts";
import { syncDirectory } from "../../../platform/files/replace-file.ts";
import { StoreFailure } from "../../../ports/store.ts";
import { logDirectoryOf } from "../../../storage/disk/directory-layout.ts";
import { makeStoreDirectory } from "../../../storage/disk/store-directory.ts";
import { FileBlobs } from "./blobs/file-blobs.ts";

const notice =
  "This store is a shared log, kept in ../shared-log.\n" +
  "This directory keeps lockd from creating an empty database beside it. Leave it here.\n";

export function directoryBlobs(directory: string): FileBlobs {
  return new FileBlobs({
    label: `disk://${directory}`,
    root: logDirectoryOf(directory),
    makeRoot: () => makeLogDirectory(directory),
  });
}

/** @throws StoreFailure if the directory holds a database; file system errors */
async function makeLogDirectory(directory: string): Promise<void> {
  const root = logDirectoryOf(directory);
  if (await exists(root)) return;
  const blocker = path.join(directory, "lockd.db");
  await makeStoreDirectory(directory);
  try {
    await makeDirectory(blocker, 0o755, "access");
  } catch (error) {
    if ((await statIfAble(blocker))?.isFile() !== true) throw error;
    const detail = "another process has just made it a SQLite store; try again";
    throw new StoreFailure("failed", `disk://${directory}: ${detail}`);
  }
  // Only a notice, which another process may have written already.
  await writeNewFile(path.join(blocker, "README"), notice).catch(() => {});
  await syncDirectory(directory);
  await makeDirectory(root, 0o700, "access");
  await syncDirectory(directory);
  // The parent directory may be searchable but not readable.
  await syncDirectory(path.dirname(directory)).catch(() => {});
}
