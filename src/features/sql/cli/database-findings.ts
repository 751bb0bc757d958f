/** The checks of `lockd doctor` for the database that the settings name, if any. */
import { reasonOf } from "../../../api/usage-error.ts";
import type { ConnectInput } from "../../../cli/connection/mode.ts";
import { type Finding, failFinding } from "../../../cli/output/finding.ts";
import { namedDatabase, poolOf } from "./postgres.ts";

export async function databaseFindings(input: ConnectInput): Promise<Finding[]> {
  // A wrong context is reported by the checks of the store and its servers.
  const database = await namedDatabase(input).catch(() => undefined);
  if (database === undefined) return [];
  try {
    const { inspectPostgres } = await import("../client/postgres/inspect.ts");
    const { isDurableWithoutFsync } = await import("../../../platform/postgres-url.ts");
    const found = await inspectPostgres(await poolOf(database), {
      isDurableWithoutFsync: isDurableWithoutFsync(database.url),
    });
    return found.map(({ check, ...finding }) => ({ name: check, ...finding }));
  } catch (error) {
    return [failFinding("postgres", reasonOf(error), "write postgres://USER@HOST:PORT/DATABASE")];
  }
}
