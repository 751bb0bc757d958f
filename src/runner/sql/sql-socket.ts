/**
 * How `lockd sql` reaches the supervisor that holds the database's connection. It connects to a
 * unix socket and sends one line of JSON. The response has a line for each row, and then one for
 * the result. Keep the format stable: a running worker may be older than its commands.
 */
import { connect } from "node:net";
import { apiErrorOf } from "../../api/errors.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import { reasonOf, UsageError } from "../../api/usage-error.ts";
import { usableSocketPath } from "../../platform/socket-path.ts";
import { firstGiven } from "../../platform/values.ts";
import { enclosingTxnId, sqlSocketVariable } from "../txn/nested-commands.ts";

export interface Statement {
  readonly text: string;
  readonly parameters: readonly (string | null)[];
}

export interface SqlFailure {
  readonly error: string;
  readonly detail: string;
}

/** A failure says that `lockd sql` has failed by itself, which fails the transaction too. */
export type SqlRequest = Statement | SqlFailure;

export interface StatementResult {
  /** As PostgreSQL names it, such as `INSERT`. */
  readonly command: string | null;
  /** The rows that were returned or changed. */
  readonly row_count: number | null;
}

/** The supervisor parses a request in one go, and renews no lease meanwhile. */
export const requestBytesMax = 64 * 1024 * 1024;

export function requestTooLarge(): UsageError {
  return new UsageError("the statement and its parameters are larger than 64 MiB");
}

/** @throws UsageError outside a command with a database */
export function supervisorSocket(env: NodeJS.ProcessEnv): string {
  const file = firstGiven(env[sqlSocketVariable]);
  if (file !== undefined) return file;
  throw new UsageError(
    "lockd sql needs --postgres on the nearest lockd run or lockd work around it, for example " +
      "lockd run KEY --postgres URL -- lockd sql 'SELECT 1'",
  );
}

/**
 * Returns each row as JSON text. It reads all of them first, so that a loop over the printed rows
 * can send further statements. @throws UsageError, the statement's failure
 */
export async function sendSql(
  request: SqlRequest,
  env: NodeJS.ProcessEnv,
): Promise<StatementResult & { readonly rows: readonly string[] }> {
  const file = supervisorSocket(env);
  const line = `${JSON.stringify({ ...request, txn_id: enclosingTxnId(env) })}\n`;
  if (Buffer.byteLength(line) > requestBytesMax) throw requestTooLarge();
  const gone = "the lockd run or lockd work that held the database's connection has ended";
  const socket = connect(usableSocketPath(file) ?? file).setEncoding("utf8");
  socket.write(line);
  const chunks = await socket.toArray().catch((error: unknown) => {
    throw new UsageError(`${gone}: ${reasonOf(error)}`, error);
  });
  const rows = chunks.join("").split("\n");
  // Only the last line lacks a line break, so a response that was cut off is not valid there.
  const last = orUndefined(() => JSON.parse(rows.pop() ?? "") as [StatementResult | SqlFailure]);
  const [result] = Array.isArray(last) ? last : [];
  if (result === undefined) throw new UsageError(gone);
  if ("error" in result) throw apiErrorOf(result.error, result.detail);
  return { ...result, rows };
}

/** The end of a response. It is an array, which no row is. */
export function lastLine(result: StatementResult | SqlFailure): string {
  return JSON.stringify([result]);
}
