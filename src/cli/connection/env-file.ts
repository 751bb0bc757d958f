/** lockd reads no `.env` file, but says so where the user seems to expect it. */
import { readFileSync, statSync } from "node:fs";
import { orUndefined } from "../../api/or-undefined.ts";
import { readText } from "../../platform/bytes/text-encoding.ts";
import { shellWord } from "../../platform/text.ts";
import { noteOnce } from "../output/output.ts";

/** The names of lockd's variables that a text in the form of a `.env` file sets. */
export function variablesIn(text: string): string[] {
  return text.match(/(?<=^[ \t]*(?:export[ \t]+)?)LOCKD_\w+(?=[ \t]*=)/gm) ?? [];
}

export function loadAdvice(file: string): string {
  return `lockd reads no .env file; load it first with: set -a; . ${shellWord(file)}; set +a`;
}

/** Warns if `./.env` sets one of the `wanted` variables, and the environment does not. */
export function noteEnvFile(env: NodeJS.ProcessEnv, wanted: RegExp): void {
  const file = "./.env";
  // Secret managers offer the file as a named pipe, which would block.
  const text = orUndefined(() =>
    statSync(file).isFile() ? readText(readFileSync(file), file) : "",
  );
  const name = variablesIn(text ?? "").find((one) => wanted.test(one) && env[one] === undefined);
  if (name !== undefined) noteOnce(`${file} sets ${name}, but ${loadAdvice(file)}`, true);
}
