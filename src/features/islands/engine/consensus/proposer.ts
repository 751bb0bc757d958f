/**
 * The Paxos proposer. It runs one instance for each distributed transaction, and one for each next
 * voter configuration. Any number of servers may propose at once, in any instance.
 */
import { failure, LockdApiError, type LockdError } from "../../../../api/errors.ts";
import type * as api from "../../../../api/islands.ts";
import { pause, type ScheduledCall } from "../../../../ports/clock.ts";
import { applyConfig } from "./acceptor-state.ts";
import { ballotAbove, firstBallot, highest, isYes, leastBinding } from "./ballots.ts";
import type { IslandServices } from "./dependencies.ts";
import type { Directory } from "./directory.ts";
import { notBootstrapped, refuseIfLeftSince, txnForgotten } from "./errors.ts";
import { slowVoterMs, VoteQueue } from "./vote-queue.ts";
import { majorityOf } from "./voters.ts";

/** Milliseconds of the longest random pause after a lost ballot: at first, and after many. */
const backOffMs = { first: 10, last: 500 };

/**
 * A voter's response. `told`, the learned outcome, ends the instance at once. Undefined means that
 * the transaction is below the voter's watermark.
 */
type VoterResponse<State> = (api.Vote<State> & { readonly told?: State | undefined }) | undefined;

type Ask<State> = (voter: api.Voter, isOver: () => boolean) => Promise<VoterResponse<State>>;

interface Instance<State> {
  /** Names the instance in error messages. */
  readonly subject: string;
  readonly wanted: State;
  /** Whether `wanted` may be proposed in the first ballot, without promises. */
  readonly isFirst: boolean;
  /** The configuration whose voters are to be asked now. */
  config(): api.VoterConfig;
  request(config: api.VoterConfig, proposal: api.Proposal<State>): Ask<State>;
  /** Runs between the promises and the proposal. Returns the state to propose, or throws. */
  readonly review?: ((proposed: State, ballot: api.Ballot) => Promise<State>) | undefined;
}

interface Round<State> {
  /** True if a majority has promised or accepted. */
  isWon: boolean;
  readonly responses: VoterResponse<State>[];
  readonly failures: { readonly voter: api.Voter; readonly error: unknown }[];
}

interface Dependencies
  extends Pick<
    IslandServices,
    "clock" | "random" | "fanOut" | "ended" | "backendHash" | "acceptorState" | "observeVote"
  > {
  readonly acceptor: Pick<IslandServices["acceptor"], "change">;
  readonly directory: Pick<Directory, "storeOf" | "nameOf">;
  /** Called when a voter knows another configuration than this island does. */
  onOutdated(): void;
}

export class Proposer {
  readonly #deps: Dependencies;
  readonly #queues = new Map<string, VoteQueue>();
  readonly #deciding = new Map<string, Promise<api.Outcome>>();
  /** By the store id of the voter that is being asked for its configuration. */
  readonly #catchingUp = new Map<string, Promise<unknown>>();

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /**
   * The outcome, which is `wanted` unless the other one is or may be decided already.
   * @throws tc_unavailable (the outcome is unknown), txn_not_found
   */
  decide(txnId: string, wanted: api.Outcome): Promise<api.Outcome> {
    const running = this.#deciding.get(txnId);
    if (running !== undefined) return running;
    const deciding = this.#run<api.Outcome>({
      subject: txnId,
      wanted,
      isFirst: wanted === "commit",
      config: () => this.#config(),
      request: (config, proposal) => this.#txnRequest(config, { txnId, ...proposal }),
    }).finally(() => this.#deciding.delete(txnId));
    this.#deciding.set(txnId, deciding);
    return deciding;
  }

  /**
   * Reads the votes, and completes the decision if some voter has accepted a value. Undefined if
   * nothing is decided. @throws as `decide`
   */
  async inquire(txnId: string): Promise<api.Outcome | undefined> {
    const before = this.#deps.acceptorState();
    const config = this.#config();
    const ask = this.#txnRequest(config, { txnId, ballot: firstBallot });
    const round = await this.#round(config, ask, () => true);
    const told = learnedIn(round, txnId);
    if (told !== undefined) return told;
    refuseIfLeftSince(before, this.#deps.acceptorState());
    const { accepted } = highest(votesOf(round));
    if (accepted !== undefined) return this.decide(txnId, accepted.state);
    if (!round.isWon) throw this.#noMajority(txnId, config, round);
    return undefined;
  }

  /**
   * Decides the configuration that follows `config`; another server's proposal may win. Unless
   * `isForced`, a configuration is proposed only while a majority of its voters responds.
   * @throws tc_unavailable
   */
  decideNext(config: api.VoterConfig, wanted: api.VoterConfig, { isForced = false } = {}) {
    const review = async (proposed: api.VoterConfig, ballot: api.Ballot) => {
      const refusal = await this.#startError(proposed);
      if (refusal === undefined) return proposed;
      if (proposed === wanted) throw refusal;
      // An earlier attempt proposed this configuration. More promises may show that it is not
      // decided.
      const promises = await this.#allPromises(config, ballot);
      const needed = majorityOf(config.voters);
      if (promises.length < needed) throw refusal;
      const other = leastBinding(promises, needed) ?? wanted;
      const otherRefusal = await this.#startError(other);
      if (otherRefusal !== undefined) throw otherRefusal;
      return other;
    };
    return this.#run<api.VoterConfig>({
      subject: "the next voters",
      wanted,
      isFirst: false,
      config: () => config,
      request: (_, next) => (voter) => this.#askNext(voter, config, next),
      review: isForced ? undefined : review,
    });
  }

  /** Resolves once a majority of `config` has accepted the watermark. @throws tc_unavailable */
  async acceptWatermark(config: api.VoterConfig, votesFrom: number): Promise<void> {
    const ask: Ask<never> = async (voter) => {
      await this.#deps.directory.storeOf(voter).vote({ ...addressOf(voter, config), votesFrom });
      return { promised: firstBallot };
    };
    const round = await this.#round(config, ask, () => true);
    if (!round.isWon) throw this.#noMajority("what to forget", config, round);
  }

  /**
   * Queues an outcome for the other islands, so that voters and participants need not ask for it.
   */
  broadcast(outcome: api.TxnOutcome): void {
    for (const backendHash of this.#deps.acceptorState().config?.islands ?? []) {
      if (backendHash !== this.#deps.backendHash) this.#queue({ backendHash }).notify(outcome);
    }
  }

  lagOf(backendHash: string): number {
    return this.#queues.get(backendHash)?.length ?? 0;
  }

  /** Drops the queues of all but these islands and witnesses. */
  retain(names: readonly string[]): void {
    for (const [name, queue] of this.#queues) {
      if (names.includes(name)) continue;
      queue.stop();
      this.#queues.delete(name);
    }
  }

  async #run<State>(instance: Instance<State>): Promise<State> {
    const { clock, random, fanOut, ended } = this.#deps;
    const untilMs = clock.monotonicMs() + fanOut.timeoutMs;
    let ballot = instance.isFirst ? firstBallot : ballotAbove(firstBallot, random.fraction);
    const before = this.#deps.acceptorState();
    for (let attempt = 0; ; attempt += 1) {
      refuseIfLeftSince(before, this.#deps.acceptorState());
      const config = instance.config();
      const { state, round } = await this.#attempt(instance, config, ballot);
      if (state !== undefined) return state;
      const isOutdated = round.failures.some(({ error }) => isVotersChanged(error));
      if (isOutdated) this.#deps.onOutdated();
      // Contention between proposers is retried here. Retrying unreachable voters is left to the
      // caller.
      const isContested = round.responses.some((vote) => vote && !isYes(vote, ballot));
      const isLate = clock.monotonicMs() >= untilMs || ended.aborted;
      if (isLate || !(isOutdated || isContested))
        throw this.#noMajority(instance.subject, config, round);
      const mostMs = Math.min(backOffMs.last, backOffMs.first * 2 ** attempt);
      await pause(clock, mostMs * random.fraction(), ended);
      const { promised } = highest([{ promised: ballot }, ...votesOf(round)]);
      ballot = ballotAbove(promised, random.fraction);
    }
  }

  /** Runs both phases for one ballot. `state` is the decided value, if there is one now. */
  async #attempt<State>(instance: Instance<State>, config: api.VoterConfig, ballot: api.Ballot) {
    const ask = (state?: State): Promise<Round<State>> =>
      this.#round(config, instance.request(config, { ballot, state }), (vote) =>
        isYes(vote, ballot),
      );
    let proposed = instance.wanted;
    if (ballot !== firstBallot) {
      const round = await ask();
      const told = learnedIn(round, instance.subject);
      if (told !== undefined || !round.isWon) return { state: told, round };
      const promises = votesOf(round).filter((vote) => isYes(vote, ballot));
      proposed = highest(promises).accepted?.state ?? proposed;
      if (instance.review !== undefined) proposed = await instance.review(proposed, ballot);
    }
    const round = await ask(proposed);
    return {
      state: learnedIn(round, instance.subject) ?? (round.isWon ? proposed : undefined),
      round,
    };
  }

  /**
   * Runs one phase: asks the voters until a majority has agreed, or no longer can. A request to a
   * witness costs money and time, so witnesses are asked only if the islands are too few, are slow
   * or refuse.
   */
  #round<State>(
    { voters, epoch }: api.VoterConfig,
    ask: Ask<State>,
    isFor: (vote: api.Vote<State>) => boolean,
  ): Promise<Round<State>> {
    const { clock } = this.#deps;
    const { promise, resolve } = Promise.withResolvers<Round<State>>();
    const round: Round<State> = { isWon: false, responses: [], failures: [] };
    const needed = majorityOf(voters);
    const islands = voters.filter(({ store }) => store === undefined);
    const witnesses = voters.filter(({ store }) => store !== undefined);
    let yes = 0;
    let no = 0;
    let isOver = false;
    let afterRefusal: ScheduledCall | undefined;
    const count = (isGranted: boolean, isFinal: boolean): void => {
      if (isGranted) yes += 1;
      else no += 1;
      round.isWon = yes >= needed;
      isOver = isFinal || round.isWon || voters.length - no < needed;
      if (isOver) for (const one of [timer, afterRefusal]) one?.cancel();
      if (isOver) resolve(round);
      else if (islands.length - no < needed) askWitnesses();
    };
    const askOne = (voter: api.Voter): void => {
      ask(voter, () => isOver).then(
        (response) => {
          if (isOver) return;
          round.responses.push(response);
          const isGranted = response !== undefined && isFor(response);
          // The ballot may now depend on a frozen voter, whereas a higher one can do without it.
          if (!isGranted) afterRefusal ??= clock.schedule(slowVoterMs, () => count(false, true));
          count(isGranted, response === undefined || response.told !== undefined);
        },
        (error: unknown) => {
          if (isOver) return;
          round.failures.push({ voter, error });
          count(false, isVotersChanged(error) && this.#knowsNewer(epoch));
        },
      );
    };
    const askWitnesses = (): void => witnesses.splice(0).forEach(askOne);
    const isEnough = islands.filter((voter) => !this.#queue(voter).isSlow).length >= needed;
    const waits = isEnough && witnesses.length > 0;
    const timer = waits ? clock.schedule(slowVoterMs, askWitnesses) : undefined;
    islands.forEach(askOne);
    if (!waits) askWitnesses();
    return promise;
  }

  #txnRequest({ epoch }: api.VoterConfig, proposal: api.TxnProposal): Ask<api.Outcome> {
    const { clock, observeVote } = this.#deps;
    return async (voter, isOver) => {
      const askedAtMs = clock.monotonicMs();
      const query = { storeId: voter.storeId, epoch, proposal, isOver };
      const vote = await this.#queue(voter)
        .ask(query)
        .catch(async (error: unknown) => {
          if (isVotersChanged(error) && !isOver() && !this.#knowsNewer(epoch))
            await this.#catchUp(voter);
          throw error;
        });
      observeVote(voter, clock.monotonicMs() - askedAtMs);
      return vote;
    };
  }

  #knowsNewer(epoch: number): boolean {
    return (this.#deps.acceptorState().config?.epoch ?? 0) > epoch;
  }

  /**
   * Adopts the configuration of a voter that has refused. The reconciler would find it too, but
   * only after waiting for every island, a frozen leader included. Never rejects.
   */
  #catchUp(voter: api.Voter): Promise<unknown> {
    const { directory, acceptor } = this.#deps;
    const adopt = async (): Promise<void> => {
      const { config } = await directory.storeOf(voter).standing({});
      // `applyConfig` refuses the configuration of another cluster.
      if (config)
        await acceptor.change(undefined, (now) => (now.config ? applyConfig(now, config) : now));
    };
    const end = () => this.#catchingUp.delete(voter.storeId);
    const running = this.#catchingUp.get(voter.storeId) ?? adopt().then(end, end);
    this.#catchingUp.set(voter.storeId, running);
    return running;
  }

  async #askNext(voter: api.Voter, config: api.VoterConfig, next: api.Proposal<api.VoterConfig>) {
    const request = { ...addressOf(voter, config), next };
    const { next: vote } = await this.#deps.directory.storeOf(voter).vote(request);
    if (vote === undefined) throw failure("tc_unavailable", "it ignored the question");
    return vote;
  }

  /** The promises of all voters that respond. Unlike `#round`, this does not stop at a majority. */
  async #allPromises(config: api.VoterConfig, ballot: api.Ballot) {
    const responses = await Promise.all(
      config.voters.map((voter) => this.#askNext(voter, config, { ballot }).catch(() => undefined)),
    );
    return responses.filter((vote) => vote !== undefined).filter((vote) => isYes(vote, ballot));
  }

  /**
   * An error unless a majority of the voters of `next` responds, with the store ids that it names.
   */
  async #startError(next: api.VoterConfig): Promise<LockdError | undefined> {
    const ask: Ask<never> = async (voter) => {
      const { storeId } = await this.#deps.directory.storeOf(voter).standing({});
      if (storeId !== voter.storeId) throw new Error("its store was moved or replaced");
      return { promised: firstBallot };
    };
    const round = await this.#round(next, ask, () => true);
    return round.isWon
      ? undefined
      : this.#noMajority(`taking over in epoch ${next.epoch}`, next, round);
  }

  #queue(address: Omit<api.Voter, "storeId">): VoteQueue {
    const name = address.store ?? address.backendHash ?? "";
    const queue =
      this.#queues.get(name) ?? new VoteQueue(this.#deps, this.#deps.directory.storeOf(address));
    this.#queues.set(name, queue);
    return queue;
  }

  #config(): api.VoterConfig {
    const { config } = this.#deps.acceptorState();
    if (config !== undefined) return config;
    throw notBootstrapped();
  }

  #noMajority(subject: string, config: api.VoterConfig, round: Round<unknown>): LockdError {
    const reasons = round.failures.map(({ voter, error }) => {
      const reason = error instanceof Error ? error.message : String(error);
      return `${this.#deps.directory.nameOf(voter)}: ${reason}`;
    });
    const why = reasons.length === 0 ? "others keep proposing too" : reasons.join("; ");
    const detail = `no majority of the ${config.voters.length} voters on ${subject}: ${why}`;
    return failure("tc_unavailable", detail, { retryAfterMs: 1_000, outcomeUnknown: true });
  }
}

function addressOf({ storeId }: api.Voter, { clusterId, epoch }: api.VoterConfig): api.VoteRequest {
  return { storeId, clusterId, epoch };
}

function isVotersChanged(error: unknown): boolean {
  return error instanceof LockdApiError && error.code === "tc_voters_changed";
}

function votesOf<State>({ responses }: Round<State>): readonly api.Vote<State>[] {
  return responses.filter((response) => response !== undefined);
}

/** The outcome, if a voter has learned it. @throws txn_not_found if a voter has deleted its vote */
function learnedIn<State>({ responses }: Round<State>, txnId: string): State | undefined {
  if (responses.includes(undefined)) throw txnForgotten(txnId);
  return responses.find((response) => response?.told !== undefined)?.told;
}
