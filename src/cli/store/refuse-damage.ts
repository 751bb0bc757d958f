/** Fails a command that has done its work, except for records that it could not read. */
import { failure } from "../../api/errors.ts";

/** Damaged records named in the error; the JSON output lists all. */
const namedMax = 5;

/** @throws store_corrupt unless the list is empty */
export function refuseDamage(consequence: string, damaged: readonly string[]): void {
  if (damaged.length === 0) return;
  const more = damaged.length > namedMax ? ` and ${damaged.length - namedMax} more` : "";
  throw failure("store_corrupt", `${consequence}: ${damaged.slice(0, namedMax).join(", ")}${more}`);
}
