import { accessSync, constants, existsSync } from "node:fs";
import { userInfo } from "node:os";
import path from "node:path";
import { orUndefined } from "../api/or-undefined.ts";

type Variables = Readonly<Record<string, string | undefined>>;

/**
 * `HOME`, or the user's passwd entry when `HOME` names no home of theirs: it is unset, empty,
 * relative or `/`, as in containers and under init, or it is closed to them, as after `su -m`.
 * Undefined for a user id without such an entry and without `HOME`.
 * @param inside what is looked for in the home
 */
export function homeDirectory(
  { HOME: home = "" }: Variables,
  inside = "/.lockd",
): string | undefined {
  if (!path.isAbsolute(home)) return passwdHome();
  // A store that is there already must not be left for another.
  const isNone = home === "/" ? !existsSync(inside) : isClosed(home);
  return (isNone ? passwdHome() : undefined) ?? home;
}

export function passwdHome(): string | undefined {
  const home = orUndefined(() => userInfo().homedir) ?? "";
  return path.isAbsolute(home) ? home : undefined;
}

/** True if this user may not enter the directory. */
export function isClosed(directory: string): boolean {
  try {
    accessSync(directory, constants.X_OK);
    return false;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === "EACCES";
  }
}
