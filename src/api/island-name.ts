/**
 * The names of islands. They become file names, also where case is ignored, and stand in `KEY@NAME`
 * and in shell commands without quotes.
 */
import { controlCharacters } from "./control-characters.ts";
import { UsageError } from "./usage-error.ts";

const rule = "1 to 32 of a-z, 0-9 and -, with a letter first and no - last";

/** `witness` is reserved: lists of voters use that word for a store without a server. */
export function isIslandName(text: unknown): boolean {
  const pattern = /^(?!witness$)[a-z]([a-z\d-]{0,30}[a-z\d])?$/;
  return typeof text === "string" && pattern.test(text);
}

/** Returns the name. `what` says where it came from, such as `--invite`. @throws UsageError */
export function checkIslandName(text: string, what = "the island's name"): string {
  if (isIslandName(text)) return text;
  const shown = text.slice(0, 40).replace(controlCharacters, "?");
  const problem = text === "witness" ? "is reserved; choose another" : `must be ${rule}`;
  throw new UsageError(`${what} "${shown}" ${problem}`);
}

/** Leading characters of an island's hash that are enough to recognize it. */
export function shortHash(backendHash: string): string {
  return backendHash.slice(0, 12);
}
