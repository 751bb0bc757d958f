/** An operator's changes to the voters: `lockd tc vote`, `tc remove` and `tc recover`. */
import { failure } from "../../api/errors.ts";
import type * as api from "../../api/islands.ts";
import { applyConfig } from "./acceptor-state.ts";
import { highest } from "./ballots.ts";
import { checkOutcomes } from "./checked-votes.ts";
import { pagesOf } from "./handover.ts";
import type { IslandParts } from "./island-parts.ts";
import type { MembershipReconciler, StewardParts } from "./membership-reconciler.ts";
import { noLeader, notFounded, notLeader } from "./refusals.ts";
import { isOlder } from "./txn-ids.ts";
import { votesPerPlanMax } from "./vote-records.ts";
import {
  type ConfigChange,
  dueVoters,
  isSameHolder,
  isSameVoters,
  majorityOf,
  nameOf,
  recovered,
} from "./voters.ts";

const invalid = (detail: string): Error => failure("invalid_voters", detail);

export class OperatorChanges {
  readonly #parts: IslandParts;
  readonly #with: StewardParts;
  readonly #steward: MembershipReconciler;

  constructor(parts: IslandParts, others: StewardParts, steward: MembershipReconciler) {
    this.#parts = parts;
    this.#with = others;
    this.#steward = steward;
  }

  nameVoters({ voters: holders = [] }: api.VotersRequest): Promise<api.ConfigResult> {
    return this.#asLeader(async (config) => {
      if (holders.length % 2 === 0) {
        throw invalid(`${holders.length} voters were named; it takes an odd number`);
      }
      const voters: api.Voter[] = [];
      for (const holder of holders) voters.push(await this.#voter(config, holder));
      if (new Set(voters.map(({ storeId }) => storeId)).size < voters.length) {
        throw invalid("a voter is named twice");
      }
      const isSo = config.named === true && isSameVoters(voters, config.voters);
      // An unfinished reconfiguration would replace these voters after the response.
      if (isSo && !this.#with.handover.isChanging(config)) return { config };
      return this.#change(config, { voters, named: true });
    });
  }

  remove({ backendHash = "" }: { backendHash?: string | undefined }): Promise<api.ConfigResult> {
    const { node } = this.#parts;
    return this.#asLeader(async (config) => {
      const name = nameOf({ backendHash });
      const isIsland = config.islands.includes(backendHash);
      if (!isIsland && !node.backends().has(backendHash)) throw invalid(`${name} is not known`);
      const seen = this.#with.directory.islands.get(backendHash);
      if (seen?.isReachable && node.liveMembers().includes(seen.standing.endpoint)) {
        throw invalid(`${name} answers at ${seen.standing.endpoint}; stop it first`);
      }
      if (config.named === true && config.voters.some((one) => one.backendHash === backendHash)) {
        throw invalid(`${name} is a named voter; name the voters without it first`);
      }
      const islands = config.islands.filter((hash) => hash !== backendHash);
      const voters = dueVoters({ ...config, islands }, this.#stores(config));
      const result = isIsland ? await this.#change(config, { islands, voters }) : { config };
      await node.forget(backendHash);
      return result;
    });
  }

  /**
   * Creates new voters after the loss of a majority. A value that any surviving store has accepted
   * counts as decided; the operator decides the remaining transactions.
   */
  async recover(request: api.RecoverRequest): Promise<api.RecoverResult> {
    const { directory, handover } = this.#with;
    const chosen = new Map(
      checkOutcomes(request.outcomes).map(({ txnId, state }) => [txnId, state]),
    );
    const result = await this.#asLeader(async (config) => {
      const voting = config.voters.filter(
        (voter) => directory.present(voter)?.votedEpoch === config.epoch,
      );
      if (voting.length >= majorityOf(config.voters)) {
        if (await handover.forceBlockedChange(config)) return undefined;
        throw failure("tc_voters_present", `${voting.map(nameOf).join(", ")} still vote`);
      }
      const survivors = this.#stores(config);
      const known = await this.#heldOutcomes(config, survivors);
      const inDoubt = [...known].filter(([txnId, state]) => !state && !chosen.has(txnId));
      if (inDoubt.length > 0)
        return { inDoubt: inDoubt.map(([txnId]) => txnId).sort(), config: undefined };
      const told = [...known].map(([txnId, state]) => ({
        txnId,
        state: state ?? chosen.get(txnId) ?? "rollback",
      }));
      // Store the outcomes first, so that they hold whichever server finishes the reconfiguration.
      for (const survivor of survivors) {
        for (let at = 0; at < told.length; at += votesPerPlanMax) {
          const some = told.slice(at, at + votesPerPlanMax);
          await directory.storeOf(survivor).vote({ storeId: survivor.storeId, told: some });
        }
      }
      const next = recovered(config, survivors);
      await this.#parts.book.change(undefined, (now) => applyConfig(now, next));
      const voters = next.voters.map(nameOf).join(", ");
      this.#parts.log("warn", "tc.voters.recovered", {
        epoch: next.epoch,
        voters,
        outcomes: told.length,
      });
      await handover.finish(next);
      for (const lost of config.islands.filter((hash) => !next.islands.includes(hash))) {
        await this.#parts.node.forget(lost);
      }
      return { inDoubt: [], config: next };
    });
    // A blocked reconfiguration was decided instead, so now its voters are the lost ones.
    return result ?? this.recover(request);
  }

  /** For each transaction that is undecided on these stores: the outcome that their votes imply. */
  async #heldOutcomes(
    config: api.VoterConfig,
    stores: readonly api.Voter[],
  ): Promise<ReadonlyMap<string, api.Outcome | undefined>> {
    const { directory } = this.#with;
    const votes = new Map<string, api.TxnVote[]>();
    for (const store of stores) {
      const { held = [] } = await directory.storeOf(store).standing({ withHeld: true });
      const remembered = held.filter((txnId) => !isOlder(txnId, this.#parts.standing().votesFrom));
      for (const txnId of remembered) votes.set(txnId, []);
    }
    for (const store of votes.size === 0 ? [] : stores) {
      // Earlier voters that do not know `config` yet must not decide anything after this scan.
      const reading = { storeId: store.storeId, nextConfig: config };
      for await (const page of pagesOf(directory.storeOf(store), reading)) {
        for (const vote of page.votes) votes.get(vote.txnId)?.push(vote);
      }
    }
    const outcomeOf = (cast: readonly api.TxnVote[]): api.Outcome | undefined =>
      cast.find(({ told }) => told !== undefined)?.told ?? highest(cast).accepted?.state;
    return new Map([...votes].map(([txnId, cast]) => [txnId, outcomeOf(cast)]));
  }

  /** The islands and witnesses of this cluster that respond, under their current store ids. */
  #stores(config: api.VoterConfig): readonly api.Voter[] {
    const urls = new Set(
      [...config.voters, ...config.previous].flatMap(({ store }) => store ?? []),
    );
    const holders = [
      ...config.islands.map((backendHash) => ({ backendHash })),
      ...[...urls].map((store) => ({ store })),
    ];
    return holders.flatMap((holder) => {
      const seen = this.#with.directory.sighting(holder);
      const isHere = seen?.isReachable && seen.standing.config?.clusterId === config.clusterId;
      return isHere ? { ...holder, storeId: seen.standing.storeId } : [];
    });
  }

  async #voter(config: api.VoterConfig, holder: Omit<api.Voter, "storeId">): Promise<api.Voter> {
    const { directory } = this.#with;
    const { backendHash = "", store: url = "" } = holder;
    if ((backendHash === "") === (url === ""))
      throw invalid("a voter has a backend hash or a store");
    if (url === "") {
      const known = [...this.#stores(config), ...config.voters];
      const voter = known.find((one) => isSameHolder(one, { backendHash }));
      if (voter !== undefined) return voter;
      const why = config.islands.includes(backendHash) ? "does not answer" : "is not known";
      throw invalid(`${nameOf(holder)} ${why}`);
    }
    const store = await directory.witnesses.label(url).catch((error: unknown) => {
      throw invalid(`the witness does not open: ${error instanceof Error ? error.message : error}`);
    });
    const standing = await directory.pollWitness(store);
    if (standing === undefined)
      throw invalid(`${store} does not open without the secrets in its URL`);
    if ((standing.config?.clusterId ?? config.clusterId) !== config.clusterId) {
      throw invalid(`${store} is a witness of another cluster; use a new prefix`);
    }
    return { storeId: standing.storeId, store };
  }

  async #change(config: api.VoterConfig, change: ConfigChange): Promise<api.ConfigResult> {
    const next = await this.#with.handover.change(config, change);
    const wanted = { ...config, ...change };
    const isOurs =
      isSameVoters(next.voters, wanted.voters) &&
      next.islands.join() === wanted.islands.join() &&
      next.named === wanted.named;
    if (isOurs) return { config: next };
    throw failure("tc_unavailable", "another change of the voters came first; try again");
  }

  #asLeader<Result>(change: (config: api.VoterConfig) => Promise<Result>): Promise<Result> {
    const leader = this.#parts.node.liveLeader();
    if (leader === undefined) throw noLeader();
    const { isSelf, endpoint } = leader;
    if (!isSelf && !this.#with.directory.isStrangerAt(endpoint)) throw notLeader(endpoint);
    return this.#steward.turns.take(async () => {
      await this.#steward.look(true);
      const { config } = this.#parts.standing();
      if (config === undefined) throw notFounded();
      // If this fails, the change fails too, and reports the reason.
      await this.#with.handover.finish(config).catch(() => {});
      await this.#steward.look(true);
      return change(this.#parts.standing().config ?? config).finally(() => this.#steward.wake());
    });
  }
}
