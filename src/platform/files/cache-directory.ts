/** The user's directory for what lockd can fetch again. */
import { statSync } from "node:fs";
import path from "node:path";
import { orUndefined } from "../../api/or-undefined.ts";
import { passwdHome } from "./home-directory.ts";
import { existingAboveSync } from "./make-directory.ts";

/**
 * Undefined for a user without a home. Root does not use another user's home, as after `sudo -E`.
 */
export function cacheRoot(env: Readonly<Record<string, string | undefined>>): string | undefined {
  const { LOCKD_CACHE_DIR: chosen, XDG_CACHE_HOME: base = "", HOME: home = "" } = env;
  if (chosen) return path.resolve(chosen);
  const inHome = (one = "") =>
    path.isAbsolute(one) ? path.join(one, ".cache", "lockd") : undefined;
  const root = path.isAbsolute(base) ? path.join(base, "lockd") : inHome(home);
  if (root === undefined || process.geteuid?.() !== 0) return root;
  return orUndefined(() => statSync(existingAboveSync(root)).uid) ? inHome(passwdHome()) : root;
}
