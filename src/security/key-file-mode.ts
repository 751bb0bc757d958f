import { statSync } from "node:fs";
import { orUndefined } from "../api/or-undefined.ts";

/**
 * Whether a file's mode gives other users access to the keys in it. Root may let a group read its
 * file: that is how Kubernetes hands a Secret to a process, which cannot change the mode.
 */
export function isOpenToOthers(file: string, uid = process.geteuid?.()): boolean {
  const found = orUndefined(() => statSync(file));
  return found !== undefined && (found.mode & (found.uid === 0 && uid !== 0 ? 0o037 : 0o077)) !== 0;
}
