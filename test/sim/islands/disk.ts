/** The durable content of an island's or a witness's store. Reports every write to the oracle. */

import { decodeMarker, decodeTxn } from "../../../src/engine/transactions/txn-codec.ts";
import {
  markerPrefix,
  type TxnRecord,
  txnPrefix,
} from "../../../src/engine/transactions/txn-record.ts";
import type { AcceptorState } from "../../../src/features/islands/engine/consensus/acceptor-state.ts";
import {
  acceptorStateCodec,
  acceptorStateName,
  voteCodec,
  votePrefix,
} from "../../../src/features/islands/engine/consensus/vote-records.ts";
import { type Store, StoreFailure } from "../../../src/ports/store.ts";
import { storeWith } from "../../../src/storage/decorators/store-with.ts";
import { StoreTruth } from "../store-truth.ts";
import type { Oracle } from "./oracle.ts";

export class Disk {
  readonly name: string;
  readonly truth: StoreTruth;
  readonly place: string;
  acceptorState: AcceptorState | undefined;
  /** By id; a finished transaction has none. */
  readonly records = new Map<string, TxnRecord>();
  /** Of a witness: the servers that cannot reach it. */
  readonly cutOff = new Set<string>();
  readonly #oracle: Oracle;

  constructor(name: string, place: string, oracle: Oracle, truth = new StoreTruth()) {
    this.name = name;
    this.place = place;
    this.truth = truth;
    this.#oracle = oracle;
    for (const [stored, { bytes }] of truth.durable) this.#keep(stored, bytes);
    truth.watch((stored, object) => {
      this.#keep(stored, object?.bytes);
      if (object !== undefined) this.#report(stored, object.bytes);
    });
  }

  /** Ids of the transactions that it holds undecided. */
  get held(): readonly string[] {
    return [...this.records].filter(([, { state }]) => state === "pending").map(([id]) => id);
  }

  copy(place: string): Disk {
    return new Disk(this.name, place, this.#oracle, this.truth.copy());
  }

  /** The store as one server reaches it. */
  reached(store: Store, by: string): Store {
    const unlessCut =
      <Args extends unknown[], Result>(call: (...args: Args) => Promise<Result>) =>
      async (...args: Args): Promise<Result> => {
        if (this.cutOff.has(by)) throw new StoreFailure("unavailable", `no way to ${this.name}`);
        return call.apply(store, args);
      };
    const { apply, get, getMany } = store;
    return storeWith(store, {
      apply: unlessCut(apply),
      get: unlessCut(get),
      getMany: unlessCut(getMany),
    });
  }

  #keep(name: string, bytes: Uint8Array | undefined): void {
    if (name === acceptorStateName)
      this.acceptorState = bytes && acceptorStateCodec.decode(name, bytes).value;
    if (!name.startsWith(txnPrefix)) return;
    const txnId = name.slice(txnPrefix.length);
    if (bytes === undefined) this.records.delete(txnId);
    else this.records.set(txnId, decodeTxn(name, bytes));
  }

  #report(name: string, bytes: Uint8Array): void {
    const oracle = this.#oracle;
    if (name === acceptorStateName) oracle.onAcceptorState(this);
    else if (name.startsWith(votePrefix)) oracle.onVote(this, voteCodec.decode(name, bytes).value);
    else if (name.startsWith(txnPrefix)) oracle.onRecord(this, decodeTxn(name, bytes));
    else if (name.startsWith(markerPrefix)) oracle.onRecord(this, decodeMarker(name, bytes));
  }
}
