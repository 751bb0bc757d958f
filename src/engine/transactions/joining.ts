/**
 * How keys and messages join a transaction. A staged change and its entry in the transaction's
 * record are written in one plan, so a concurrent decision cannot miss a participant.
 */
import type { Caller } from "../../api/operations/operation.ts";
import { BusyMap } from "../../platform/bytes/busy-map.ts";
import { type KeyRecord, type Lease, namespaceOfRecord, recordName } from "../keys/key-record.ts";
import type { LeaseClaim } from "../keys/leases/lease-rules.ts";
import { put, type View, type Write } from "../records/decision.ts";
import { unlessDamaged } from "../store-failure.ts";
import type { ChangeExtras, ViewTransition } from "../transition.ts";
import { conflict, decideTxn } from "./decide-txn.ts";
import { localParticipant, type Place, type TxnParts, timesOf } from "./txn-parts.ts";
import { isDecided, isKey, isSameParticipant, type Participant } from "./txn-record.ts";
import { requireStakes, type Stake, stakesOf } from "./txn-rights.ts";

interface StagingExtras extends Pick<ChangeExtras, "object" | "sequel"> {
  /**
   * The change renews the lease, and with it the transaction if that is recorded and still open.
   * The lease is renewed even if the transaction is already decided.
   */
  readonly renewal?: boolean | undefined;
  readonly caller?: Caller | undefined;
}

export interface JoiningTerms {
  readonly places: readonly Place[];
  /** The transaction stays open at least until then. */
  readonly expiresAtUnix: number;
  /** Sets `TxnRecord.sends`: the participant is a staged message or a bound delivery. */
  readonly sends?: true;
  /** Whether the transaction may span islands, if the call or its lease says so. */
  readonly shared?: boolean | undefined;
  /** The participants have joined before, and only stay longer. */
  readonly renewal?: boolean | undefined;
  /** Who joins, if a certificate does: it needs rights for the participants that are there. */
  readonly caller?: Caller | undefined;
}

/** How a staged participant relates to the transaction that it names. */
type Membership =
  | { readonly kind: "member" }
  | { readonly kind: "rolled back" }
  | { readonly kind: "stranger" }
  /** The commit was abandoned before it reached this participant, and its marker remains. */
  | { readonly kind: "missed commit"; readonly decidedAtMs: number };

export class Joining {
  readonly #parts: TxnParts;

  constructor(parts: TxnParts) {
    this.#parts = parts;
  }

  /**
   * As `KeyRepository.transact`, for changes made under a lease. Under an implicit transaction only
   * the key's own record is written.
   * @throws txn_conflict when the transaction is decided already
   */
  transact<Answer>(
    claim: LeaseClaim,
    decide: ViewTransition<Answer>,
    { object, renewal, sequel, caller }: StagingExtras = {},
  ): Promise<Answer> {
    const { shell, log } = this.#parts;
    const also = (view: View, { lease, staged }: KeyRecord): readonly Write[] => {
      if (lease?.explicit !== true) return [];
      const { txnId, expiresAtUnix } = lease;
      const record = renewal === true ? view.look(log.ref(txnId)) : undefined;
      const isOpen = record !== undefined && !isDecided(record);
      if (renewal === true ? !isOpen : staged === undefined) return [];
      // A key without staged changes is no participant, but keeps the transaction open.
      const { namespace, key } = claim;
      const place: Place = isKey(claim) ? { namespace, key } : { namespace, key, staged: true };
      const places = staged === undefined ? [] : [place];
      const shared = renewal === true ? undefined : lease.shared === true;
      return this.joined(view, txnId, { places, expiresAtUnix, shared, renewal, caller });
    };
    const name = recordName(claim.namespace, claim.key);
    return this.announcing(() => shell.transact(name, decide, { object, also, sequel }));
  }

  /** Every change that calls `joined` runs inside this. */
  announcing<Answer>(change: () => Promise<Answer>): Promise<Answer> {
    return this.#parts.joins.announcing(change);
  }

  /** Writes `joined` as a plan of its own, for what is already staged or delivered. */
  enlist(txnId: string, terms: JoiningTerms): Promise<void> {
    return this.announcing(() =>
      this.#parts.shell.records.change((view) => {
        return { kind: "write", writes: this.joined(view, txnId, terms), answer: undefined };
      }),
    );
  }

  /**
   * The participants of an open transaction; empty if it has no record.
   * @throws txn_conflict when it is decided already
   */
  async participants(txnId: string): Promise<readonly Participant[]> {
    const known = await this.#parts.log.find(txnId);
    if (known === undefined) return [];
    if (isDecided(known)) throw conflict(txnId, known.state);
    return known.participants;
  }

  /** See `SharedJoins.isShared`. */
  isShared(view: View, txnId: string, says: boolean | undefined): boolean {
    const { joins, log } = this.#parts;
    return joins.isShared(view, txnId, log.look(view, txnId), says);
  }

  /**
   * For a call that enters a transaction by nothing but its id: an acquire, enqueue or dequeue.
   * Its caller also needs rights for the keys that are held under that id and are no participants.
   * @throws namespace_forbidden, txn_conflict if the id is another island's
   */
  admit(view: View, txnId: string, caller: Caller | undefined): void {
    const { log, joins, leased } = this.#parts;
    joins.refuseForeign(view, txnId);
    if (caller === undefined) return;
    const read = unlessDamaged(() => view.look(log.ref(txnId)));
    const record = "value" in read ? read.value : undefined;
    const participants = record?.state === "pending" ? record.participants : [];
    requireStakes(caller, txnId, [...this.#stakes(txnId, participants), ...leased.stakes(txnId)]);
  }

  /** Those of `participants`, and on the leader those of the other islands. */
  #stakes(txnId: string, participants: readonly Participant[]): Stake[] {
    return stakesOf([...participants, ...this.#parts.shared().leading.enlisted(txnId)]);
  }

  /**
   * Whether a new lease may join the transaction, and whether that lease is `shared`. A shell keeps
   * sending the id it exported, so once that transaction has ended the id is "over" and not meant
   * to be joined. The exception is an id that still has leases: the remainder of that transaction
   * must not commit on its own. @throws txn_conflict if the call contradicts an open one
   */
  openness(
    view: View,
    txnId: string,
    says: boolean | undefined,
  ): { readonly openness: "open" | "overdue" | "over"; readonly shared: boolean } {
    const { log, joins, leased, votes } = this.#parts;
    const nowUnix = Math.floor(view.nowMs / 1000);
    const read = unlessDamaged(() => log.look(view, txnId));
    const known = "value" in read ? read.value : { record: undefined, marker: undefined };
    const { record, marker } = known;
    const isShared = (): boolean => joins.isShared(view, txnId, known, says);
    if (record !== undefined && !isDecided(record)) {
      return { openness: record.expiresAtUnix <= nowUnix ? "overdue" : "open", shared: isShared() };
    }
    const hasEnded =
      "damage" in read ||
      record !== undefined ||
      (marker !== undefined && marker.expiresAtUnix > nowUnix) ||
      (isShared() && joins.closed(view, txnId) !== undefined);
    if (!hasEnded || leased.expiresAtUnix(txnId) > nowUnix) {
      return { openness: "open", shared: isShared() };
    }
    // The new id is of the kind that the call names, or else of the old one's.
    const wanted = says ?? isShared();
    return { openness: "over", shared: wanted && votes.standing(view) !== undefined };
  }

  /** Looks a participant up in its transaction's record, or else in the marker. */
  async membership(txnId: string, place: Place): Promise<Membership> {
    const { log } = this.#parts;
    const record = await log.find(txnId);
    const own = localParticipant(this.#parts, place);
    const isOwn = (one: Participant): boolean => isSameParticipant(one, own);
    if (record?.participants.some(isOwn) === true) return { kind: "member" };
    if (record !== undefined) {
      return { kind: record.state === "rollback" ? "rolled back" : "stranger" };
    }
    const marker = await log.findMarker(txnId);
    if (marker === undefined) return { kind: "stranger" };
    if (marker.state === "rollback") return { kind: "rolled back" };
    const isMissed = marker.participants.some((one) => !one.applied && isOwn(one));
    if (!isMissed) return { kind: "stranger" };
    return { kind: "missed commit", decidedAtMs: marker.decidedAtUnix * 1000 };
  }

  /**
   * The writes that make a plan conditional on the transaction staying undecided, for taking over
   * one of its expired deliveries. Undefined if the transaction must be resolved first.
   */
  stillOpen(view: View, txnId: string): readonly Write[] | undefined {
    const { log } = this.#parts;
    const record = view.look(log.ref(txnId));
    if (record === undefined) return [];
    if (isDecided(record) || record.sends === true) return undefined;
    return [put(log.ref(txnId), record)];
  }

  /**
   * The writes that add keys and messages to a transaction, for the plan that stages or delivers
   * them. @throws txn_conflict when it is decided already, namespace_forbidden
   */
  joined(view: View, txnId: string, { places, ...terms }: JoiningTerms): readonly Write[] {
    const { log, meter, leased, joins } = this.#parts;
    const participants = places.map((place) => localParticipant(this.#parts, place));
    const expiresAtUnix = Math.max(terms.expiresAtUnix, leased.expiresAtUnix(txnId));
    const known = log.look(view, txnId);
    const shared = joins.isShared(view, txnId, known, terms.shared);
    const request = {
      ...terms,
      txnId,
      state: "pending",
      participants,
      expiresAtUnix,
      shared,
    } as const;
    const decision = decideTxn(known, request, timesOf(this.#parts));
    if (decision.kind === "refuse") throw decision.error;
    if (decision.kind !== "recorded") throw conflict(txnId, "decided");
    const { record, changed } = decision;
    if (isDecided(record)) throw conflict(txnId, record.state);
    const { caller, renewal = false } = terms;
    if (caller !== undefined) {
      requireStakes(caller, txnId, this.#stakes(txnId, known.record?.participants ?? []));
    }
    const joined = shared ? joins.joining(view, { ...record, caller }, renewal) : undefined;
    if (!changed) return [];
    return log.recorded(view, record, () => {
      meter.count("txn.decisions.recorded", ["pending"]);
      joined?.();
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

/**
 * Which keys are leased under which transaction, as far as this process granted or renewed their
 * leases. Best effort: bounded, and lost with the process until the next renewal.
 */
export class LeasedTxns {
  /** By transaction id. Arrays, not maps: every grant creates one, and nearly all hold one key. */
  readonly #keys = new BusyMap<string, LeasedKey[]>();

  /**
   * The key whose implicit lease began the transaction: when somebody acquires another key under
   * its id, that lease has to become part of a joint transaction.
   */
  mintedFor(txnId: string): string | undefined {
    return this.#keys.get(txnId)?.find(({ lease }) => !lease.explicit)?.name;
  }

  /**
   * What the transaction's leases say; undefined if it has none that were asked for under its id.
   */
  isShared(txnId: string): boolean | undefined {
    const first = this.#keys.get(txnId)?.find(({ lease }) => lease.explicit);
    return first && first.lease.shared === true;
  }

  /**
   * When the transaction's last lease expires; 0 if none is known. A transaction stays open that
   * long even if none of its leased keys is a participant yet.
   */
  expiresAtUnix(txnId: string): number {
    let last = 0;
    for (const { lease } of this.#keys.get(txnId) ?? []) last = Math.max(last, lease.expiresAtUnix);
    return last;
  }

  /** What the transaction's leases ask of whoever enters it; see `txn-rights.ts`. */
  stakes(txnId: string): Stake[] {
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
