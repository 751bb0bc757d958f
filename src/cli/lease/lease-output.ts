/** Output of the lease commands: assignments for `eval`, text and JSON. */
import { deciderName } from "../../api/deciders.ts";
import type { AcquireResult, StatusResult } from "../../api/keys.ts";
import { isoTime, plainText, spanText, withoutToken } from "../../platform/text.ts";
import { targetIdVariable } from "../connection/exported-target.ts";
import type { Mode } from "../connection/mode.ts";
import { type Assignment, githubEnvLines, shellLines } from "../output/eval-output.ts";
import { note, writeOut } from "../output/output.ts";
import { asLines, columns } from "../output/plain-text.ts";
import { eitherKind, txnClusterVariable, txnIslandsVariable } from "../txn/txn-locality.ts";
import { leaseEntry, leasesVariable, listedLeases } from "./listed-leases.ts";

export async function writeVariables(variables: readonly Assignment[], output: string) {
  if (output !== "github-env") return await writeOut(shellLines(variables));
  // As bytes, values keep their control characters, which only a terminal must not get.
  const lines = githubEnvLines(variables);
  await writeOut(process.stdout.isTTY ? lines : Buffer.from(lines));
}

const unset = (name: string): Assignment => [name];

/** @param isStoreTyped false if the shell's next command finds the store as this one did */
export function leaseVariables(
  lease: AcquireResult,
  mode: Mode,
  isStoreTyped: boolean,
): Assignment[] {
  return [
    ["LOCKD_CLIENT_LEASE", lease.leaseId],
    ["LOCKD_CLIENT_KEY", lease.key],
    ["LOCKD_CLIENT_OWNER", lease.owner],
    ["LOCKD_CLIENT_FENCING_TOKEN", lease.fencingToken],
    ["LOCKD_CLIENT_TXN_ID", lease.txnId],
    ...targetVariables(mode, isStoreTyped),
    ["LOCKD_CLIENT_VERSION", lease.version],
    ["LOCKD_CLIENT_ETAG", lease.stateEtag ?? ""],
    ["LOCKD_CLIENT_EXPIRES_UNIX", lease.expiresAtUnix],
    ["LOCKD_CLIENT_NAMESPACE", lease.namespace],
    ["LOCKD_CLIENT_CORRELATION_ID", lease.correlationId],
    ...Object.entries(mode.variables ?? {}),
    // The shell now connects where its lease is, so the target that `txn begin` exported no longer
    // applies.
    ...[targetIdVariable("BEGUN")].filter((name) => name in process.env).map(unset),
  ];
}

/** Points the shell's next command at the same server or store. */
function targetVariables(mode: Mode, isStoreTyped: boolean): Assignment[] {
  if (mode.kind === "server") return [["LOCKD_CLIENT_SERVER", mode.endpoints]];
  return [...storeVariables(mode.storeUrl, isStoreTyped), unset("LOCKD_CLIENT_SERVER")];
}

interface TxnKind {
  /** Set in a distributed transaction. */
  readonly clusterId?: string | undefined;
  /** It is unknown whether the transaction is local or distributed. */
  readonly isKindUnknown: boolean;
  readonly mode: Mode;
  /** The island's name, if `mode` does not have it. */
  readonly name: string | undefined;
  /** The ids of the leases that the shell has released in the transaction. */
  readonly released?: ReadonlySet<string>;
}

/** The longest list of leases. The shell finds older ones in the history of their transaction. */
const listedLeasesMax = 100;

/**
 * Exports whether the transaction is distributed. If it is, the earlier leases in it are listed, so
 * that they stay usable.
 */
export function txnKindVariables(
  lease: AcquireResult,
  kind: TxnKind,
  env: NodeJS.ProcessEnv,
): Assignment[] {
  const { clusterId, isKindUnknown, mode, name, released } = kind;
  if (clusterId === undefined) {
    const either: Assignment[] = isKindUnknown ? [[txnIslandsVariable, eitherKind]] : [];
    return [...islandNames(env).map(unset), ...either];
  }
  const entry = leaseEntry(lease, mode, name);
  const [own] = listedLeases({ [leasesVariable]: entry, LOCKD_CLIENT_TXN_ID: lease.txnId });
  const others = listedLeases({ ...env, LOCKD_CLIENT_TXN_ID: lease.txnId }).filter(
    (one) =>
      one.key !== lease.key || one.namespace !== lease.namespace || one.server !== own?.server,
  );
  const kept = others.filter(({ leaseId = "" }) => !released?.has(leaseId));
  const entries = [...kept.map((one) => one.entry), entry].slice(-listedLeasesMax);
  return [
    [txnIslandsVariable, 1],
    [txnClusterVariable, clusterId],
    [leasesVariable, entries.join(" ")],
  ];
}

/** The variables of a distributed transaction that are set. */
export function islandNames(env: NodeJS.ProcessEnv): string[] {
  return [txnIslandsVariable, txnClusterVariable].filter((name) => env[name] !== undefined);
}

/** Exports the store without its secret, because these lines end up in the logs of jobs. */
function storeVariables(url: string, isTyped: boolean): Assignment[] {
  const printed = withoutToken(url);
  if (printed !== url && !isTyped) return [];
  const [secret, variable] = /^azure/i.test(printed)
    ? ["SAS token", "LOCKD_AZURE_SAS_TOKEN"]
    : ["password", "PGPASSWORD"];
  if (printed !== url) note(`note: the ${secret} is not printed; set ${variable} to it`);
  return [["LOCKD_CLIENT_STORE", printed]];
}

/** A Unix time as `SECONDS (2026-01-31T12:00:00Z)`. */
export function timeText(unix: number): string {
  return `${unix} (${isoTime(unix)})`;
}

/** How long the current holder has had the key, by the server's clock. */
export function heldForMs(status: StatusResult): number {
  const { held, acquiredAtUnix, expiresAtUnix, remainingMs = 0 } = status;
  if (!held || acquiredAtUnix === undefined || expiresAtUnix === undefined) return 0;
  return Math.max(0, (expiresAtUnix - acquiredAtUnix) * 1000 - remainingMs);
}

export function statusText(status: StatusResult): string {
  const { held, acquiredAtUnix, expiresAtUnix, remainingMs = 0, fencingToken, waiters } = status;
  const rows: string[][] = [];
  if (status.inDoubt === true) {
    rows.push(["expired", isoTime(expiresAtUnix ?? 0)]);
    rows.push(["held until", `the outcome is known: lockd txn explain ${status.txnId}`]);
  } else if (held && acquiredAtUnix !== undefined && expiresAtUnix !== undefined) {
    rows.push(["since", `${isoTime(acquiredAtUnix)} (${spanText(heldForMs(status))} ago)`]);
    // The key of a prepared transaction stays held beyond its lease.
    if (status.decider === undefined)
      rows.push(["expires", `${isoTime(expiresAtUnix)} (in ${spanText(remainingMs)})`]);
  }
  if (status.decider !== undefined) rows.push(["waits for", deciderName(status.decider)]);
  const token = fencingToken === 0 ? "none yet" : String(fencingToken);
  rows.push([held ? "fencing token" : "last token", token]);
  if (held) rows.push(["lease", status.leaseId ?? "-"], ["transaction", status.txnId ?? "-"]);
  rows.push(["waiters", waiters === undefined ? "known to a server only" : String(waiters)]);
  rows.push(...waiterLines(status).map((text) => ["", text]));
  rows.push(["state", stateText(status)]);
  const head = asLines(`${status.namespace}/${status.key}  ${headline(status)}`);
  return head + columns(rows.map((row) => ["", ...row]));
}

/** The time of a status by the server's clock, if a lease reveals it. */
function statusTimeMs({ expiresAtUnix, remainingMs }: StatusResult): number {
  return expiresAtUnix && remainingMs ? expiresAtUnix * 1000 - remainingMs : Date.now();
}

function waiterLines(status: StatusResult): readonly string[] {
  const { waiting = [], waiters = 0 } = status;
  const lines = waiting.map(({ owner, sinceUnixMs }) => {
    const ago = spanText(statusTimeMs(status) - sinceUnixMs);
    return `${owner}, since ${isoTime(Math.floor(sinceUnixMs / 1000))} (${ago} ago)`;
  });
  const unnamed = waiters - lines.length;
  return lines.length > 0 && unnamed > 0 ? [...lines, `and ${unnamed} more`] : lines;
}

function headline(status: StatusResult): string {
  const doubt = status.inDoubt === true ? ", IN DOUBT" : "";
  if (status.held) return `HELD by ${plainText(status.owner ?? "somebody")}${doubt}`;
  return status.fencingToken === 0 ? "FREE (never acquired)" : "FREE";
}

function stateText(status: StatusResult): string {
  const staged = status.staged ? ", uncommitted changes staged" : "";
  if (status.stateEtag === undefined)
    return `${status.version === 0 ? "none" : "removed"}${staged}`;
  return `version ${status.version}, etag ${status.stateEtag.slice(0, 12)}${staged}`;
}

export function statusJson(status: StatusResult) {
  return {
    namespace: status.namespace,
    key: status.key,
    held: status.held,
    owner: status.held ? status.owner : undefined,
    lease_id: status.held ? status.leaseId : undefined,
    txn_id: status.txnId,
    fencing_token: status.fencingToken,
    acquired_at_unix: status.acquiredAtUnix,
    expires_at_unix: status.held ? status.expiresAtUnix : undefined,
    remaining_ms: status.remainingMs === undefined ? undefined : Math.round(status.remainingMs),
    waiters: status.waiters,
    waiting: status.waiting?.map(({ owner, sinceUnixMs }) => ({
      owner,
      since_unix_ms: Math.round(sinceUnixMs),
    })),
    version: status.version,
    state_etag: status.stateEtag,
    staged: status.staged,
    in_doubt: status.inDoubt,
    decider: status.decider,
    updated_at_unix: status.updatedAtUnix,
  };
}
