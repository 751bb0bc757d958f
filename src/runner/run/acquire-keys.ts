/** Waits for the keys of a `lockd run`. */
import { failure } from "../../api/errors.ts";
import { blockSecondsLeft } from "../../api/exact-seconds.ts";
import type { AcquireRequest, KeyAddress, Lockd } from "../../api/lockd.ts";
import { lockOrderName, sameKey } from "../../api/names.ts";
import { UsageError } from "../../api/usage-error.ts";
import { checkJoined, isKeyOf, requestLease } from "../../client/leases/acquire.ts";
import type { LeaseKeeper } from "../../client/leases/lease-keeper.ts";
import { abortLater } from "../../platform/pause.ts";
import {
  keeperOf,
  type LeaseTiming,
  leaseHost,
  type RunClock,
  runTtlSecondsMin,
} from "../fencing/deadlines.ts";
import type { CommandTransaction } from "../txn/command-transaction.ts";
import type { TxnIsland } from "../txn/txn-islands.ts";
import { LeaseSet } from "./lease-set.ts";

export interface RunKey extends KeyAddress {
  /** The name behind the `@` of `KEY@ISLAND`. */
  readonly islandName?: string | undefined;
  /** The key's island; set for all keys of a distributed transaction. */
  readonly on?: TxnIsland | undefined;
  /** Take one of `KEY/1` to `KEY/N` instead of the key. */
  readonly slots?: number | undefined;
}

/** The fields that all acquires of a run have in common. */
export type AcquireFields = Pick<AcquireRequest, "owner" | "blockSeconds"> & {
  readonly ttlSeconds: number;
};

/** Settles like `acquiring`, and tells the user what it waits for if that takes long. */
export type WaitReporter = <T>(
  acquiring: Promise<T>,
  lockd: Lockd,
  request: AcquireRequest & Pick<RunKey, "slots">,
) => Promise<T>;

/**
 * The keys in an order in which two runs cannot deadlock: by the island's hash, which is the same
 * whatever a client calls the island, then by key. @throws UsageError for a repeated key
 */
export function inLockOrder(keys: readonly RunKey[]): readonly RunKey[] {
  if (keys.length === 1) return keys;
  const byName = new Map<string, RunKey>();
  for (const key of keys) {
    // Slots sort where their keys `KEY/N` do.
    const suffix = key.slots === undefined ? "" : "/";
    const name = `${key.on?.member.backendHash}\n${lockOrderName(key, suffix)}`;
    if (byName.has(name)) throw namedTwice(key);
    byName.set(name, key);
  }
  return [...byName].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, key]) => key);
}

function namedTwice({ key }: RunKey): Error {
  return new UsageError(`the key ${key} is named twice`);
}

export interface Acquisition {
  readonly lockd: Lockd;
  readonly clock: RunClock;
  readonly transaction: CommandTransaction;
  /** In the order in which they are acquired. */
  readonly sortedKeys: readonly RunKey[];
  readonly acquire: AcquireFields;
  readonly timing: LeaseTiming;
  readonly closeTimeoutMs: number;
  readonly failureRetries?: number | undefined;
  readonly reportWait: WaitReporter;
}

/**
 * Waits for the keys, one after the other. When anything fails, the granted ones are released.
 * @param startedAt when the wait began; its limit applies to all keys together
 * @throws what acquire and keepAlive throw, the signal's reason, self_fenced
 */
export async function acquireKeys(
  run: Acquisition,
  startedAt: number,
  signal: AbortSignal,
): Promise<LeaseSet> {
  const { clock, timing, transaction } = run;
  const leases = new LeaseSet(clock, timing);
  const lost = new AbortController();
  const cancelled = AbortSignal.any([abortLater(signal), lost.signal]);
  let keeper: LeaseKeeper | undefined;
  try {
    for (const key of run.sortedKeys) {
      for (const { lease, island } of key.slots ? [] : leases.grants) {
        const isAlike =
          island?.backendHash === key.on?.address.backendHash && sameKey(lease.keyAddress(), key);
        if (isAlike && (await isKeyOf(lease, key, { signal }))) throw namedTwice(key);
      }
      const grant = await acquireKey(run, key, clock.nowMs() - startedAt, cancelled);
      transaction.addLease(grant.lease, key.on?.address);
      leases.add({ ...grant, island: key.on?.address });
      signal.throwIfAborted();
      // Renews the granted leases during the wait for the next one. Their deadline is checked
      // before the command starts.
      keeper ??= keeperOf(leases, clock, { lost: (error) => lost.abort(error) });
      keeper.start();
    }
    void keeper?.stop();
    await leases.measureTtl(signal);
    const { ttlSeconds } = leases.timing;
    if (ttlSeconds >= runTtlSecondsMin) return leases;
    const short = `the server's lease lasts ${ttlSeconds}s, not ${timing.ttlSeconds}s`;
    const causes =
      "it was released or lost right after the grant, the server's max-ttl caps it, or the " +
      "server did not say how much is left and this machine's clock is ahead";
    throw failure("self_fenced", `${short}, which leaves no room to renew it: ${causes}`);
  } catch (error) {
    void keeper?.stop();
    if (leases.grants.length > 0) await transaction.rollBack(run.closeTimeoutMs);
    throw error;
  }
}

async function acquireKey(run: Acquisition, runKey: RunKey, waitedMs: number, signal: AbortSignal) {
  const { namespace, key, on, slots } = runKey;
  const { clock, acquire } = run;
  const { txnId, txnLocal } = run.transaction;
  const lockd = on?.lockd ?? run.lockd;
  const host = leaseHost(lockd, clock, run.failureRetries);
  const { failureRetries } = host.options;
  const blockSeconds = blockSecondsLeft(acquire.blockSeconds ?? 0, waitedMs);
  const request = { ...acquire, namespace, key, txnId, txnLocal, blockSeconds };
  const slotOptions = slots === undefined ? undefined : { slots, clock, failureRetries };
  const acquiring = requestLease(host, request, { signal }, slotOptions);
  const grant = await run.reportWait(acquiring, lockd, { ...request, slots });
  // An island that finds the id too old grants the key in a new transaction.
  if (!txnLocal) await checkJoined(lockd, grant.result, txnId, {});
  return grant;
}
