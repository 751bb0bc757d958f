/** `lockd status --ha`: who owns the store, and how far each standby is behind. */
import { LockdProtocolError } from "../../api/errors.ts";
import type { HaStatus } from "../../api/observation.ts";
import { writeFields } from "../../api/operations/fields.ts";
import { haStatus } from "../../api/operations/observation.ts";
import { reasonOf } from "../../api/usage-error.ts";
import { isRefusal, refusedPauseMs } from "../../client/queue/reconnect.ts";
import { plainText } from "../../platform/text.ts";
import type { Connection } from "../connection/connect.ts";
import { columns } from "../output/plain-text.ts";

/** A frozen server must not hold up the report on the others. */
const answerMsMax = 5_000;

/** What one server says about its store. */
export interface StoreServer {
  readonly endpoint: string;
  readonly status?: HaStatus | undefined;
  readonly error?: string;
}

/** @throws the first server's error if none answers */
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

export interface OwnerProbes {
  readonly count: number;
  /** Never rejects. */
  ask(signal?: AbortSignal, onError?: (error: unknown) => void): Promise<readonly StoreServer[]>;
  close(): Promise<unknown>;
}

/** A client for each endpoint of a connection; undefined if it names a store instead. */
export async function ownerProbes(connection: Connection): Promise<OwnerProbes | undefined> {
  const { mode, credentials } = connection;
  if (mode.kind === "inline") return undefined;
  const [{ HttpLockd }, { parseEndpoints }] = await Promise.all([
    import("../../client/transports/http/http-lockd.ts"),
    import("../../client/transports/http/endpoints.ts"),
  ]);
  const options = { credentials, httpTimeoutMs: answerMsMax, failureRetries: 0 };
  const servers = parseEndpoints(mode.endpoints, {}).map(({ url: endpoint }) => ({
    endpoint,
    client: new HttpLockd({ ...options, endpoints: endpoint, httpLibrary: "node" }),
    refusal: { error: "", untilMs: 0 },
  }));
  return {
    count: servers.length,
    ask: (signal, onError) =>
      Promise.all(
        servers.map(async ({ endpoint, client, refusal }): Promise<StoreServer> => {
          if (Date.now() < refusal.untilMs) return { endpoint, error: refusal.error };
          try {
            return { endpoint, status: await client.haStatus({ signal }) };
          } catch (error) {
            // An older server answers with an empty body.
            if (error instanceof LockdProtocolError) return { endpoint };
            onError?.(error);
            refusal.error = reasonOf(error);
            if (isRefusal(error)) refusal.untilMs = Date.now() + refusedPauseMs;
            return { endpoint, error: refusal.error };
          }
        }),
      ),
    close: () => Promise.allSettled(servers.map(({ client }) => client.close())),
  };
}

function cellsOf({ endpoint, status, error }: StoreServer): string[] {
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
