/**
 * The Paxos proposer. It runs one instance for each distributed transaction, and one for each next
 * voter configuration. Any number of servers may propose at once, in any instance.
 */
import { failure, LockdApiError, type LockdError } from "../../api/errors.ts";
import type * as api from "../../api/islands.ts";
import { pause } from "../ports/clock.ts";
import { ballotAbove, firstBallot, highest, isYes, leastBinding } from "./ballots.ts";
import type { Directory } from "./directory.ts";
import type { IslandParts } from "./island-parts.ts";
import { forgotten, notFounded } from "./refusals.ts";
import { patienceMs, VoteLine } from "./vote-line.ts";
import { majorityOf, nameOf } from "./voters.ts";

/** Milliseconds of the longest random pause after a lost ballot: at first, and after many. */
const backOffMs = { first: 10, last: 500 };

/**
 * A voter's response. `told`, the learned outcome, ends the instance at once. Undefined means that
 * the transaction is below the voter's watermark.
 */
type Answer<State> = (api.Vote<State> & { readonly told?: State | undefined }) | undefined;

type Ask<State> = (voter: api.Voter, isOver: () => boolean) => Promise<Answer<State>>;

interface Question<State> {
  /** Names the instance in error messages. */
  readonly subject: string;
  readonly wanted: State;
  /** Whether `wanted` may be proposed in the first ballot, without promises. */
  readonly isFirst: boolean;
  /** The configuration whose voters are to be asked now. */
  config(): api.VoterConfig;
  asking(config: api.VoterConfig, proposal: api.Proposal<State>): Ask<State>;
  /** Runs between the promises and the proposal. Returns the state to propose, or throws. */
  readonly review?: ((proposed: State, ballot: api.Ballot) => Promise<State>) | undefined;
}

interface Round<State> {
  /** True if a majority has promised or accepted. */
  isWon: boolean;
  readonly answers: Answer<State>[];
  readonly failures: { readonly voter: api.Voter; readonly error: unknown }[];
}

export class Proposer {
  readonly #parts: IslandParts;
  readonly #directory: Directory;
  /** Called when a voter knows another configuration than this island does. */
  readonly #outdated: () => void;
  readonly #lines = new Map<string, VoteLine>();
  readonly #deciding = new Map<string, Promise<api.Outcome>>();

  constructor(parts: IslandParts, directory: Directory, outdated: () => void) {
    this.#parts = parts;
    this.#directory = directory;
    this.#outdated = outdated;
  }

  /**
   * The outcome, which is `wanted` unless the other one is or may be decided already.
   * @throws tc_unavailable (the outcome is unknown), txn_not_found
   */
  decide(txnId: string, wanted: api.Outcome): Promise<api.Outcome> {
    const running = this.#deciding.get(txnId);
    if (running !== undefined) return running;
    const deciding = this.#decided<api.Outcome>({
      subject: txnId,
      wanted,
      isFirst: wanted === "commit",
      config: () => this.#config(),
      asking: (config, proposal) => this.#asking(config, { txnId, ...proposal }),
    }).finally(() => this.#deciding.delete(txnId));
    this.#deciding.set(txnId, deciding);
    return deciding;
  }

  /**
   * Reads the votes, and completes the decision if some voter has accepted a value. Undefined if
   * nothing is decided. @throws as `decide`
   */
  async inquire(txnId: string): Promise<api.Outcome | undefined> {
    const config = this.#config();
    const ask = this.#asking(config, { txnId, ballot: firstBallot });
    const round = await this.#round(config, ask, () => true);
    const told = endOf(round, txnId);
    if (told !== undefined) return told;
    const { accepted } = highest(votesOf(round));
    if (accepted !== undefined) return this.decide(txnId, accepted.state);
    if (!round.isWon) throw noMajority(txnId, config, round);
    return undefined;
  }

  /**
   * Decides the configuration that follows `config`; another server's proposal may win. Unless
   * `isForced`, a configuration is proposed only while a majority of its voters responds.
   * @throws tc_unavailable
   */
  decideNext(config: api.VoterConfig, wanted: api.VoterConfig, { isForced = false } = {}) {
    const review = async (proposed: api.VoterConfig, ballot: api.Ballot) => {
      const refusal = await this.#cannotBegin(proposed);
      if (refusal === undefined) return proposed;
      if (proposed === wanted) throw refusal;
      // An earlier attempt proposed this configuration. More promises may show that it is not
      // decided.
      const promises = await this.#allPromises(config, ballot);
      const needed = majorityOf(config.voters);
      if (promises.length < needed) throw refusal;
      const other = leastBinding(promises, needed) ?? wanted;
      const otherRefusal = await this.#cannotBegin(other);
      if (otherRefusal !== undefined) throw otherRefusal;
      return other;
    };
    return this.#decided<api.VoterConfig>({
      subject: "the next voters",
      wanted,
      isFirst: false,
      config: () => config,
      asking: (_, next) => (voter) => this.#askNext(voter, config, next),
      review: isForced ? undefined : review,
    });
  }

  /** Resolves once a majority of `config` has accepted the watermark. @throws tc_unavailable */
  async acceptMark(config: api.VoterConfig, votesFrom: number): Promise<void> {
    const ask: Ask<never> = async (voter) => {
      await this.#directory.storeOf(voter).vote({ ...addressed(voter, config), votesFrom });
      return { promised: firstBallot };
    };
    const round = await this.#round(config, ask, () => true);
    if (!round.isWon) throw noMajority("what to forget", config, round);
  }

  /**
   * Queues an outcome for the other islands, so that voters and participants need not ask for it.
   */
  spread(outcome: api.TxnOutcome): void {
    for (const backendHash of this.#parts.standing().config?.islands ?? []) {
      if (backendHash !== this.#parts.backendHash) this.#line({ backendHash }).tell(outcome);
    }
  }

  lagOf(backendHash: string): number {
    return this.#lines.get(backendHash)?.length ?? 0;
  }

  /** Drops the queues of all but these islands and witnesses. */
  keep(names: readonly string[]): void {
    for (const [name, line] of this.#lines) {
      if (names.includes(name)) continue;
      line.stop();
      this.#lines.delete(name);
    }
  }

  async #decided<State>(question: Question<State>): Promise<State> {
    const { clock, random, fanOut, ended } = this.#parts;
    const untilMs = clock.monotonicMs() + fanOut.timeoutMs;
    let ballot = question.isFirst ? firstBallot : ballotAbove(firstBallot, random.fraction);
    for (let attempt = 0; ; attempt += 1) {
      const config = question.config();
      const { state, round } = await this.#attempt(question, config, ballot);
      if (state !== undefined) return state;
      const isOutdated = round.failures.some(({ error }) => isVotersChanged(error));
      if (isOutdated) this.#outdated();
      // Contention between proposers is retried here. Retrying unreachable voters is left to the
      // caller.
      const isContested = round.answers.some((vote) => vote && !isYes(vote, ballot));
      const isLate = clock.monotonicMs() >= untilMs || ended.aborted;
      if (isLate || !(isOutdated || isContested)) throw noMajority(question.subject, config, round);
      const mostMs = Math.min(backOffMs.last, backOffMs.first * 2 ** attempt);
      await pause(clock, mostMs * random.fraction(), ended);
      const { promised } = highest([{ promised: ballot }, ...votesOf(round)]);
      ballot = ballotAbove(promised, random.fraction);
    }
  }

  /** Runs both phases for one ballot. `state` is the decided value, if there is one now. */
  async #attempt<State>(question: Question<State>, config: api.VoterConfig, ballot: api.Ballot) {
    const ask = (state?: State): Promise<Round<State>> =>
      this.#round(config, question.asking(config, { ballot, state }), (vote) =>
        isYes(vote, ballot),
      );
    let proposed = question.wanted;
    if (ballot !== firstBallot) {
      const round = await ask();
      const told = endOf(round, question.subject);
      if (told !== undefined || !round.isWon) return { state: told, round };
      const promises = votesOf(round).filter((vote) => isYes(vote, ballot));
      proposed = highest(promises).accepted?.state ?? proposed;
      if (question.review !== undefined) proposed = await question.review(proposed, ballot);
    }
    const round = await ask(proposed);
    return { state: endOf(round, question.subject) ?? (round.isWon ? proposed : undefined), round };
  }

  /**
   * Runs one phase: asks the voters until a majority has agreed, or no longer can. A request to a
   * witness costs money and time, so witnesses are asked only if the islands are too few, are slow
   * or refuse.
   */
  #round<State>(
    { voters }: api.VoterConfig,
    ask: Ask<State>,
    isFor: (vote: api.Vote<State>) => boolean,
  ): Promise<Round<State>> {
    const { promise, resolve } = Promise.withResolvers<Round<State>>();
    const round: Round<State> = { isWon: false, answers: [], failures: [] };
    const needed = majorityOf(voters);
    const islands = voters.filter(({ store }) => store === undefined);
    const reserve = voters.filter(({ store }) => store !== undefined);
    let [yes, no, isOver] = [0, 0, false];
    const count = (isGiven: boolean, isFinal: boolean): void => {
      if (isGiven) yes += 1;
      else no += 1;
      round.isWon = yes >= needed;
      isOver = isFinal || round.isWon || voters.length - no < needed;
      if (isOver) timer?.cancel();
      if (isOver) resolve(round);
      else if (islands.length - no < needed) askReserve();
    };
    const askOne = (voter: api.Voter): void => {
      ask(voter, () => isOver).then(
        (answer) => {
          if (isOver) return;
          round.answers.push(answer);
          count(
            answer !== undefined && isFor(answer),
            answer === undefined || answer.told !== undefined,
          );
        },
        (error: unknown) => {
          if (isOver) return;
          round.failures.push({ voter, error });
          count(false, false);
        },
      );
    };
    const askReserve = (): void => reserve.splice(0).forEach(askOne);
    const isEnough = islands.filter((voter) => !this.#line(voter).isSlow).length >= needed;
    const waits = isEnough && reserve.length > 0;
    const timer = waits ? this.#parts.clock.schedule(patienceMs, askReserve) : undefined;
    islands.forEach(askOne);
    if (!waits) askReserve();
    return promise;
  }

  #asking({ epoch }: api.VoterConfig, proposal: api.TxnProposal): Ask<api.Outcome> {
    const { clock, answered } = this.#parts;
    return async (voter, isOver) => {
      const askedAtMs = clock.monotonicMs();
      const vote = await this.#line(voter).ask({ storeId: voter.storeId, epoch, proposal, isOver });
      answered(voter, clock.monotonicMs() - askedAtMs);
      return vote;
    };
  }

  async #askNext(voter: api.Voter, config: api.VoterConfig, next: api.Proposal<api.VoterConfig>) {
    const request = { ...addressed(voter, config), next };
    const { next: vote } = await this.#directory.storeOf(voter).vote(request);
    if (vote === undefined) throw failure("tc_unavailable", "it ignored the question");
    return vote;
  }

  /** The promises of all voters that respond. Unlike `#round`, this does not stop at a majority. */
  async #allPromises(config: api.VoterConfig, ballot: api.Ballot) {
    const answers = await Promise.all(
      config.voters.map((voter) => this.#askNext(voter, config, { ballot }).catch(() => undefined)),
    );
    return answers.filter((vote) => vote !== undefined).filter((vote) => isYes(vote, ballot));
  }

  /**
   * An error unless a majority of the voters of `next` responds, with the store ids that it names.
   */
  async #cannotBegin(next: api.VoterConfig): Promise<LockdError | undefined> {
    const ask: Ask<never> = async (voter) => {
      const { storeId } = await this.#directory.storeOf(voter).standing({});
      if (storeId !== voter.storeId) throw new Error("its store was moved or replaced");
      return { promised: firstBallot };
    };
    const round = await this.#round(next, ask, () => true);
    return round.isWon ? undefined : noMajority(`taking over in epoch ${next.epoch}`, next, round);
  }

  #line(holder: Omit<api.Voter, "storeId">): VoteLine {
    const name = holder.store ?? holder.backendHash ?? "";
    const line =
      this.#lines.get(name) ?? new VoteLine(this.#parts, this.#directory.storeOf(holder));
    this.#lines.set(name, line);
    return line;
  }

  #config(): api.VoterConfig {
    const { config } = this.#parts.standing();
    if (config !== undefined) return config;
    throw notFounded();
  }
}

function addressed({ storeId }: api.Voter, { clusterId, epoch }: api.VoterConfig): api.VoteRequest {
  return { storeId, clusterId, epoch };
}

function isVotersChanged(error: unknown): boolean {
  return error instanceof LockdApiError && error.code === "tc_voters_changed";
}

function votesOf<State>({ answers }: Round<State>): readonly api.Vote<State>[] {
  return answers.filter((answer) => answer !== undefined);
}

/** The outcome, if a voter has learned it. @throws txn_not_found if a voter has deleted its vote */
function endOf<State>({ answers }: Round<State>, txnId: string): State | undefined {
  if (answers.includes(undefined)) throw forgotten(txnId);
  return answers.find((answer) => answer?.told !== undefined)?.told;
}

function noMajority(subject: string, config: api.VoterConfig, round: Round<unknown>): LockdError {
  const reasons = round.failures.map(({ voter, error }) => {
    return `${nameOf(voter)}: ${error instanceof Error ? error.message : String(error)}`;
  });
  const why = reasons.length === 0 ? "others keep proposing too" : reasons.join("; ");
  const detail = `no majority of the ${config.voters.length} voters on ${subject}: ${why}`;
  return failure("tc_unavailable", detail, { retryAfterMs: 1_000, outcomeUnknown: true });
}
