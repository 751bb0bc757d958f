/**
 * Owner and mode of the files that lockd creates, chosen so that they lock out no user of their
 * directory. Files that root creates go to the directory's owner. If a store's directory is set up
 * for a group, its files are too, whatever the umask. All other files are private.
 */

import { fchmodSync, fchownSync, type Stats, statSync } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import path from "node:path";
import { orUndefined } from "../../api/or-undefined.ts";
import { callOnMount } from "./mount-calls.ts";
import { statIfAble } from "./mount-files.ts";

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
export async function accessIn(directory: string): Promise<Access | undefined> {
  const found = await statIfAble(directory);
  if (found === undefined || !mayPassOn(found)) return undefined;
  return accessOf(found, await statIfAble(path.join(directory, "lockd.db")));
}

export function accessInSync(directory: string): Access | undefined {
  const found = statOf(directory);
  if (found === undefined || !mayPassOn(found)) return undefined;
  return accessOf(found, statOf(path.join(directory, "lockd.db")));
}

function isRoot(): boolean {
  return process.geteuid?.() === 0;
}

function mayPassOn(directory: Stats): boolean {
  return isRoot() || isSetUpForGroup(directory);
}

function accessOf(directory: Stats, database: Stats | undefined): Access | undefined {
  const { mode, uid, gid } = database ?? directory;
  const isForGroup = isSetUpForGroup(directory) && (mode & 0o020) !== 0;
  const owner = isRoot() && uid !== 0 ? { uid, gid } : undefined;
  return owner === undefined && !isForGroup ? undefined : { owner, isForGroup };
}

/** For a directory that is no part of a store: only its parent's owner counts. */
export async function ownerAccessIn(directory: string): Promise<Access | undefined> {
  const { uid = 0, gid = 0 } = (isRoot() && (await statIfAble(directory))) || {};
  return uid === 0 ? undefined : { owner: { uid, gid }, isForGroup: false };
}

/**
 * For a file or directory that this process has just made. Takes a descriptor, since others could
 * swap a name for a link. Never fails: some file systems have no owners or modes.
 */
export async function grant(
  handle: FileHandle,
  access: Access | undefined,
  groupMode = groupFileMode,
): Promise<void> {
  if (access === undefined) return;
  const { owner, isForGroup } = access;
  if (isForGroup) await handle.chmod(groupMode).catch(() => {});
  if (owner !== undefined) await handle.chown(owner.uid, owner.gid).catch(() => {});
}

export function grantSync(fd: number, access: Access | undefined, groupMode = groupFileMode): void {
  if (access === undefined) return;
  const { owner, isForGroup } = access;
  if (isForGroup) orUndefined(() => fchmodSync(fd, groupMode));
  if (owner !== undefined) orUndefined(() => fchownSync(fd, owner.uid, owner.gid));
}

/** Gives a new file of a SQLite store the access of its directory. */
export function inherit(fd: number, file: string): void {
  grantSync(fd, accessInSync(path.dirname(file)));
}

/** Writes and syncs a file that must not exist yet. @throws file system errors */
export async function writeNewFile(
  file: string,
  content: Uint8Array | string | AsyncIterable<Uint8Array>,
  signal?: AbortSignal,
): Promise<void> {
  const access = await accessIn(path.dirname(file));
  const chunks = typeof content === "string" || content instanceof Uint8Array ? [content] : content;
  const handle = await callOnMount(file, () => open(file, "wx", 0o600));
  try {
    if (access !== undefined) await callOnMount(file, () => grant(handle, access));
    // Other calls get their turns between the chunks.
    for await (const chunk of chunks) {
      await callOnMount(file, () => handle.writeFile(chunk, { signal }));
    }
    await callOnMount(file, () => handle.sync());
  } finally {
    await callOnMount(file, () => handle.close());
  }
}

function statOf(file: string): Stats | undefined {
  return orUndefined(() => statSync(file, { throwIfNoEntry: false }));
}
