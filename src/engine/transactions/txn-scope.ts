/** Whether a transaction is local or distributed, and which keys are leased under it. */

import { failure } from "../../api/errors.ts";
import { isQueueStateKey } from "../../api/names.ts";
import { BusyMap } from "../../platform/bytes/busy-map.ts";
import {
  type KeyRecord,
  keyOfRecordName,
  type Lease,
  namespaceOfRecord,
} from "../keys/key-record.ts";
import type { View } from "../records/decision.ts";
import { ceilToSecond } from "../time/seconds.ts";
import type { TxnServices } from "./dependencies.ts";
import type { StoredTxn } from "./txn-record.ts";
import type { RequiredRight } from "./txn-rights.ts";

/**
 * The record that only an island's store has. It is under `.lockd/`, so that backups leave it out:
 * a vote must never exist twice.
 */
export const islandRecord = { name: ".lockd/tc/store", letter: "I", noun: "standing" } as const;

/**
 * "none" if the store was never served as an island, and "alone" if it is the only island of its
 * cluster. A store that is waiting to join a cluster counts as a "member".
 */
export type ClusterRole = "none" | "alone" | "member";

interface Dependencies extends Pick<TxnServices, "keys" | "log"> {
  readonly leased: LeasedTxns;
  readonly roleOfStore: (view: View) => ClusterRole;
}

export class TxnScope {
  readonly #deps: Dependencies;

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /**
   * True if votes decide the transaction. What this island knows of it counts first, then what the
   * call has `declared`. By default a new transaction is distributed on a store that has ever been
   * served as an island, and local on any other.
   * @throws txn_conflict if the call contradicts what is known, and there are other islands
   */
  isDistributed(view: View, txnId: string, txn: StoredTxn, declared?: boolean): boolean {
    const { roleOfStore, leased } = this.#deps;
    const { record, marker } = txn;
    const stored = record ?? (marker && marker.expiresAtMs > view.nowMs ? marker : undefined);
    const known = stored === undefined ? leased.isDistributed(txnId) : stored.shared === true;
    if (known !== undefined && (declared === undefined || declared === known)) return known;
    if (known === undefined && declared === false) return false;
    const role = roleOfStore(view);
    if (known === undefined) return role !== "none";
    if (role !== "member") return known;
    const kind = known ? "over islands" : "a local one";
    const detail = `transaction ${txnId} is ${kind} here, and the call says otherwise`;
    throw failure("txn_conflict", detail);
  }

  /** As `isDistributed`, outside a change. */
  readIsDistributed(txnId: string): Promise<boolean> {
    const { keys, log } = this.#deps;
    return keys.records.change((view) => {
      return { kind: "keep", result: this.isDistributed(view, txnId, log.readIn(view, txnId)) };
    });
  }
}

/** Maximum number of transactions that `LeasedTxns` tracks. */
const leasedTxnsMax = 100_000;

interface LeasedKey {
  /** The name of the key's record. */
  readonly name: string;
  lease: Lease;
  isStaged: boolean;
}

/** The state of an implicit delivery only has the same id. It lasts until its message is acked. */
function takesPart({ name, lease }: LeasedKey): boolean {
  return lease.explicit || !isQueueStateKey(keyOfRecordName(name));
}

/**
 * Which keys are leased under which transaction, as far as this process granted or renewed their
 * leases. Best effort: bounded, and lost with the process until the next renewal.
 */
export class LeasedTxns {
  /** By transaction id. Arrays, not maps: every grant creates one, and nearly all hold one key. */
  readonly #keys = new BusyMap<string, LeasedKey[]>();

  /**
   * The key whose implicit lease began the transaction: when somebody acquires another key under
   * its id, that lease has to become explicit.
   */
  implicitKeyOf(txnId: string): string | undefined {
    return this.#keys.get(txnId)?.find((key) => !key.lease.explicit && takesPart(key))?.name;
  }

  /** True if a lease that takes part in the transaction has not expired. */
  isHeld(txnId: string, nowMs: number): boolean {
    const keys = this.#keys.get(txnId) ?? [];
    return keys.some((key) => ceilToSecond(key.lease.expiresAtMs) > nowMs && takesPart(key));
  }

  /**
   * Whether the transaction's explicit leases are distributed; undefined if it has none.
   */
  isDistributed(txnId: string): boolean | undefined {
    const first = this.#keys.get(txnId)?.find(({ lease }) => lease.explicit);
    return first && first.lease.shared === true;
  }

  /** The distributed transactions that have a lease which has not expired. */
  distributedIds(nowMs: number): readonly string[] {
    const isLive = (txnId: string) => this.isDistributed(txnId) && this.expiresAtMs(txnId) > nowMs;
    return [...this.#keys.keys()].filter(isLive);
  }

  /**
   * When the transaction's last lease expires; 0 if none is known. A transaction stays open that
   * long even if none of its leased keys is a participant yet.
   */
  expiresAtMs(txnId: string): number {
    let last = 0;
    for (const { lease } of this.#keys.get(txnId) ?? []) last = Math.max(last, lease.expiresAtMs);
    return ceilToSecond(last);
  }

  /**
   * The rights that the transaction's leases require of a caller that joins it; see
   * `txn-rights.ts`.
   */
  requiredRights(txnId: string): RequiredRight[] {
    return (this.#keys.get(txnId) ?? []).map(({ name, isStaged }) => {
      return { namespace: namespaceOfRecord(name), access: isStaged ? "write" : "any" };
    });
  }

  note(name: string, before: KeyRecord | undefined, after: Partial<KeyRecord>): void {
    const { lease, staged } = after;
    const ended = before?.lease;
    if (ended === lease && before?.staged === staged) return;
    if (ended !== undefined && ended.txnId !== lease?.txnId) this.#forget(name, ended);
    if (lease === undefined) return;
    const keys = this.#keys.get(lease.txnId);
    const known = keys?.find((key) => key.name === name);
    const key = { name, lease, isStaged: staged !== undefined };
    if (known !== undefined) Object.assign(known, key);
    else if (keys !== undefined) keys.push(key);
    else if (this.#keys.size < leasedTxnsMax) this.#keys.set(lease.txnId, [key]);
  }

  #forget(name: string, { txnId }: Lease): void {
    const others = this.#keys.get(txnId)?.filter((key) => key.name !== name) ?? [];
    if (others.length === 0) this.#keys.delete(txnId);
    else this.#keys.set(txnId, others);
  }
}
