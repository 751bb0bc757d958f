/**
 * The serials of enrolled clients, by name. Their bundles never come to the machine with the CA, so
 * without this file a lost one could not be revoked.
 */
import { readFileSync } from "node:fs";
import { appendFile } from "node:fs/promises";
import path from "node:path";
import { orUndefined } from "../api/or-undefined.ts";

const fileIn = (directory: string): string => path.join(directory, "enrolled-clients.txt");

export async function recordEnrolled(directory: string, name: string, serial: string) {
  // The line break comes first, so that a line cut off by a crash does not swallow this one.
  await appendFile(fileIn(directory), `\n${serial} ${name}`, { flush: true, mode: 0o644 });
}

export function enrolledSerials(directory: string, name: string): string[] {
  const text = orUndefined(() => readFileSync(fileIn(directory), "utf8")) ?? "";
  return text.split(/\r?\n/).flatMap((line) => {
    const [, serial, holder] = /^([0-9a-f]+) (.*)$/.exec(line) ?? [];
    return serial !== undefined && holder === name ? [serial] : [];
  });
}
