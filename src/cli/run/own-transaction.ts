/**
 * How lockd commands nested in `lockd run` or `lockd work --transaction` cooperate with the
 * enclosing transaction. The worker has its own variables, because LOCKD_QUEUE_TXN_ID and
 * LOCKD_CLIENT_TXN_ID are also set where nobody would commit what is sent under them.
 */

import { appendFile, mkdir, readFile } from "node:fs/promises";
import { ForbiddenError, failure, LockdError } from "../../api/errors.ts";
import type { AcquireRequest, AcquireResult, LeaseAddress } from "../../api/keys.ts";
import type { Lockd, LockdCall } from "../../api/lockd.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import type { Transactions, TxnState } from "../../api/transactions.ts";
import { saysLost } from "../../client/lease-keeper.ts";
import { firstGiven, sameKey } from "../lease/lease-input.ts";
import { note } from "../output/output.ts";
import type { IslandPlace } from "../txn/join-txn.ts";
import { reasonOf, UsageError } from "../../api/usage-error.ts";
import { runLeasesVariable } from "./process-tree.ts";
import path from "node:path";

type Env = NodeJS.ProcessEnv;

/** The transaction that the worker decides. */
export const ownTxnVariable = "LOCKD_WORK_TXN_ID";

/** Its cluster, if it reaches over islands. */
export const ownClusterVariable = "LOCKD_WORK_TXN_CLUSTER";

/**
 * Paths of the files in which nested commands note, for the worker or for `lockd run`, which keys
 * they acquired and released in its transaction. See {@link notesName}.
 */
export const ownKeysVariable = "LOCKD_WORK_KEYS";
export const runKeysVariable = "LOCKD_RUN_KEYS";

/** The name of a transaction's file of notes. */
export function notesName(txnId: string): string {
  return `${txnId}.keys`;
}

export function ownTxnId(env: Env): string | undefined {
  return firstGiven(env[ownTxnVariable]);
}

/** The command around this one that decides the transaction, if any does. */
export function holderOf(txnId: string, env: Env): OwnKey["holder"] | undefined {
  if (txnId === ownTxnId(env)) return "lockd work";
  return path.basename(env[runKeysVariable] ?? "") === notesName(txnId) ? "lockd run" : undefined;
}

/**
 * Refuses to let a command decide its message's transaction: that would commit half of its work and
 * leave the rest outside any transaction. @throws UsageError
 */
export function refuseToDecide(txnId: string | undefined, env: Env): void {
  if (txnId === undefined || txnId !== ownTxnId(env)) return;
  throw new UsageError(
    `transaction ${txnId} is decided by lockd work: exit with 0 and everything in it is ` +
      "committed, with any other code and it is rolled back",
  );
}

/** The state of a transaction, without deciding it. @throws txn_not_found */
export async function txnState(
  transactions: Transactions,
  txnId: string,
  call?: LockdCall,
  txnLocal?: boolean,
): Promise<TxnState> {
  const { state } = await transactions
    .explain({ txnId, txnLocal }, call)
    .catch((error: unknown) => {
      // A replay needs rights on the transaction's own namespaces only, and does only what is due.
      if (error instanceof ForbiddenError) return transactions.replay({ txnId }, call);
      throw error;
    });
  return state;
}

/** Says where something is, in a transaction over islands. */
export interface OnIsland {
  readonly island?: IslandPlace | undefined;
}

/** A key that a nested command acquired in the enclosing transaction. */
export type KeptKey = LeaseAddress &
  OnIsland &
  Pick<AcquireResult, "namespace" | "key" | "leaseId"> & { readonly ttlSeconds: number };

interface OwnKey extends KeptKey {
  readonly holder: "lockd run" | "lockd work";
}

async function ownKeys(env: Env): Promise<readonly OwnKey[]> {
  const around = [
    { holder: "lockd work", file: firstGiven(env[ownKeysVariable]) },
    { holder: "lockd run", file: firstGiven(env[runKeysVariable]) },
  ] as const;
  const found = around.map(async ({ holder, file = "" }) => {
    const txnId = path.basename(file, notesName(""));
    const { keys } = notesOf(await readNotes(file), txnId);
    return keys.map((key) => ({ ...key, holder }));
  });
  return (await Promise.all(found)).flat();
}

/** The file is created with the first note, so a missing file means no notes. */
export function readNotes(file: string): Promise<string> {
  return readFile(file, "utf8").catch(() => "");
}

/** One line of notes. Keep the format stable: a running worker may be older than its commands. */
interface Note extends OnIsland {
  readonly namespace?: string;
  readonly key?: string;
  readonly lease_id?: string;
  readonly fencing_token?: number;
  readonly ttl_seconds?: number;
  /** A lease id. */
  readonly released?: string | undefined;
  readonly rolled_back?: true;
}

/** Notes a lease of the enclosing transaction, so that it is renewed while the command runs. */
export async function noteOwnKey(
  lease: AcquireResult & OnIsland,
  ttlSeconds: number,
  env: Env,
): Promise<void> {
  try {
    await appendNote(lease.txnId, keptKeyLine({ ...lease, ttlSeconds }), env);
  } catch (error) {
    note(`the lease of ${lease.key} is not renewed for this command: ${reasonOf(error)}`);
  }
}

export function keptKeyLine({ namespace, key, island, ...lease }: Omit<KeptKey, "txnId">): string {
  const { leaseId: lease_id, fencingToken: fencing_token, ttlSeconds: ttl_seconds } = lease;
  const terms = { lease_id, fencing_token: Number(fencing_token), ttl_seconds };
  return noteLine({ namespace, key, ...terms, island });
}

function noteLine(note: Note): string {
  return `${JSON.stringify(note)}\n`;
}

/** Notes an island that holds a message of the transaction, so that it can be asked to decide. */
export async function noteIsland(txnId: string | undefined, { island }: OnIsland, env: Env) {
  if (island !== undefined) await appendNote(txnId, noteLine({ island }), env).catch(() => {});
}

/** Notes a release, so that the lease is no longer renewed. */
export async function noteReleased({ txnId, leaseId }: LeaseAddress, env: Env): Promise<void> {
  await appendNote(txnId, noteLine({ released: leaseId }), env).catch(() => {});
}

/** Notes that the command rolled back on purpose, so that this is not reported as a failure. */
export async function noteRollback(txnId: string | undefined, env: Env): Promise<void> {
  await appendNote(txnId, noteLine({ rolled_back: true }), env).catch(() => {});
}

async function appendNote(txnId: string | undefined, line: string, env: Env): Promise<void> {
  if (txnId === undefined) return;
  const files = [env[ownKeysVariable], env[runKeysVariable]];
  const file = files.find((one) => one !== undefined && path.basename(one) === notesName(txnId));
  if (file === undefined) return;
  await mkdir(path.dirname(file), { recursive: true, mode: 0o700 });
  await appendFile(file, line, { mode: 0o600 });
}

/** The keys still held, the leases released, the islands used, and whether it was rolled back. */
export function notesOf(text: string, txnId: string) {
  const keys = new Map<string, KeptKey>();
  const released = new Set<string>();
  const islands: IslandPlace[] = [];
  let rolledBack = false;
  let hasMessages = false;
  for (const line of text.split("\n")) {
    // A line that is still being written is ignored.
    const entry = orUndefined(() => JSON.parse(line) as Note) ?? {};
    rolledBack ||= entry.rolled_back === true;
    const { island } = entry;
    if (island !== undefined) islands.push(island);
    hasMessages ||= island !== undefined && entry.lease_id === undefined;
    if (entry.released !== undefined) {
      keys.delete(entry.released);
      released.add(entry.released);
    }
    const { namespace = "", key = "", lease_id: leaseId, ttl_seconds: ttlSeconds = 0 } = entry;
    if (leaseId === undefined) continue;
    const fencingToken = entry.fencing_token ?? 0;
    const lease = { namespace, key, leaseId, fencingToken, txnId, ttlSeconds };
    keys.set(leaseId, island === undefined ? lease : { ...lease, island });
    released.delete(leaseId);
  }
  return { keys: [...keys.values()], released, islands, hasMessages, rolledBack };
}

/**
 * Refuses to wait for a key held by an enclosing `lockd run` or transaction. That would be a
 * deadlock, as both keep the key until this process exits.
 * @throws already_held
 */
export async function refuseOwnKeys(
  lockd: Pick<Lockd, "describe">,
  requests: readonly AcquireRequest[],
  env: NodeJS.ProcessEnv,
  call: LockdCall,
): Promise<void> {
  const ofRuns = (env[runLeasesVariable] ?? "").split(":").filter((id) => id !== "");
  const ofTransactions = await ownKeys(env);
  const around = new Map([
    ...ofRuns.map((id) => [id, "lockd run"] as const),
    ...ofTransactions.map(({ leaseId, holder }) => [leaseId, holder] as const),
  ]);
  if (around.size === 0) return;
  for (const { namespace, key, blockSeconds = 0 } of requests) {
    // An acquire that does not wait fails at once and names the holder.
    if (key === undefined || blockSeconds < 0) continue;
    const found = await lockd.describe({ namespace, key }, call).catch((error: unknown) => {
      // Leave it to the acquire to report the problem.
      if (!(error instanceof LockdError)) throw error;
    });
    const by = around.get(found?.leaseId ?? "");
    if (by === undefined) continue;
    const text = `the ${by} around this command holds ${key} until this command has ended`;
    throw failure("already_held", text);
  }
}

/**
 * Renews and returns the lease that the enclosing transaction already holds on this key; a second
 * acquire in the same transaction would wait for itself. Undefined if the transaction holds no
 * lease on the key, or has lost it.
 */
export async function ownLease(
  lockd: Pick<Lockd, "keepAlive" | "describe">,
  request: AcquireRequest & OnIsland & { readonly ttlSeconds: number },
  env: NodeJS.ProcessEnv,
  call: LockdCall,
): Promise<AcquireResult | undefined> {
  // A create-only acquire must fail for a held key: let the store refuse it.
  if (request.ifNotExists === true) return undefined;
  const here = request.island?.backendHash;
  const keys = (await ownKeys(env)).filter(({ island }) => island?.backendHash === here);
  const kept = keys.findLast((one) => one.txnId === request.txnId && sameKey(one, request));
  if (kept === undefined) return undefined;
  const { namespace, key, leaseId, txnId = "" } = kept;
  const ttlSeconds = Math.max(kept.ttlSeconds, request.ttlSeconds);
  try {
    const alive = await lockd.keepAlive({ ...kept, ttlSeconds }, call);
    const { owner = "" } = await lockd.describe({ namespace, key }, call).catch((error) => {
      // A certificate that may only write cannot look the owner up.
      if (error instanceof ForbiddenError) return request;
      throw error;
    });
    const { correlationId = "" } = call;
    return { ...alive, namespace, key, leaseId, txnId, owner, correlationId, state: undefined };
  } catch (error) {
    if (saysLost(error)) return undefined;
    throw error;
  }
}
