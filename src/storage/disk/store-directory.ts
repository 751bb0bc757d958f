/** Makes a store's directory, and explains why one cannot be used. */

import { accessSync, constants, readdirSync, statSync } from "node:fs";
import path from "node:path";
import { orUndefined } from "../../api/or-undefined.ts";
import { homeDirectory } from "../../platform/files/home-directory.ts";
import { existingAboveSync, makeDirectory } from "../../platform/files/make-directory.ts";
import { existingAbove, statIfAble } from "../../platform/files/mount-files.ts";
import { codeOf, failureOfFile } from "../../platform/files/sqlite-failure.ts";
import { otherLocks } from "../../platform/text.ts";
import { StoreFailure } from "../../ports/store.ts";

/** `~`, `~user` or a variable, as systemd, cron and config files leave them. */
const unexpanded = /(?<=\/)~[\w.-]*(?=\/|$)|\$\{\w+\}|\$[A-Z_][A-Z0-9_]*/;

const toShare = "to share a store, make its directory with `sudo install -d -m 2770 -g GROUP DIR`";

/**
 * @throws StoreFailure, also for a new path that looks like a mistake, such as an unexpanded `~`
 */
export async function makeStoreDirectory(directory: string): Promise<void> {
  if ((await statIfAble(directory))?.isDirectory()) return;
  const mistake = await mistakeInName(directory);
  if (mistake !== undefined) {
    const advice = "write the real path, or make the directory first if that is its name";
    throw new StoreFailure("failed", `${mistake}; ${advice}`);
  }
  // Never shared with a group: that requires a directory that somebody has set up for this store.
  await makeDirectory(directory, 0o755, "owner").catch(failureOfFile(directory));
}

/** Why a path looks like a mistake, if it does. Checks only the part that does not exist yet. */
export async function mistakeInName(directory: string): Promise<string | undefined> {
  const missing = `/${path.relative(await existingAbove(directory), directory)}`;
  // What Node.js makes of such bytes in `HOME` or the working directory.
  if (missing.includes("\ufffd")) return "its name is not UTF-8";
  const [word] = unexpanded.exec(missing) ?? [];
  return word && `no shell has expanded ${word}`;
}

/** The first part of a store, or the directory above it, that this process may not change. */
export function deniedPart(directory: string) {
  const above = existingAboveSync(directory);
  const names = above === directory ? (orUndefined(() => readdirSync(directory)) ?? []) : [];
  const parts = names.filter((name) => partName.test(name)).map((name) => path.join(above, name));
  for (const file of [above, ...parts]) {
    try {
      const search = statSync(file).isDirectory() ? constants.X_OK : 0;
      accessSync(file, constants.R_OK | constants.W_OK | search);
    } catch (error) {
      const found = orUndefined(() => statSync(file));
      if (found !== undefined) return { file, found, isReadOnly: codeOf(error) === "EROFS" };
    }
  }
  return undefined;
}

/** The files and directories of a store that commands must be able to change. */
const partName = /^((lockd|owner)\.db(-\w+)?|lockd\.sock|content|journal|index|shared-log)$/;

/** Never suggests another store: an agent in a sandbox would take it, and lock nobody out. */
export function writableAdvice(directory: string): string {
  const above = path.dirname(directory);
  const home = homeDirectory(process.env);
  const isDefault = home !== undefined && above === path.join(home, ".lockd");
  const name = isDefault ? "~/.lockd" : directory;
  return `make ${name} writable (in a sandbox, allow writes there), because ${otherLocks}`;
}

/** The reason and a next step. `reported` is the error, for where permissions show no reason. */
export function whyDenied(directory: string, reported: string): string {
  const advice = writableAdvice(directory);
  const denied = deniedPart(directory);
  // A sandbox may refuse a write that `access` allows.
  if (denied === undefined) return `${reported}; if writes are refused, ${advice}`;
  const { file, found, isReadOnly } = denied;
  if (isReadOnly) return `${file} is on a read-only file system; ${advice}`;
  const mode = `mode ${(found.mode & 0o7777).toString(8).padStart(4, "0")}`;
  const uid = process.geteuid?.();
  if (found.uid === uid) return `permission denied: ${file} has ${mode}; ${advice}`;
  const whose = `belongs to user id ${found.uid} (${mode}), and you are ${uid}`;
  const fact = `permission denied: ${file} ${whose}`;
  if (file.startsWith(directory)) return `${fact}; ${toShare}, or see \`lockd doctor\``;
  const isTyped = file === "/" && !directory.endsWith("/.lockd/store");
  const relative = isTyped ? "a disk:// path always begins at /; " : "";
  return `${fact}; ${relative}${advice}`;
}
