/** `lockd status --ha`: who owns the store, and how far each standby is behind. */

import { writeFields } from "../../../api/operations/fields.ts";
import { haStatus } from "../../../api/operations/observation.ts";
import type { Connection } from "../../../cli/connection/connect.ts";
import { columns } from "../../../cli/output/plain-text.ts";
import { plainText } from "../../../platform/text.ts";
import { probeServers, type StoreServer } from "../client/owner-probes.ts";

/** @throws the first server's error if none responds */
export async function haReport(connection: Connection) {
  const rows = await rowsOf(connection);
  const json = rows.map(({ status, ...rest }) => ({
    ...rest,
    ...(status && writeFields(haStatus, status)),
  }));
  if (rows.length === 0) return { json, text: "no server owns this store\n" };
  const head = ["SERVER", "STATE", "MODE", "FRAME", "BEHIND", "OWNER"];
  return { json, text: columns([head, ...rows.map((row) => cellsOf(row).map(plainText))]) };
}

async function rowsOf(connection: Connection): Promise<readonly StoreServer[]> {
  const probes = await ownerProbes(connection);
  if (probes === undefined) {
    const { ha: status } = await connection.lockd.observation.overview({ limit: 0 });
    return status === undefined ? [] : [{ endpoint: status.ownerEndpoints[0] ?? "", status }];
  }
  const errors: unknown[] = [];
  const rows = await probes.ask(undefined, (error) => errors.push(error)).finally(probes.close);
  if (errors.length === rows.length) throw errors[0];
  return rows;
}

/** Undefined for a connection that names a store instead of servers. */
export async function ownerProbes({ mode, credentials }: Connection) {
  return mode.kind === "inline" ? undefined : await probeServers(mode.endpoints, credentials);
}

function cellsOf({ endpoint, status, error }: StoreServer): string[] {
  if (status === undefined) {
    const state = error?.startsWith("store_failed") === true ? "store failed" : "no response";
    return [endpoint, state, "-", "-", "-", "-"];
  }
  const { active, mode, frame, behindMs, owner } = status;
  const behind = active || behindMs === undefined ? "-" : `${behindMs} ms`;
  return [
    endpoint,
    active ? "active" : "passive",
    mode,
    String(frame ?? "-"),
    behind,
    owner ?? "-",
  ];
}
