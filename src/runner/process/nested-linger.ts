/**
 * Keeps the default linger of a nested run from using up the time of the commands around it.
 *
 * A nested run appends its waits to one file for each enclosing command, a byte for a millisecond.
 * When such a command's time is over, it gets that much *overtime*. A second file then tells the
 * nested runs to wait no more, so that one extension is enough.
 */
import { appendFileSync, existsSync, statSync, writeFileSync } from "node:fs";
import { orUndefined } from "../../api/or-undefined.ts";
import { lingerMsDefault } from "./linger.ts";

/** The files of the enclosing commands, one on each line. */
const filesVariable = "LOCKD_LINGER_FILES";

const filesIn = (env: NodeJS.ProcessEnv) => env[filesVariable]?.split("\n") ?? [];
export const overtimeFileOf = (file: string): string => `${file}.over`;

/** Has the runs that inherit `env` report their waits to `file` too. */
export function addLingerFile(env: NodeJS.ProcessEnv, file: string): void {
  env[filesVariable] = [...filesIn(env), file].join("\n");
}

/** Reports a wait to the enclosing commands. @returns false if one of them is in its overtime */
export function reportLinger(ms: number): boolean {
  const files = filesIn(process.env);
  for (const file of files) orUndefined(() => appendFileSync(file, ".".repeat(Math.ceil(ms))));
  return !files.map(overtimeFileOf).some(existsSync);
}

/** Call this when a command has used up `allowedMs`. @returns its overtime in milliseconds */
export function beginOvertime(file: string, allowedMs: number): number {
  const waitedMs = orUndefined(() => statSync(file).size) ?? 0;
  if (waitedMs > 0) orUndefined(() => writeFileSync(overtimeFileOf(file), "", { flag: "wx" }));
  // The waits of parallel runs can add up to more time than has passed.
  return Math.min(waitedMs, Math.max(allowedMs, lingerMsDefault));
}
