/**
 * Which transactions are shared with other islands, and what it takes to join one: it is neither
 * decided nor too old, and the leader knows that this island takes part. The leader is told before
 * anything is staged, so a call that fails there leaves nothing behind. Only the leader knows the
 * parts of all islands, so it also checks the caller's rights.
 */
import { failure } from "../../api/errors.ts";
import type { Caller } from "../../api/operations/operation.ts";
import { isOlder } from "../consensus/acceptor-state.ts";
import { isAlone, nameOf } from "../consensus/voters.ts";
import type { View } from "../records/decision.ts";
import { conflict } from "./decide-txn.ts";
import { isMintedBy, mayBeMinted } from "./minted-ids.ts";
import { forward, routeOf } from "./to-leader.ts";
import type { TxnParts } from "./txn-parts.ts";
import type { Participant, TxnView } from "./txn-record.ts";
import { stakesOf } from "./txn-rights.ts";

/** Transactions of which this island remembers what it has told the leader. */
const announcedMax = 100_000;

interface Announcement {
  readonly txnId: string;
  readonly participants: readonly Participant[];
  readonly expiresAtUnix: number;
  readonly caller?: Caller | undefined;
}

interface Announced {
  readonly term: number;
  readonly expiresAtUnix: number;
  /** The announcements that the leader has allowed, as `subjectOf` names them. */
  readonly allowed: Set<string>;
}

/** The leader is asked again for each further certificate, and for each further namespace. */
function subjectOf({ caller, participants }: Announcement): string {
  return caller === undefined ? "" : JSON.stringify([caller.identity, stakesOf(participants)]);
}

/** Ends a plan that must wait until the leader has been told. */
class Unannounced {
  readonly announcement: Announcement;

  constructor(announcement: Announcement) {
    this.announcement = announcement;
  }
}

export class SharedJoins {
  readonly #parts: () => TxnParts;
  readonly #announced = new Map<string, Announced>();

  constructor(parts: () => TxnParts) {
    this.#parts = parts;
  }

  /**
   * Whether votes decide the transaction: as this island knows it, else as the call `says`. A new
   * one is shared unless it is called local, but only on a store that has been an island's.
   * @throws txn_conflict if the call contradicts, which matters only with other islands around
   */
  isShared(view: View, txnId: string, { record, marker }: TxnView, says?: boolean): boolean {
    const { votes, leased } = this.#parts();
    const stored =
      record ?? (marker && marker.expiresAtUnix * 1000 > view.nowMs ? marker : undefined);
    const known = stored === undefined ? leased.isShared(txnId) : stored.shared === true;
    if (known !== undefined && (says === undefined || says === known)) return known;
    if (known === undefined && says === false) return false;
    const standing = votes.standing(view);
    if (known === undefined) return standing !== undefined;
    if (standing === undefined || (standing.config && isAlone(standing.config))) return known;
    const kind = known ? "over islands" : "a local one";
    throw failure(
      "txn_conflict",
      `transaction ${txnId} is ${kind} here, and the call says otherwise`,
    );
  }

  /** @throws txn_conflict if another island has minted the id, and so commits its lease alone */
  refuseForeign(view: View, txnId: string): void {
    if (!mayBeMinted(txnId)) return;
    const { votes, settings } = this.#parts();
    if (isMintedBy(txnId, settings.backendHash)) return;
    const backendHash = votes.standing(view)?.config?.islands.find((one) => isMintedBy(txnId, one));
    if (backendHash === undefined) return;
    throw failure(
      "txn_conflict",
      `the id of transaction ${txnId} was made by ${nameOf({ backendHash })} and is valid only ` +
        "there; to span islands, choose the id yourself (`lockd txn begin --islands`) and name " +
        "it in every call, also the first",
    );
  }

  /** Why nothing may join any more; undefined while it is open. */
  closed(view: View, txnId: string): Error | undefined {
    const { votes } = this.#parts();
    const standing = votes.standing(view);
    if (standing === undefined) return undefined;
    // Also makes whoever raises the mark wait for this plan.
    const { told } = votes.vote(view, standing, txnId);
    if (told !== undefined) return conflict(txnId, told);
    if (isOlder(txnId, standing.joinsFrom))
      return failure("txn_conflict", `transaction ${txnId}: id too old`);
    return this.#parts().chaser()?.isOverdue(txnId)
      ? conflict(txnId, "the votes are cast")
      : undefined;
  }

  /** @throws txn_conflict */
  refuseClosed(view: View, txnId: string): void {
    const error = this.closed(view, txnId);
    if (error !== undefined) throw error;
  }

  /**
   * For the plan that adds participants; it must run inside `announcing`. Returns what to do once
   * that plan is durable. A renewal never waits for the leader.
   * @throws txn_conflict, tc_unavailable
   */
  joining(view: View, announcement: Announcement, isRenewal: boolean): () => void {
    const { txnId, expiresAtUnix } = announcement;
    const { island, meter } = this.#parts();
    const here = island();
    if (!isRenewal) this.refuseClosed(view, txnId);
    if (here === undefined) return () => {};
    const said = this.#announced.get(txnId);
    if (!isRenewal) {
      const { term, leader } = routeOf(here);
      const isAllowed = (): boolean =>
        said?.term === term && said.allowed.has(subjectOf(announcement));
      if (leader !== undefined && !isAllowed()) throw new Unannounced(announcement);
    }
    return () => {
      if (said !== undefined && said.expiresAtUnix >= expiresAtUnix) return;
      this.announce({ ...announcement, caller: undefined }).catch((error: unknown) => {
        meter.log("warn", "txn.enlist.failed", { txn_id: txnId, error: String(error) });
      });
    };
  }

  /** Runs a change that may join a shared transaction, telling the leader first if it has to. */
  announcing<Answer>(change: () => Promise<Answer>): Promise<Answer> {
    if (this.#parts().options.island === undefined) return change();
    return change().catch(async (error: unknown) => {
      if (!(error instanceof Unannounced)) throw error;
      await this.announce(error.announcement);
      return this.announcing(change);
    });
  }

  ended(txnId: string): void {
    this.#announced.delete(txnId);
    this.#parts().chaser()?.heard(txnId);
  }

  /** Tells the leader of this island's part. @throws as `forward`, namespace_forbidden */
  async announce(announcement: Announcement): Promise<void> {
    const { txnId, participants, expiresAtUnix, caller } = announcement;
    const here = this.#parts().island();
    if (here === undefined) return;
    const { term, leader } = routeOf(here);
    if (leader === undefined) return;
    await forward(here, leader, { txnId, participants, expiresAtUnix, caller, state: "pending" });
    if (this.#announced.size >= announcedMax) this.#announced.clear();
    const before = this.#announced.get(txnId);
    const allowed = before?.term === term ? before.allowed : new Set<string>();
    this.#announced.set(txnId, {
      term,
      expiresAtUnix,
      allowed: allowed.add(subjectOf(announcement)),
    });
  }
}
