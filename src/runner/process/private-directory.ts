/** The directory of a runner's temporary files, which a cleaner of /tmp may remove at any time. */
import { lstat, rm } from "node:fs/promises";
import { makeDirectory } from "../../platform/files/make-directory.ts";
import { writing } from "../../platform/files/replace-file.ts";

/**
 * Creates the directory unless it is there. Other users may know its name by now, so it must have
 * the owner that it had at first. On some mounts that is not this process's user.
 * @returns the owner's id @throws file_unwritable
 */
export function ensurePrivateDirectory(directory: string, firstOwner?: number): Promise<number> {
  return writing(directory, async () => {
    await makeDirectory(directory, 0o700);
    const found = await lstat(directory);
    if (found.isDirectory() && found.uid === (firstOwner ?? found.uid)) return found.uid;
    throw new Error("somebody else has replaced it");
  });
}

/** Never rejects: an unusable TMPDIR must not prevent a commit, or change the exit code. */
export async function removeTemporary(fileOrDirectory: string): Promise<void> {
  await rm(fileOrDirectory, { recursive: true, force: true }).catch(() => {});
}
