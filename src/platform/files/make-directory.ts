import {
  closeSync,
  constants,
  existsSync,
  mkdirSync,
  openSync,
  renameSync,
  rmdirSync,
  statSync,
} from "node:fs";
import path from "node:path";
import { orUndefined } from "../../api/or-undefined.ts";
import {
  type Access,
  accessIn,
  grant,
  groupDirectoryMode,
  ownerAccessIn,
} from "./inherited-access.ts";
import { syncDirectoryIfAble } from "./replace-file.ts";

/** What a new directory inherits from its parent; `accessIn` has the rules. */
const accessOf = { nothing: () => undefined, owner: ownerAccessIn, access: accessIn };

/**
 * Creates a directory and its missing parents. Avoids Node's `recursive` option, which loops
 * forever below a directory that exists but fails mkdir with ENOENT, as /proc does.
 * @returns the topmost directory that was missing, if any
 * @throws file system errors
 */
export function makeDirectory(
  directory: string,
  mode: number,
  inherits: keyof typeof accessOf = "nothing",
): string | undefined {
  if (isThere(directory)) return undefined;
  const parent = path.dirname(directory);
  const above =
    parent === directory || existsSync(parent) ? undefined : makeDirectory(parent, mode, inherits);
  const access = accessOf[inherits](parent);
  try {
    if (access === undefined) mkdirSync(directory, { mode });
    else makeWith(directory, mode, access);
  } catch (error) {
    // Another process may have been faster.
    if (!isThere(directory)) throw error;
  }
  return above ?? directory;
}

/** For a directory of settings, which a power cut must not take away with its files. */
export async function makeDurableDirectory(directory: string, mode: number): Promise<void> {
  const created = makeDirectory(directory, mode, "owner");
  if (created === undefined) return;
  for (let at = directory; at !== path.dirname(created); at = path.dirname(at)) {
    await syncDirectoryIfAble(path.dirname(at));
  }
}

/** For a directory inside a store. */
export function makeStorePart(directory: string): string | undefined {
  return makeDirectory(directory, 0o700, "access");
}

function isThere(directory: string): boolean {
  const found = statSync(directory, { throwIfNoEntry: false });
  if (found !== undefined && !found.isDirectory()) throw new Error("not a directory");
  return found !== undefined;
}

/**
 * Uses a temporary name first, so that other users never see the directory before they have access.
 */
function makeWith(directory: string, mode: number, access: Access): void {
  const fresh = `${directory}.new-${crypto.randomUUID().slice(0, 8)}`;
  mkdirSync(fresh, { mode });
  try {
    const fd = openSync(fresh, constants.O_RDONLY | constants.O_DIRECTORY | constants.O_NOFOLLOW);
    grant(fd, access, groupDirectoryMode);
    closeSync(fd);
    renameSync(fresh, directory);
  } catch (error) {
    orUndefined(() => rmdirSync(fresh));
    throw error;
  }
}

/** The directory itself, or its nearest existing ancestor. */
export function existingAbove(directory: string): string {
  let found = directory;
  while (!existsSync(found) && found !== path.dirname(found)) found = path.dirname(found);
  return found;
}
