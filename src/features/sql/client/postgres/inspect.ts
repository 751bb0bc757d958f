/** What `lockd doctor --postgres` checks. Nothing here changes the database. */

import { describeFailure, plural } from "../../../../platform/text.ts";
import { randomXid } from "../../../../platform/xid.ts";
import { databaseFailure } from "../../platform/failures.ts";
import { replicationOf, replicationSql } from "../../platform/replication.ts";
import { type Connections, connectionsOf, responseMsMax } from "./connections.ts";
import type { PostgresSource } from "./driver.ts";
import { outboxFindings } from "./inspect-outbox.ts";
import type { Row } from "./packed-rows.ts";
import { Identity, idOf, refusalOf, setupSql, surveyOf } from "./schema.ts";

export interface PostgresFinding {
  readonly check: string;
  readonly level: "ok" | "warn" | "fail";
  readonly text: string;
  readonly fix?: string;
  readonly database?: { readonly decider: string; readonly fingerprint: string | undefined };
}

const settle = "lockd txn settle --postgres URL";

/** A running program deletes left-over rows every hour. */
const rowHoursMax = 2;

/** Never rejects: a failure is a finding. */
export async function inspectPostgres(
  source: PostgresSource,
  { isDurableWithoutFsync = false } = {},
): Promise<PostgresFinding[]> {
  const findings: PostgresFinding[] = [];
  try {
    const connections = connectionsOf(source, responseMsMax);
    const found = await surveyOf(connections);
    const [refusal, fix] = refusalOf(found) ?? [];
    if (refusal && fix) return [{ check: "postgres", level: "fail", text: refusal, fix }];
    const text = `PostgreSQL ${found.version}, primary, database ${found.name}, role ${found.role}`;
    findings.push(
      { check: "postgres", level: "ok", text },
      fsyncFinding(found, isDurableWithoutFsync),
    );
    findings.push(await replicationFinding(connections));
    findings.push(await schemaFinding(connections, found));
    if (found.tables === "2" && found.rights === "true") {
      findings.push(await oldRows(connections));
      findings.push(...(await outboxFindings(source, connections, found)));
    }
    findings.push(await oldPrepared(connections, found));
  } catch (error) {
    const { detail } = describeFailure(databaseFailure(error));
    const [, text = detail, fix = "check the URL"] = /^(.*); (.*)$/s.exec(detail) ?? [];
    findings.push({ check: "postgres", level: "fail", text, fix });
  }
  return findings;
}

function fsyncFinding({ fsync }: Row, isDurableWithoutFsync: boolean): PostgresFinding {
  const check = "postgres fsync";
  if (fsync === "on") return { check, level: "ok", text: "fsync is on" };
  const option = "durable_without_fsync=true";
  if (isDurableWithoutFsync)
    return { check, level: "ok", text: `fsync is off, which ${option} allows` };
  const text = "fsync is off: a power cut can lose rows whose keys and messages stay committed";
  const fix =
    `add ${option} to the URL if the service is durable by other means; ` +
    "else run: ALTER SYSTEM SET fsync = on; SELECT pg_reload_conf();";
  return { check, level: "fail", text, fix };
}

async function replicationFinding(connections: Connections): Promise<PostgresFinding> {
  const [[row = {}] = []] = await connections.alone([replicationSql]);
  const found = replicationOf(row, "keys and messages then stay committed without their rows");
  return { check: "postgres replication", level: found.fix ? "warn" : "ok", ...found };
}

async function schemaFinding(connections: Connections, found: Row): Promise<PostgresFinding> {
  const check = "postgres schema";
  const { role, tables, rights, creates } = found;
  if (tables === "2" ? rights !== "true" : creates !== "true") {
    const text = `the role ${role} cannot create or use the schema lockd`;
    return { check, level: "fail", text, fix: `as an administrator: ${setupSql(found)}` };
  }
  const id = tables === "2" ? await idOf(connections) : undefined;
  if (!id) return { check, level: "ok", text: "created at the first use" };
  const identity = new Identity(found, id);
  const [[row] = []] = await connections.alone([identity.select()]);
  const database = { decider: identity.name, fingerprint: row?.fingerprint ?? undefined };
  return { check, level: "ok", text: `usable, as ${identity.name}`, database };
}

async function oldRows(connections: Connections): Promise<PostgresFinding> {
  const check = "postgres outcomes";
  // Ids begin with their time.
  const oldest = randomXid(Date.now() - rowHoursMax * 3_600_000, new Uint8Array(12));
  const [[row] = []] = await connections.alone([
    `SELECT count(*)::text AS count FROM lockd.outcomes WHERE txn_id COLLATE "C" < '${oldest}'`,
  ]);
  if (row?.count === "0") return { check, level: "ok", text: "no old outcome rows" };
  const text = `${plural(Number(row?.count), "outcome row")} older than ${rowHoursMax} hours`;
  const fix =
    `run \`${settle}\` on each store that uses it. Old rows whose ids end with this database's ` +
    "own name come from transactions with SQL only, and may be deleted by hand";
  return { check, level: "warn", text, fix };
}

async function oldPrepared(connections: Connections, { slots }: Row): Promise<PostgresFinding> {
  const check = "postgres prepared";
  const [rows = []] = await connections.alone([
    `SELECT gid FROM pg_prepared_xacts WHERE database = current_database()
      AND gid LIKE 'lockd %' AND prepared < now() - interval '1 minute' ORDER BY prepared`,
  ]);
  if (rows.length === 0) {
    const off = "max_prepared_transactions is 0, which only a further database must raise";
    return { check, level: "ok", text: slots === "0" ? off : "nothing stays prepared" };
  }
  const text =
    `${plural(rows.length, "transaction")} prepared for more than a minute, which holds row ` +
    `locks and stops vacuum; the oldest waits for ${rows[0]?.gid?.split(" ")[1]}`;
  return { check, level: "warn", text, fix: "start the program that uses both databases" };
}
