/**
 * `enrolled-clients.txt`: the issuer's own record of the clients that it has enrolled. The list of
 * the cluster is in the stores, but an issuer may be a standby, which cannot write there.
 *
 * Each certificate has a line `SERIAL NAME`, which is all that 0.3.0 wrote. A line of
 * JSON before it describes the enrolment.
 */
import { readFileSync } from "node:fs";
import { appendFile } from "node:fs/promises";
import path from "node:path";
import { isEnrolledClient, issuedSerials, mergeClients } from "../../../api/client-serials.ts";
import { orUndefined } from "../../../api/or-undefined.ts";
import type { EnrolledClient } from "../../../api/revocations.ts";

const fileIn = (directory: string): string => path.join(directory, "enrolled-clients.txt");

export async function recordEnrolled(directory: string, client: EnrolledClient): Promise<void> {
  // The line break comes first, so that a line cut off by a crash does not swallow these.
  const lines = `\n${JSON.stringify(client)}\n${issuedSerials(client).at(-1)} ${client.name}`;
  await appendFile(fileIn(directory), lines, { flush: true, mode: 0o644 });
}

/** Empty if the file is missing or unreadable. */
export function readEnrolled(directory: string): EnrolledClient[] {
  const text = orUndefined(() => readFileSync(fileIn(directory), "utf8")) ?? "";
  const clients: EnrolledClient[] = [];
  const serials = new Set<string>();
  const sequences = new Map<string, number>();
  for (const line of text.split(/\r?\n/)) {
    const [, serial, name = ""] = /^([0-9a-f]+) (.*)$/.exec(line) ?? [];
    if (serial !== undefined && serials.has(serial)) continue;
    const client: unknown = serial
      ? { serial, name, sequence: (sequences.get(name) ?? 0) + 1, renewals: 0 }
      : orUndefined(() => JSON.parse(line));
    if (!isEnrolledClient(client)) continue;
    clients.push(client);
    sequences.set(client.name, Math.max(client.sequence, sequences.get(client.name) ?? 0));
    for (const one of issuedSerials(client)) serials.add(one);
  }
  return mergeClients(clients);
}
