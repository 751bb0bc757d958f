/** An operator's changes to the voters: `lockd tc vote`, `tc remove` and `tc recover`. */
import { failure } from "../../../../api/errors.ts";
import type * as api from "../../../../api/islands.ts";
import { isOlder } from "../../../../engine/txn-ids.ts";
import { applyConfig } from "./acceptor-state.ts";
import { highest } from "./ballots.ts";
import { checkOutcomes } from "./checked-votes.ts";
import type { IslandServices } from "./dependencies.ts";
import type { Directory } from "./directory.ts";
import { noLeader, notBootstrapped, notLeader } from "./errors.ts";
import type { MembershipReconciler } from "./membership-reconciler.ts";
import { pagesOf, type Reconfigurer } from "./reconfiguration.ts";
import { votesPerBatchMax } from "./vote-records.ts";
import {
  type ConfigChange,
  dueVoters,
  isSameAddress,
  isSameVoters,
  majorityOf,
  recoveryConfig,
} from "./voters.ts";

const invalid = (detail: string): Error => failure("invalid_voters", detail);

interface Dependencies extends Pick<IslandServices, "node" | "acceptor" | "acceptorState" | "log"> {
  readonly directory: Directory;
  readonly reconfigurer: Reconfigurer;
  readonly reconciler: Pick<MembershipReconciler, "mutex" | "poll" | "wake">;
}

export class OperatorChanges {
  readonly #deps: Dependencies;

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  nameVoters({ voters: addresses = [] }: api.VotersRequest): Promise<api.ConfigResult> {
    return this.#asLeader(async (config) => {
      if (addresses.length % 2 === 0) {
        throw invalid(`${addresses.length} voters were named; it takes an odd number`);
      }
      const voters: api.Voter[] = [];
      for (const address of addresses) voters.push(await this.#voter(config, address));
      if (new Set(voters.map(({ storeId }) => storeId)).size < voters.length) {
        throw invalid("a voter is named twice");
      }
      const isSame = config.named === true && isSameVoters(voters, config.voters);
      // An unfinished reconfiguration would replace these voters after the response.
      if (isSame && !this.#deps.reconfigurer.isChanging(config)) return { config };
      return this.change(config, { voters, named: true });
    });
  }

  /**
   * Replaces the single voter that lockd chose by the first two islands and this witness. The
   * caller holds the reconciler's mutex. False if the change is not due. @throws as nameVoters
   */
  async addWitness(config: api.VoterConfig, store: string | undefined): Promise<boolean> {
    if (store === undefined || config.named === true || config.voters.length > 1) return false;
    const islands = this.stores(config).filter((one) => one.store === undefined);
    if (islands.length < 2) return false;
    const voters = [...islands.slice(0, 2), await this.#voter(config, { store })];
    await this.change(config, { voters, named: true });
    return true;
  }

  remove({ backendHash = "" }: { backendHash?: string | undefined }): Promise<api.ConfigResult> {
    const { node } = this.#deps;
    return this.#asLeader(async (config) => {
      const name = this.#deps.directory.nameOf({ backendHash });
      const isIsland = config.islands.includes(backendHash);
      const seen = this.#deps.directory.islands.get(backendHash);
      if (seen?.isReachable && node.liveMembers().includes(seen.report.endpoint)) {
        throw invalid(`${name} responds at ${seen.report.endpoint}; stop it first`);
      }
      if (config.named === true && config.voters.some((one) => one.backendHash === backendHash)) {
        throw invalid(
          `${name} is a named voter; name the voters without it first, or use \`lockd tc leave\``,
        );
      }
      const islands = config.islands.filter((hash) => hash !== backendHash);
      const voters = dueVoters({ ...config, islands }, this.stores(config));
      const result = isIsland ? await this.change(config, { islands, voters }) : { config };
      // A member that has missed a removal may be the only one that still has the entry.
      const wasRegistered = await node.forget(backendHash);
      if (!isIsland && !wasRegistered) throw invalid(`${name} is not known`);
      return result;
    });
  }

  /**
   * Creates new voters after the loss of a majority. A value that any surviving store has accepted
   * counts as decided; the operator decides the remaining transactions.
   */
  async recover(request: api.RecoverRequest): Promise<api.RecoverResult> {
    const { directory, reconfigurer } = this.#deps;
    const chosen = new Map(
      checkOutcomes(request.outcomes).map(({ txnId, state }) => [txnId, state]),
    );
    const result = await this.#asLeader(async (config) => {
      const voting = config.voters.filter(
        (voter) => directory.liveReport(voter)?.votedEpoch === config.epoch,
      );
      if (voting.length >= majorityOf(config.voters)) {
        if (await reconfigurer.forceBlockedChange(config)) return undefined;
        throw failure("tc_voters_present", `${voting.map(directory.nameOf).join(", ")} still vote`);
      }
      const survivors = this.stores(config);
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
        for (let at = 0; at < told.length; at += votesPerBatchMax) {
          const some = told.slice(at, at + votesPerBatchMax);
          await directory.storeOf(survivor).vote({ storeId: survivor.storeId, told: some });
        }
      }
      const next = recoveryConfig(config, survivors);
      await this.#deps.acceptor.change(undefined, (now) => applyConfig(now, next));
      const voters = next.voters.map(directory.nameOf).join(", ");
      this.#deps.log("warn", "tc.voters.recovered", {
        epoch: next.epoch,
        voters,
        outcomes: told.length,
      });
      await reconfigurer.finish(next);
      for (const lost of config.islands.filter((hash) => !next.islands.includes(hash))) {
        await this.#deps.node.forget(lost);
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
    const { directory } = this.#deps;
    const votes = new Map<string, api.TxnVote[]>();
    for (const store of stores) {
      const { held = [] } = await directory.storeOf(store).standing({ withHeld: true });
      const remembered = held.filter(
        (txnId) => !isOlder(txnId, this.#deps.acceptorState().votesFrom),
      );
      for (const txnId of remembered) votes.set(txnId, []);
    }
    for (const store of votes.size === 0 ? [] : stores) {
      // Earlier voters that do not know `config` yet must not decide anything after this scan.
      const scan = { storeId: store.storeId, nextConfig: config };
      for await (const page of pagesOf(directory.storeOf(store), scan)) {
        for (const vote of page.votes) votes.get(vote.txnId)?.push(vote);
      }
    }
    const outcomeOf = (cast: readonly api.TxnVote[]): api.Outcome | undefined =>
      cast.find(({ told }) => told !== undefined)?.told ?? highest(cast).accepted?.state;
    return new Map([...votes].map(([txnId, cast]) => [txnId, outcomeOf(cast)]));
  }

  /** The islands and witnesses of this cluster that respond, under their current store ids. */
  stores(config: api.VoterConfig): readonly api.Voter[] {
    const urls = new Set(
      [...config.voters, ...config.previous].flatMap(({ store }) => store ?? []),
    );
    const addresses = [
      ...config.islands.map((backendHash) => ({ backendHash })),
      ...[...urls].map((store) => ({ store })),
    ];
    return addresses.flatMap((address) => {
      const seen = this.#deps.directory.statusOf(address);
      const isHere = seen?.isReachable && seen.report.config?.clusterId === config.clusterId;
      return isHere ? { ...address, storeId: seen.report.storeId } : [];
    });
  }

  async #voter(config: api.VoterConfig, address: Omit<api.Voter, "storeId">): Promise<api.Voter> {
    const { directory } = this.#deps;
    const { backendHash = "", store: url = "" } = address;
    if ((backendHash === "") === (url === ""))
      throw invalid("a voter has a backend hash or a store");
    if (url === "") {
      const known = [...this.stores(config), ...config.voters];
      const voter = known.find((one) => isSameAddress(one, { backendHash }));
      if (voter !== undefined) return voter;
      const why = config.islands.includes(backendHash) ? "does not respond" : "is not known";
      throw invalid(`${directory.nameOf(address)} ${why}`);
    }
    const store = await directory.witnesses.label(url).catch((error: unknown) => {
      throw invalid(`the witness does not open: ${error instanceof Error ? error.message : error}`);
    });
    const report = await directory.pollWitness(store);
    if (report === undefined)
      throw invalid(`${store} does not open without the secrets in its URL`);
    if ((report.config?.clusterId ?? config.clusterId) !== config.clusterId) {
      throw invalid(`${store} is a witness of another cluster; use a new prefix`);
    }
    return { storeId: report.storeId, store };
  }

  /** @throws tc_unavailable, also if another change has won */
  async change(config: api.VoterConfig, change: ConfigChange): Promise<api.ConfigResult> {
    const next = await this.#deps.reconfigurer.change(config, change);
    const wanted = { ...config, ...change };
    const isOurs =
      isSameVoters(next.voters, wanted.voters) &&
      next.islands.join() === wanted.islands.join() &&
      next.named === wanted.named;
    if (isOurs) return { config: next };
    throw failure("tc_unavailable", "another change of the voters came first; try again");
  }

  #asLeader<Result>(change: (config: api.VoterConfig) => Promise<Result>): Promise<Result> {
    const leader = this.#deps.node.liveLeader();
    if (leader === undefined) throw noLeader();
    const { isSelf, endpoint } = leader;
    if (!isSelf && !this.#deps.directory.isOutsideClusterAt(endpoint)) throw notLeader(endpoint);
    return this.exclusively(change);
  }

  /** Runs a change after a fresh poll, while this island's reconciler waits. */
  exclusively<Result>(change: (config: api.VoterConfig) => Promise<Result>): Promise<Result> {
    return this.#deps.reconciler.mutex.run(async () => {
      await this.#deps.reconciler.poll(true);
      const { config } = this.#deps.acceptorState();
      if (config === undefined) throw notBootstrapped();
      // If this fails, the change fails too, and reports the reason.
      await this.#deps.reconfigurer.finish(config).catch(() => {});
      await this.#deps.reconciler.poll(true);
      return change(this.#deps.acceptorState().config ?? config).finally(() =>
        this.#deps.reconciler.wake(),
      );
    });
  }
}
