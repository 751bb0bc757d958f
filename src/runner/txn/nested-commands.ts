/**
 * How lockd commands nested in `lockd run` or `lockd work --transaction` cooperate with the
 * enclosing transaction. The worker has its own variables, because LOCKD_QUEUE_TXN_ID and
 * LOCKD_CLIENT_TXN_ID are also set where nobody would commit what is sent under them.
 */

import { appendFile, constants } from "node:fs/promises";
import path from "node:path";
import { ForbiddenError, failure, LockdError } from "../../api/errors.ts";
import type {
  AcquireRequest,
  AcquireResult,
  LeaseAddress,
  Lockd,
  LockdCall,
} from "../../api/lockd.ts";
import { acquiredKey, foldKey, keyName, literalKey } from "../../api/names.ts";
import { UsageError } from "../../api/usage-error.ts";
import { meansLeaseLost } from "../../client/leases/lease-keeper.ts";
import { makeDirectory } from "../../platform/files/make-directory.ts";
import { tmpdirAdvice, unwritable } from "../../platform/files/replace-file.ts";
import { firstGiven } from "../../platform/values.ts";
import { runLeasesVariable } from "../process/process-tree.ts";
import {
  entryLine,
  keyLine,
  keysFileName,
  type NestedKey,
  type OnIsland,
  readHeldKeys,
} from "./keys-file.ts";

type Env = NodeJS.ProcessEnv;

/** The transaction that the worker decides. */
export const workerTxnVariable = "LOCKD_WORK_TXN_ID";

/** The cluster of that transaction, if it is distributed. */
export const workerClusterVariable = "LOCKD_WORK_TXN_CLUSTER";

/**
 * The path of the keys file (see `keys-file.ts`) of the enclosing worker, and of the enclosing run.
 */
export const workerKeysVariable = "LOCKD_WORK_KEYS";
export const runKeysVariable = "LOCKD_RUN_KEYS";

/** The transaction that a `lockd run --postgres` decides. The worker's rules hold for it. */
export const runTxnVariable = "LOCKD_RUN_TXN_ID";

/**
 * The socket through which `lockd sql` reaches the nearest run or worker, if that has a database.
 */
export const sqlSocketVariable = "LOCKD_SQL_SOCKET";

export function workerTxnId(env: Env): string | undefined {
  return firstGiven(env[workerTxnVariable]);
}

/**
 * The transaction that commands join without being given its id. A worker removes the variable of
 * an enclosing run, so the run is the nearer one when both are set.
 */
export function enclosingTxnId(env: Env): string | undefined {
  return firstGiven(env[runTxnVariable], env[workerTxnVariable]);
}

/** The enclosing command that decides the transaction, if there is one. */
export function holderOf(txnId: string, env: Env): EnclosingKey["holder"] | undefined {
  if (txnId === workerTxnId(env)) return "lockd work";
  return path.basename(env[runKeysVariable] ?? "") === keysFileName(txnId)
    ? "lockd run"
    : undefined;
}

/**
 * Refuses to let a command decide the transaction of its message or of its SQL: that would commit
 * half of its work and leave the rest outside any transaction. @throws UsageError
 */
export function refuseToDecide(txnId: string | undefined, env: Env): void {
  if (txnId === undefined || ![workerTxnId(env), enclosingTxnId(env)].includes(txnId)) return;
  const holder = holderOf(txnId, env) ?? "lockd run";
  throw new UsageError(
    `transaction ${txnId} is decided by ${holder}: exit with 0 and everything in it is ` +
      "committed, with any other code and it is rolled back",
  );
}

interface EnclosingKey extends NestedKey {
  readonly holder: "lockd run" | "lockd work";
}

function enclosingKeys(env: Env): readonly EnclosingKey[] {
  const enclosing = [
    { holder: "lockd work", file: firstGiven(env[workerKeysVariable]) },
    { holder: "lockd run", file: firstGiven(env[runKeysVariable]) },
  ] as const;
  return enclosing.flatMap(({ holder, file }) => {
    if (file === undefined) return [];
    const txnId = path.basename(file, keysFileName(""));
    return readHeldKeys(file, txnId).map((key) => ({ ...key, holder }));
  });
}

/**
 * Fails before a key is acquired that could not be recorded, and so would not be renewed.
 * @throws file_unwritable
 */
export async function refuseUnrecordedKey(txnId: string | undefined, env: Env): Promise<void> {
  await append(txnId, "", env);
}

/** Records a lease of the enclosing transaction, so that it is renewed. @throws file_unwritable */
export async function recordKey(
  lease: AcquireResult & OnIsland,
  ttlSeconds: number,
  env: Env,
): Promise<void> {
  // The enclosing command names it as a participant, so it is recorded as the store spells it.
  const key = lease.folded === true ? foldKey(lease.key) : lease.key;
  await append(lease.txnId, keyLine({ ...lease, key, ttlSeconds }), env);
}

/** Records an island that holds a message of the transaction, so that it can be asked to decide. */
export async function recordIsland(txnId: string | undefined, { island }: OnIsland, env: Env) {
  if (island !== undefined) await append(txnId, entryLine({ island }), env).catch(() => {});
}

/** Records a release, so that the lease is no longer renewed. */
export async function recordRelease({ txnId, leaseId }: LeaseAddress, env: Env): Promise<void> {
  await append(txnId, entryLine({ released: leaseId }), env).catch(() => {});
}

/** Records that the command rolled back on purpose, so that this is not reported as a failure. */
export async function recordRollback(txnId: string | undefined, env: Env): Promise<void> {
  await append(txnId, entryLine({ rolled_back: true }), env).catch(() => {});
}

/** Call when a command ends or leaves the transaction, so that `recordLaterChange` finds a file. */
export async function expectLaterChanges(txnId: string | undefined, env: Env): Promise<void> {
  await append(txnId, "", env).catch(() => {});
}

/** Lets the run name a change that it will not commit. Creates no file: a daemon outlives a run. */
export async function recordLaterChange(txnId: string, env: Env): Promise<void> {
  const file = env[runKeysVariable];
  const flag = constants.O_WRONLY | constants.O_APPEND;
  if (file) await appendFile(file, entryLine({ later: txnId }), { flag }).catch(() => {});
}

async function append(txnId: string | undefined, line: string, env: Env): Promise<void> {
  if (txnId === undefined) return;
  const files = [env[workerKeysVariable], env[runKeysVariable]];
  const file = files.find((one) => one !== undefined && path.basename(one) === keysFileName(txnId));
  if (file === undefined) return;
  try {
    await makeDirectory(path.dirname(file), 0o700);
    await appendFile(file, line, { mode: 0o600 });
  } catch (error) {
    const holder = holderOf(txnId, env);
    throw unwritable(`${file}, the keys that ${holder} renews,`, error, `${tmpdirAdvice} for it`);
  }
}

/**
 * Refuses to wait for a key held by an enclosing `lockd run` or transaction. That would be a
 * deadlock, as both keep the key until this process exits.
 * @throws already_held
 */
export async function refuseEnclosingKeys(
  lockd: Pick<Lockd, "describe">,
  requests: readonly AcquireRequest[],
  env: NodeJS.ProcessEnv,
  call: LockdCall,
): Promise<void> {
  const ofRuns = (env[runLeasesVariable] ?? "").split(":").filter((id) => id !== "");
  const ofTransactions = enclosingKeys(env);
  const enclosing = new Map([
    ...ofRuns.map((id) => [id, "lockd run"] as const),
    ...ofTransactions.map(({ leaseId, holder }) => [leaseId, holder] as const),
  ]);
  if (enclosing.size === 0) return;
  for (const { namespace, key, blockSeconds = 0 } of requests) {
    // An acquire that does not wait fails at once and names the holder.
    if (key === undefined || blockSeconds < 0) continue;
    const address = { namespace, key: acquiredKey({ namespace, key }) };
    const found = await lockd.describe(address, call).catch((error: unknown) => {
      // Leave it to the acquire to report the problem.
      if (!(error instanceof LockdError)) throw error;
    });
    const holder = enclosing.get(found?.leaseId ?? "");
    if (holder === undefined) continue;
    const text = `the ${holder} around this command holds ${key} until this command has ended`;
    throw failure("already_held", text);
  }
}

/**
 * Renews and returns the lease that the enclosing transaction already holds on this key; a second
 * acquire in the same transaction would wait for itself. Undefined if the transaction holds no
 * lease on the key, or has lost it.
 */
export async function enclosingLease(
  lockd: Pick<Lockd, "keepAlive" | "describe">,
  request: AcquireRequest & OnIsland & { readonly ttlSeconds: number },
  env: NodeJS.ProcessEnv,
  call: LockdCall,
): Promise<AcquireResult | undefined> {
  // A create-only acquire must fail for a held key: let the store refuse it.
  if (request.ifNotExists === true) return undefined;
  const here = request.island?.backendHash;
  const keys = enclosingKeys(env).filter(({ island }) => island?.backendHash === here);
  const isRequested = (one: NestedKey, isExact: boolean): boolean =>
    keyName({ ...one, key: literalKey(one) }, isExact) === keyName(request, isExact);
  const alike = keys.filter((one) => one.txnId === request.txnId && isRequested(one, false));
  // Under the requested spelling, a case-sensitive namespace refuses to renew another key's lease.
  const held = alike.findLast((one) => isRequested(one, true)) ?? alike.at(-1);
  if (held === undefined) return undefined;
  const key = acquiredKey(request);
  const { namespace, leaseId, txnId = "" } = held;
  const ttlSeconds = Math.max(held.ttlSeconds, request.ttlSeconds);
  try {
    const renewed = await lockd.keepAlive({ ...held, key, ttlSeconds }, call);
    const { owner = "" } = await lockd.describe({ namespace, key }, call).catch((error) => {
      // A certificate that may only write cannot look the owner up.
      if (error instanceof ForbiddenError) return request;
      throw error;
    });
    const { correlationId = "" } = call;
    return {
      ...renewed,
      namespace,
      key: held.key,
      leaseId,
      txnId,
      owner,
      correlationId,
      state: undefined,
    };
  } catch (error) {
    if (meansLeaseLost(error)) return undefined;
    throw error;
  }
}
