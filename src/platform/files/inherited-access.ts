/**
 * Owner and mode of the files that lockd creates, chosen so that they lock out no user of their
 * directory. Files that root creates go to the directory's owner. If a store's directory is set up
 * for a group, its files are too, whatever the umask. All other files are private.
 */

import { fchmodSync, fchownSync, type Stats, statSync } from "node:fs";
import { open, writeFile } from "node:fs/promises";
import path from "node:path";
import { orUndefined } from "../../api/or-undefined.ts";

export interface Access {
  /** Set only for root, in another user's directory. */
  readonly owner: { readonly uid: number; readonly gid: number } | undefined;
  readonly isForGroup: boolean;
}

const groupFileMode = 0o660;
export const groupDirectoryMode = 0o2770;

/** Setgid and open to the group, but neither sticky nor writable by everybody. */
export function isSetUpForGroup({ mode }: Stats): boolean {
  return (mode & 0o3072) === 0o2070;
}

/**
 * Undefined if new files should simply be private. An existing database overrides the directory:
 * its owner may differ, and a store that was created private stays so.
 */
export function accessIn(directory: string): Access | undefined {
  const found = statOf(directory);
  if (found === undefined) return undefined;
  const isRoot = process.geteuid?.() === 0;
  if (!isRoot && !isSetUpForGroup(found)) return undefined;
  const { mode, uid, gid } = statOf(path.join(directory, "lockd.db")) ?? found;
  const isForGroup = isSetUpForGroup(found) && (mode & 0o020) !== 0;
  const owner = isRoot && uid !== 0 ? { uid, gid } : undefined;
  return owner === undefined && !isForGroup ? undefined : { owner, isForGroup };
}

/** For a directory that is no part of a store: only its parent's owner counts. */
export function ownerAccessIn(directory: string): Access | undefined {
  const { uid = 0, gid = 0 } = (process.geteuid?.() === 0 && statOf(directory)) || {};
  return uid === 0 ? undefined : { owner: { uid, gid }, isForGroup: false };
}

/**
 * For a file or directory that this process has just made. Takes a descriptor, since others could
 * swap a name for a link. Never fails: some file systems have no owners or modes.
 */
export function grant(fd: number, access: Access | undefined, groupMode = groupFileMode): void {
  if (access === undefined) return;
  const { owner, isForGroup } = access;
  if (isForGroup) orUndefined(() => fchmodSync(fd, groupMode));
  if (owner !== undefined) orUndefined(() => fchownSync(fd, owner.uid, owner.gid));
}

/** Gives a new file the access of its directory. */
export function inherit(fd: number, file: string): void {
  grant(fd, accessIn(path.dirname(file)));
}

/** Writes and syncs a file that must not exist yet. @throws file system errors */
export async function writeNewFile(
  file: string,
  content: Parameters<typeof writeFile>[1],
  signal?: AbortSignal,
): Promise<void> {
  const handle = await open(file, "wx", 0o600);
  try {
    inherit(handle.fd, file);
    await writeFile(handle, content, { signal });
    await handle.sync();
  } finally {
    await handle.close();
  }
}

function statOf(file: string): Stats | undefined {
  return orUndefined(() => statSync(file, { throwIfNoEntry: false }));
}
