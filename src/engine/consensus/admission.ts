/**
 * Admission: how an island that is new, or has been alone, joins a cluster whose configuration
 * names it. The cluster first decides again every transaction that the island has decided, so that
 * each outcome stays true. The island's undecided transactions become the cluster's.
 */
import { failure } from "../../api/errors.ts";
import type * as api from "../../api/islands.ts";
import type { Monotonic } from "../ports/clock.ts";
import { type AcceptorState, admitted, raiseWatermarks } from "./acceptor-state.ts";
import { checkConfig } from "./checked-votes.ts";
import type { Directory } from "./directory.ts";
import { pagesOf } from "./handover.ts";
import type { IslandParts, Sighted } from "./island-parts.ts";
import type { Proposer } from "./proposer.ts";
import { isOlder } from "./txn-ids.ts";

/** Scans of a newcomer's votes in one invitation. By the second, the newcomer has paused. */
const readingsMax = 3;

/** The cluster's side of an admission. @throws tc_unavailable, or the newcomer's refusal */
export async function invite(
  parts: IslandParts,
  { directory, proposer }: { readonly directory: Directory; readonly proposer: Proposer },
  newcomer: Sighted,
  invitation: api.Marks & { readonly config: api.VoterConfig },
): Promise<void> {
  const { backendHash, storeId, endpoint } = newcomer;
  const island = directory.island(backendHash);
  const decideAgain = async ({ txnId, told, accepted }: api.TxnVote): Promise<void> => {
    // The newcomer was its only voter, so what it has accepted is decided.
    const state = told ?? accepted?.state;
    if (state === undefined || isOlder(txnId, invitation.votesFrom)) return;
    if ((await proposer.decide(txnId, state)) === state) return proposer.spread({ txnId, state });
    const reason = "the id was used on both sides before they joined, with different outcomes";
    parts.log("error", "txn.heuristic", { txn_id: txnId, endpoint, reason });
  };
  let since: number | undefined;
  for (let reading = 1; ; reading += 1) {
    let pass: number | undefined;
    for await (const page of pagesOf(island, { storeId, since })) {
      pass ??= page.pass;
      await Promise.all(page.votes.map(decideAgain));
    }
    since = pass;
    try {
      const standing = await island.admit({
        ...invitation,
        storeId,
        epoch: newcomer.config?.epoch ?? 0,
        since,
      });
      directory.noteIsland({ ...standing, backendHash, endpoint });
      return parts.log("info", "tc.island.admitted", { backend_hash: backendHash, endpoint });
    } catch (error) {
      if (reading >= readingsMax || (error as { code?: string }).code !== "txn_pending")
        throw error;
    }
  }
}

/**
 * Checks an invitation to an empty store. Such a store does not know its cluster, and any cluster
 * that finds it could take it away from the other servers of its `--join` list, permanently. So it
 * joins only the largest cluster among those servers, and a cluster of one island only after all of
 * them have responded. If none of them has a cluster, the first may join any cluster, and the rest
 * follow it. @throws tc_unavailable
 */
export async function checkChoice(directory: Directory, config: api.VoterConfig): Promise<void> {
  if (objectionTo(directory, config) === undefined) return;
  // The cluster may have been bootstrapped since the last poll.
  await directory.pollIslands();
  const objection = objectionTo(directory, config);
  if (objection !== undefined) throw failure("tc_unavailable", `this island ${objection}`);
}

function objectionTo(directory: Directory, config: api.VoterConfig): string | undefined {
  const seen = [...directory.islands.values()].flatMap(({ standing }) => standing.config ?? []);
  const size = Math.max(1, directory.membersOf(config).length);
  const isListed = directory.isListed(config);
  const isPreferred = (other: api.VoterConfig): boolean =>
    directory.membersOf(other).length > size && (!isListed || directory.isListed(other));
  if (
    directory.isOutsider(config) ||
    seen.some(isPreferred) ||
    !(isListed || directory.isFounder)
  ) {
    return "waits for the others of its --join list";
  }
  const { unheard } = directory;
  const hasWitness = config.voters.some(({ store }) => store !== undefined);
  if ((isListed && (size > 1 || hasWitness)) || unheard.length === 0) return undefined;
  return `has yet to hear from ${unheard.join(", ")}`;
}

/** The newcomer's side of an admission. */
export class Arrival {
  readonly #parts: IslandParts;
  /** Ids of the undecided distributed transactions that have participants on this island. */
  readonly #held: () => Promise<readonly string[]>;
  #running = 0;
  #pausedUntil = 0 as Monotonic;

  constructor(parts: IslandParts, held: () => Promise<readonly string[]>) {
    this.#parts = parts;
    this.#held = held;
    parts.book.isPaused = () => this.#running > 0 || parts.clock.monotonicMs() < this.#pausedUntil;
  }

  /** @throws txn_pending, tc_voters_changed */
  async admit(request: api.AdmitRequest): Promise<AcceptorState> {
    const { book, random, clock, fanOut } = this.#parts;
    const { storeId = "", joinsFrom = 0, votesFrom = 0, since = 0, epoch = 0 } = request;
    const invitation = {
      config: checkConfig(request.config),
      joinsFrom,
      votesFrom,
      epoch,
      newId: random.uuid(),
    };
    const before = await book.change(storeId, (now) => {
      // A dry run: an invitation that would be refused in the end must neither pause this island
      // nor raise its watermark.
      admitted(now, invitation);
      return raiseWatermarks(now, { joinsFrom });
    });
    if ((await this.#held()).some((txnId) => isOlder(txnId, joinsFrom))) {
      const advice = "end it, if need be with `lockd txn resolve`";
      throw failure("txn_pending", `this island holds a transaction too old to join; ${advice}`);
    }
    this.#running += 1;
    try {
      await book.votes.settled();
      if (await this.#hasDecidedSince(Math.max(since, before.voidBefore))) {
        // Stay paused for a moment, or a busy island would always be ahead of the cluster's scan.
        this.#pausedUntil = (clock.monotonicMs() + fanOut.timeoutMs) as Monotonic;
        throw failure("txn_pending", "this island has decided more since it was read");
      }
      const standing = await book.change(storeId, (now) => admitted(now, invitation));
      this.#pausedUntil = 0 as Monotonic;
      return standing;
    } finally {
      this.#running -= 1;
    }
  }

  async #hasDecidedSince(since: number): Promise<boolean> {
    for await (const page of this.#parts.book.votes.pages()) {
      if (page.some(({ pass, told, accepted }) => pass >= since && (told ?? accepted))) return true;
    }
    return false;
  }
}
