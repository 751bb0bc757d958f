/** `lockd status --ha`: who owns the store, and how far each standby is behind. */
import { LockdProtocolError } from "../../api/errors.ts";
import type { HaStatus } from "../../api/observation.ts";
import { writeMembers } from "../../api/operations/fields.ts";
import { haStatus } from "../../api/operations/observation.ts";
import type { Connection } from "../connection/connect.ts";
import { columns, plainText } from "../output/plain-text.ts";
import { reasonOf } from "../usage-error.ts";

/** A frozen server must not hold up the report on the others. */
const answerMsMax = 5_000;

interface Row {
  readonly endpoint: string;
  readonly status?: HaStatus | undefined;
  readonly error?: string;
}

/** @throws the first server's error if none answers */
export async function haReport(connection: Connection) {
  const rows = await rowsOf(connection);
  const json = rows.map(({ status, ...rest }) => ({
    ...rest,
    ...(status && writeMembers(haStatus, status)),
  }));
  if (rows.length === 0) return { json, text: "no server owns this store\n" };
  const head = ["SERVER", "STATE", "MODE", "FRAME", "BEHIND", "OWNER"];
  return { json, text: columns([head, ...rows.map((row) => cellsOf(row).map(plainText))]) };
}

async function rowsOf({ lockd, mode, credentials }: Connection): Promise<readonly Row[]> {
  if (mode.kind === "inline") {
    const { ha: status } = await lockd.observation.overview({ limit: 0 });
    return status === undefined ? [] : [{ endpoint: status.ownerEndpoints[0] ?? "", status }];
  }
  const [{ HttpLockd }, { parseEndpoints }] = await Promise.all([
    import("../../http/http-lockd.ts"),
    import("../../http/endpoints.ts"),
  ]);
  const errors: unknown[] = [];
  const ask = async (endpoint: string): Promise<Row> => {
    const options = { endpoints: endpoint, credentials, httpTimeoutMs: answerMsMax };
    const server = new HttpLockd({ ...options, httpLibrary: "node", failureRetries: 0 });
    try {
      return { endpoint, status: await server.haStatus() };
    } catch (error) {
      // An older server answers with an empty body.
      if (error instanceof LockdProtocolError) return { endpoint };
      errors.push(error);
      return { endpoint, error: reasonOf(error) };
    } finally {
      await server.close();
    }
  };
  const rows = await Promise.all(parseEndpoints(mode.endpoints, {}).map(({ url }) => ask(url)));
  if (errors.length === rows.length) throw errors[0];
  return rows;
}

function cellsOf({ endpoint, status, error }: Row): string[] {
  if (status === undefined) {
    const state = error === undefined ? "too old to say" : "no answer";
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
