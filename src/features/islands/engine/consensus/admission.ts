/**
 * Admission: how an island that is new, or has been alone, joins a cluster whose configuration
 * names it. The cluster first decides again every transaction that the island has decided, so that
 * each outcome stays true. The island's undecided transactions become the cluster's.
 */
import { failure } from "../../../../api/errors.ts";
import type * as api from "../../../../api/islands.ts";
import { isOlder } from "../../../../engine/txn-ids.ts";
import type { Monotonic } from "../../../../ports/clock.ts";
import { type AcceptorState, joinCluster, raiseWatermarks } from "./acceptor-state.ts";
import { checkConfig } from "./checked-votes.ts";
import type { IslandServices, PolledIsland } from "./dependencies.ts";
import type { Directory } from "./directory.ts";
import type { Proposer } from "./proposer.ts";
import { pagesOf } from "./reconfiguration.ts";

/** Scans of a newcomer's votes in one invitation. By the second, the newcomer has paused. */
const scansMax = 3;

interface InviteDependencies extends Pick<IslandServices, "log"> {
  readonly directory: Directory;
  readonly proposer: Pick<Proposer, "decide" | "broadcast">;
}

/** The cluster's side of an admission. @throws tc_unavailable, or the newcomer's refusal */
export async function invite(
  { directory, proposer, log }: InviteDependencies,
  newcomer: PolledIsland,
  invitation: api.Marks & { readonly config: api.VoterConfig },
): Promise<void> {
  const { backendHash, storeId, endpoint } = newcomer;
  const island = directory.island(backendHash);
  const decideAgain = async ({ txnId, told, accepted }: api.TxnVote): Promise<void> => {
    // The newcomer was its only voter, so what it has accepted is decided.
    const state = told ?? accepted?.state;
    if (state === undefined || isOlder(txnId, invitation.votesFrom)) return;
    if ((await proposer.decide(txnId, state)) === state)
      return proposer.broadcast({ txnId, state });
    const reason = "the id was used on both sides before they joined, with different outcomes";
    log("error", "txn.heuristic", { txn_id: txnId, endpoint, reason });
  };
  let since: number | undefined;
  for (let scan = 1; ; scan += 1) {
    let pass: number | undefined;
    for await (const page of pagesOf(island, { storeId, since })) {
      pass ??= page.pass;
      await Promise.all(page.votes.map(decideAgain));
    }
    since = pass;
    try {
      const report = await island.admit({
        ...invitation,
        storeId,
        epoch: newcomer.config?.epoch ?? 0,
        since,
      });
      directory.noteIsland({ ...report, backendHash, endpoint });
      return log("info", "tc.island.admitted", { backend_hash: backendHash, endpoint });
    } catch (error) {
      if (scan >= scansMax || (error as { code?: string }).code !== "txn_pending") throw error;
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
export async function checkInvitation(
  directory: Directory,
  config: api.VoterConfig,
): Promise<void> {
  if (objectionTo(directory, config) === undefined) return;
  // The cluster may have been bootstrapped since the last poll.
  await directory.pollIslands();
  const objection = objectionTo(directory, config);
  if (objection !== undefined) throw failure("tc_unavailable", `this island ${objection}`);
}

function objectionTo(directory: Directory, config: api.VoterConfig): string | undefined {
  const seen = [...directory.islands.values()].flatMap(({ report }) => report.config ?? []);
  const size = Math.max(1, directory.membersOf(config).length);
  const isListed = directory.isListed(config);
  const isPreferred = (other: api.VoterConfig): boolean =>
    directory.membersOf(other).length > size && (!isListed || directory.isListed(other));
  if (
    directory.isUnlistedSingle(config) ||
    seen.some(isPreferred) ||
    !(isListed || directory.isBootstrapper)
  ) {
    return "waits for the others of its --join list";
  }
  const { neverResponded } = directory;
  const hasWitness = config.voters.some(({ store }) => store !== undefined);
  if ((isListed && (size > 1 || hasWitness)) || neverResponded.length === 0) return undefined;
  return `has yet to hear from ${neverResponded.join(", ")}`;
}

/**
 * Makes sure that a named server without a `--join` list does not join a cluster before its list of
 * islands has another server of that cluster. @throws tc_unavailable, or errors of the list
 */
export async function recordCluster(
  { node, backendHash }: Pick<IslandServices, "node" | "backendHash">,
  directory: Directory,
  config: api.VoterConfig,
): Promise<void> {
  const isListed = (hash: string): boolean =>
    hash !== backendHash && directory.serversOf(hash).some((one) => node.join.includes(one));
  if (node.islandList === undefined || config.islands.some(isListed)) return;
  await node.recordServers(config, (await directory.pollIslands()).servers);
  if (config.islands.some(isListed)) return;
  throw failure("tc_unavailable", "this island has yet to hear from the others");
}

type Dependencies = Pick<IslandServices, "clock" | "random" | "fanOut" | "acceptor">;

/** The newcomer's side of an admission. */
export class Newcomer {
  readonly #deps: Dependencies;
  /** Ids of the undecided distributed transactions that have participants on this island. */
  readonly #undecidedIds: () => Promise<readonly string[]>;
  #running = 0;
  #pausedUntil = 0 as Monotonic;

  constructor(deps: Dependencies, undecidedIds: () => Promise<readonly string[]>) {
    this.#deps = deps;
    this.#undecidedIds = undecidedIds;
    deps.acceptor.isPaused = () =>
      this.#running > 0 || deps.clock.monotonicMs() < this.#pausedUntil;
  }

  /** @throws txn_pending, tc_voters_changed */
  async admit(request: api.AdmitRequest): Promise<AcceptorState> {
    const { acceptor, random, clock, fanOut } = this.#deps;
    const { storeId = "", joinsFrom = 0, votesFrom = 0, since = 0, epoch = 0 } = request;
    const invitation = {
      config: checkConfig(request.config),
      joinsFrom,
      votesFrom,
      epoch,
      newId: random.uuid(),
    };
    const before = await acceptor.change(storeId, (now) => {
      // A dry run: an invitation that would be refused in the end must neither pause this island
      // nor raise its watermark.
      joinCluster(now, invitation);
      return raiseWatermarks(now, { joinsFrom });
    });
    if ((await this.#undecidedIds()).some((txnId) => isOlder(txnId, joinsFrom))) {
      const advice = "end it, if need be with `lockd txn resolve`";
      throw failure("txn_pending", `this island holds a transaction too old to join; ${advice}`);
    }
    this.#running += 1;
    try {
      await acceptor.votes.settled();
      if (await this.#hasDecidedSince(Math.max(since, before.voidBefore))) {
        // Stay paused for a moment, or a busy island would always be ahead of the cluster's scan.
        this.#pausedUntil = (clock.monotonicMs() + fanOut.timeoutMs) as Monotonic;
        throw failure("txn_pending", "this island has decided more since it was read");
      }
      const joined = await acceptor.change(storeId, (now) => joinCluster(now, invitation));
      this.#pausedUntil = 0 as Monotonic;
      return joined;
    } finally {
      this.#running -= 1;
    }
  }

  async #hasDecidedSince(since: number): Promise<boolean> {
    for await (const page of this.#deps.acceptor.votes.pages()) {
      if (page.some(({ pass, told, accepted }) => pass >= since && (told ?? accepted))) return true;
    }
    return false;
  }
}
