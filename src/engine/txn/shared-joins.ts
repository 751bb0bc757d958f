/**
 * Which transactions are shared with other islands, and what it takes to join one: it is neither
 * decided nor too old, and the leader knows that this island takes part. The leader is told before
 * anything is staged, so a call that fails there leaves nothing behind.
 */
import { failure } from "../../api/errors.ts";
import { isOlder } from "../island/standing.ts";
import { isAlone } from "../island/voters.ts";
import type { View } from "../records/decision.ts";
import { conflict } from "./decide-txn.ts";
import { forward, routeOf } from "./to-leader.ts";
import type { TxnParts } from "./txn-parts.ts";
import type { Participant, TxnView } from "./txn-record.ts";

/** Transactions of which this island remembers what it has told the leader. */
const announcedMax = 100_000;

interface Announcement {
  readonly txnId: string;
  readonly participants: readonly Participant[];
  readonly expiresAtUnix: number;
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
  readonly #announced = new Map<
    string,
    { readonly term: number; readonly expiresAtUnix: number }
  >();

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
      if (leader !== undefined && said?.term !== term) throw new Unannounced(announcement);
    }
    return () => {
      if (said !== undefined && said.expiresAtUnix >= expiresAtUnix) return;
      this.#announce(announcement).catch((error: unknown) => {
        meter.log("warn", "txn.enlist.failed", { txn_id: txnId, error: String(error) });
      });
    };
  }

  /** Runs a change that may join a shared transaction, telling the leader first if it has to. */
  announcing<Answer>(change: () => Promise<Answer>): Promise<Answer> {
    if (this.#parts().options.island === undefined) return change();
    return change().catch(async (error: unknown) => {
      if (!(error instanceof Unannounced)) throw error;
      await this.#announce(error.announcement);
      return this.announcing(change);
    });
  }

  ended(txnId: string): void {
    this.#announced.delete(txnId);
    this.#parts().chaser()?.heard(txnId);
  }

  async #announce(announcement: Announcement): Promise<void> {
    const { txnId, participants, expiresAtUnix } = announcement;
    const here = this.#parts().island();
    if (here === undefined) return;
    const { term, leader } = routeOf(here);
    if (leader === undefined) return;
    await forward(here, leader, { txnId, participants, expiresAtUnix, state: "pending" });
    if (this.#announced.size >= announcedMax) this.#announced.clear();
    this.#announced.set(txnId, { term, expiresAtUnix });
  }
}
