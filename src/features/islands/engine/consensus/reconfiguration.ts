/**
 * Reconfiguration: replacing the voters. The current voters decide on the next configuration by
 * Paxos. A new voter starts to vote only after it has copied the votes of a majority of the old
 * ones, and an old voter stops voting when its votes are read for that purpose. So the new voters
 * are bound by everything that the old ones have decided, or could still have decided.
 *
 * Every step may be repeated, and may be finished by another server. A next configuration that a
 * majority may have accepted cannot be withdrawn. While its voters are unreachable it is not
 * proposed again, so that the current voters go on deciding transactions.
 */
import { failure } from "../../../../api/errors.ts";
import type * as api from "../../../../api/islands.ts";
import { applyConfig } from "./acceptor-state.ts";
import { leastBinding, noVote } from "./ballots.ts";
import type { IslandServices } from "./dependencies.ts";
import type { Directory } from "./directory.ts";
import type { Proposer } from "./proposer.ts";
import { type ConfigChange, isAmong, majorityOf, successor } from "./voters.ts";

/** What was copied in advance, while the old voters were still deciding. */
interface CopyProgress {
  /** By the store id of the source: the pass up to which the targets have its votes. */
  readonly passes: ReadonlyMap<string, number>;
  readonly targets: readonly api.Voter[];
}

/** The pages of a store's votes. */
export async function* pagesOf(
  store: api.VotingStore,
  request: api.BookRequest,
): AsyncGenerator<api.BookPage> {
  for (let after: string | undefined; ;) {
    const page = await store.book({ ...request, after });
    yield page;
    if (!page.more) return;
    after = page.after;
  }
}

interface Dependencies extends Pick<IslandServices, "acceptor" | "log"> {
  readonly directory: Directory;
  readonly proposer: Pick<Proposer, "decideNext">;
}

export class Reconfigurer {
  readonly #deps: Dependencies;

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /**
   * Returns the configuration that follows `config`; another server's change may have won.
   * @throws tc_unavailable
   */
  async change(config: api.VoterConfig, change: ConfigChange): Promise<api.VoterConfig> {
    this.#requireMajority(config.voters, "present");
    const pending = await this.#pending(config);
    if (pending !== undefined && !this.#hasMajority(pending.voters)) {
      const detail =
        `an unfinished change of the voters waits for ${this.#missing(pending.voters)}; ` +
        "if those stores are gone or were moved, run `lockd tc recover`";
      throw failure("tc_unavailable", detail);
    }
    const wanted = pending ?? successor(config, change);
    this.#requireMajority(wanted.voters, "new");
    const copied = await this.#copyOutcomes(config, wanted);
    const next = await this.#deps.proposer.decideNext(config, wanted);
    await this.#adopt(next);
    await this.finish(next, copied);
    return next;
  }

  /** True if a voter was last seen with a promise or an accepted proposal about the successor. */
  isChanging(config: api.VoterConfig): boolean {
    return this.#nextVotes(config).some((vote) => vote !== noVote);
  }

  /**
   * Decides an unfinished reconfiguration whose voters do not respond; false if there is none. That
   * stops the current voters, as `lockd tc recover` requires. @throws tc_unavailable
   */
  async forceBlockedChange(config: api.VoterConfig): Promise<boolean> {
    const pending = await this.#pending(config);
    if (pending === undefined || this.#hasMajority(pending.voters)) return false;
    await this.#adopt(await this.#deps.proposer.decideNext(config, pending, { isForced: true }));
    return true;
  }

  /** Starts the voters of `config` that respond and have not started yet. @throws tc_unavailable */
  async finish(config: api.VoterConfig, copied?: CopyProgress): Promise<void> {
    const hasStarted = (voter: api.Voter): boolean =>
      (this.#deps.directory.liveReport(voter)?.votedEpoch ?? 0) >= config.epoch;
    const started = config.voters.filter(hasStarted);
    const targets = new Set(this.#reachable(config.voters).filter((voter) => !hasStarted(voter)));
    if (targets.size === 0) return;
    if (started.length === 0 && config.epoch === 1) await this.#bootstrap(config);
    else
      await this.#inheritVotes(
        config,
        [...started, ...this.#reachable(config.previous)],
        targets,
        copied,
      );
    const failures = await this.#send(targets, { config, last: true });
    if (started.length + targets.size < majorityOf(config.voters))
      throw cannotStart(config, failures);
  }

  /** The successor that may be decided already, judging by the last poll. */
  async #pending(config: api.VoterConfig): Promise<api.VoterConfig | undefined> {
    const pending = leastBinding(this.#nextVotes(config), majorityOf(config.voters));
    // The reconciler polls only the witnesses of configurations that are known to be decided.
    const urls = pending?.voters.flatMap(({ store }) => store ?? []) ?? [];
    await Promise.all(urls.map((url) => this.#deps.directory.pollWitness(url)));
    return pending;
  }

  #nextVotes({ voters, epoch }: api.VoterConfig): readonly api.Vote<api.VoterConfig>[] {
    const seen = voters.flatMap((voter) => this.#deps.directory.liveReport(voter) ?? []);
    return seen.map(({ config, next = noVote }) => (config?.epoch === epoch ? next : noVote));
  }

  async #adopt(next: api.VoterConfig): Promise<void> {
    this.#deps.log("info", "tc.voters.changed", {
      epoch: next.epoch,
      voters: next.voters.map(this.#deps.directory.nameOf).join(", "),
      islands: next.islands.length,
    });
    await this.#deps.acceptor.change(undefined, (now) => applyConfig(now, next));
  }

  /**
   * The first configuration takes effect once every voter has written it into a store that had
   * none.
   */
  async #bootstrap(config: api.VoterConfig): Promise<void> {
    const seen = config.voters.flatMap((voter) => this.#deps.directory.liveReport(voter) ?? []);
    const joinsFrom = Math.max(...seen.map((one) => one.joinsFrom));
    const votesFrom = Math.max(...seen.map((one) => one.votesFrom));
    const failures = await this.#send(new Set(config.voters), { config, joinsFrom, votesFrom });
    if (failures.length > 0) throw cannotStart(config, failures);
  }

  /**
   * Copies votes from one source after another, until the targets have enough. A target that fails
   * is removed from `targets`.
   */
  async #inheritVotes(
    config: api.VoterConfig,
    sources: readonly api.Voter[],
    targets: Set<api.Voter>,
    copied: CopyProgress | undefined,
  ): Promise<void> {
    // After a recovery the surviving stores are not a majority of anything, so all of them are
    // needed.
    const isRecovery = config.recoveredAt === config.epoch;
    const needed = isRecovery ? config.previous.length : majorityOf(config.previous);
    const hasCopies =
      copied !== undefined && [...targets].every((one) => isAmong(copied.targets, one));
    const read = new Set<string>();
    let hasEarlier = isRecovery;
    const failures: string[] = [];
    for (const source of sources) {
      const { storeId } = source;
      try {
        const since = hasCopies ? copied.passes.get(storeId) : undefined;
        const scan = { storeId, since, nextConfig: config };
        const { votedEpoch } = await this.#copy(source, scan, targets, config);
        // A voter that has started in the new epoch already has all the votes of a majority.
        if (votedEpoch >= config.epoch) return;
        // An old voter that never started in the previous epoch cast no vote in it, and now never
        // will. It counts towards the majority, provided that some source did start, and so has the
        // votes of the epochs before.
        if (!isAmong(config.previous, source)) continue;
        read.add(storeId);
        hasEarlier ||= votedEpoch === config.epoch - 1;
        if (read.size >= needed && hasEarlier) return;
      } catch (error) {
        failures.push(`${this.#deps.directory.nameOf(source)}: ${String(error)}`);
      }
    }
    throw cannotStart(config, [`${read.size} of ${needed} earlier voters were read`, ...failures]);
  }

  /** Copies votes before the old voters stop, so that decisions pause only for the remainder. */
  async #copyOutcomes(config: api.VoterConfig, wanted: api.VoterConfig): Promise<CopyProgress> {
    const targets = new Set(this.#reachable(wanted.voters));
    const passes = new Map<string, number>();
    for (const source of this.#reachable(config.voters).slice(0, majorityOf(config.voters))) {
      const { storeId } = source;
      // Naming the current configuration stops no voter, but voids votes that a recovery has
      // overruled.
      const scan = { storeId, nextConfig: config };
      const first = await this.#copy(source, scan, targets, config).catch(() => undefined);
      if (first !== undefined) passes.set(storeId, first.pass);
    }
    if (targets.size < majorityOf(wanted.voters))
      throw cannotStart(wanted, ["too few new voters respond"]);
    return { passes, targets: [...targets] };
  }

  /** Copies the source's votes to the targets. Returns the first page. */
  async #copy(
    source: api.Voter,
    scan: api.BookRequest,
    targets: Set<api.Voter>,
    config: api.VoterConfig,
  ): Promise<api.BookPage> {
    let first: api.BookPage | undefined;
    for await (const page of pagesOf(this.#deps.directory.storeOf(source), scan)) {
      first ??= page;
      const { votes, joinsFrom, votesFrom } = page;
      await this.#send(targets, { config, votes, joinsFrom, votesFrom }, source);
    }
    if (first === undefined) throw new RangeError("a scan has at least one page");
    return first;
  }

  /** Sends to all targets but `source`. Removes those that fail from `targets`, and returns why. */
  async #send(targets: Set<api.Voter>, request: api.BookRequest, source?: api.Voter) {
    const failures: string[] = [];
    const sendTo = async (target: api.Voter): Promise<void> => {
      try {
        await this.#deps.directory.storeOf(target).book({ ...request, storeId: target.storeId });
      } catch (error) {
        targets.delete(target);
        failures.push(`${this.#deps.directory.nameOf(target)}: ${String(error)}`);
      }
    };
    await Promise.all(
      [...targets].filter(({ storeId }) => storeId !== source?.storeId).map(sendTo),
    );
    return failures;
  }

  #reachable(voters: readonly api.Voter[]): readonly api.Voter[] {
    return voters.filter((voter) => this.#deps.directory.liveReport(voter) !== undefined);
  }

  #hasMajority(voters: readonly api.Voter[]): boolean {
    return this.#reachable(voters).length >= majorityOf(voters);
  }

  #missing(voters: readonly api.Voter[]): string {
    const unreachable = voters.filter(
      (voter) => this.#deps.directory.liveReport(voter) === undefined,
    );
    return unreachable.map(this.#deps.directory.nameOf).join(", ");
  }

  #requireMajority(voters: readonly api.Voter[], which: string): void {
    if (this.#hasMajority(voters)) return;
    const detail = `no majority of the ${which} voters responds; missing: ${this.#missing(voters)}`;
    throw failure("tc_unavailable", detail);
  }
}

function cannotStart({ epoch }: api.VoterConfig, reasons: readonly string[]): Error {
  return failure(
    "tc_unavailable",
    `the voters of epoch ${epoch} cannot begin: ${reasons.join("; ")}`,
  );
}
