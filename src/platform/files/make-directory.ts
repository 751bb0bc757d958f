import {
  closeSync,
  constants,
  existsSync,
  mkdirSync,
  openSync,
  renameSync,
  rmdirSync,
  type Stats,
  statSync,
} from "node:fs";
import path from "node:path";
import { orUndefined } from "../../api/or-undefined.ts";
import {
  type Access,
  accessIn,
  accessInSync,
  grant,
  grantSync,
  groupDirectoryMode,
  ownerAccessIn,
} from "./inherited-access.ts";
import { exists, mkdir, rename, rmdir, statIfAble, withFile } from "./mount-files.ts";
import { syncDirectoryIfAble } from "./replace-file.ts";

/** What a new directory inherits from its parent; `accessIn` has the rules. */
const accessOf = { nothing: () => undefined, owner: ownerAccessIn, access: accessIn };

const directoryFlags = constants.O_RDONLY | constants.O_DIRECTORY | constants.O_NOFOLLOW;

/**
 * Creates a directory and its missing parents. Avoids Node's `recursive` option, which loops
 * forever below a directory that exists but fails mkdir with ENOENT, as /proc does.
 * @returns the topmost directory that was missing, if any
 * @throws file system errors
 */
export async function makeDirectory(
  directory: string,
  mode: number,
  inherits: keyof typeof accessOf = "nothing",
): Promise<string | undefined> {
  if (isThere(await statIfAble(directory))) return undefined;
  const parent = path.dirname(directory);
  const hasParent = parent === directory || (await exists(parent));
  const above = hasParent ? undefined : await makeDirectory(parent, mode, inherits);
  await makeOneDirectory(directory, mode, await accessOf[inherits](parent));
  return above ?? directory;
}

/** Creates a directory unless it exists, but never a parent. @throws file system errors */
export async function makeOneDirectory(
  directory: string,
  mode: number,
  access: Access | undefined,
): Promise<void> {
  // The rename would replace a directory that is empty.
  if (access !== undefined && isThere(await statIfAble(directory))) return;
  const fresh = firstNameOf(directory, access);
  try {
    await mkdir(fresh, { mode });
    if (access === undefined) return;
    await withFile(fresh, directoryFlags, (handle) => grant(handle, access, groupDirectoryMode));
    await rename(fresh, directory);
  } catch (error) {
    if (access !== undefined) await rmdir(fresh).catch(() => {});
    // Another process may have been faster.
    if (!isThere(await statIfAble(directory))) throw error;
  }
}

/** For a directory of settings, which a power cut must not take away with its files. */
export async function makeDurableDirectory(directory: string, mode: number): Promise<void> {
  const created = await makeDirectory(directory, mode, "owner");
  if (created === undefined) return;
  for (let at = directory; at !== path.dirname(created); at = path.dirname(at)) {
    await syncDirectoryIfAble(path.dirname(at));
  }
}

/** Like `makeDirectory`, for a part of a SQLite store, which is used synchronously. */
export function makeStorePart(directory: string): string | undefined {
  if (isThere(statSync(directory, { throwIfNoEntry: false }))) return undefined;
  const parent = path.dirname(directory);
  const above = parent === directory || existsSync(parent) ? undefined : makeStorePart(parent);
  const access = accessInSync(parent);
  const fresh = firstNameOf(directory, access);
  try {
    mkdirSync(fresh, { mode: 0o700 });
    if (access !== undefined) {
      const fd = openSync(fresh, directoryFlags);
      grantSync(fd, access, groupDirectoryMode);
      closeSync(fd);
      renameSync(fresh, directory);
    }
  } catch (error) {
    if (access !== undefined) orUndefined(() => rmdirSync(fresh));
    if (!isThere(statSync(directory, { throwIfNoEntry: false }))) throw error;
  }
  return above ?? directory;
}

function isThere(found: Stats | undefined): boolean {
  if (found !== undefined && !found.isDirectory()) throw new Error("not a directory");
  return found !== undefined;
}

/** A temporary name keeps other users from seeing a directory before they have access. */
function firstNameOf(directory: string, access: Access | undefined): string {
  return access === undefined ? directory : `${directory}.new-${crypto.randomUUID().slice(0, 8)}`;
}

/** The directory itself, or its nearest existing ancestor. */
export function existingAboveSync(directory: string): string {
  let found = directory;
  while (!existsSync(found) && found !== path.dirname(found)) found = path.dirname(found);
  return found;
}
