/**
 * The control loop of a cluster: bootstraps it, admits islands, starts new voters and raises the
 * watermark. Every island runs one, and learns newer configurations through its polls. Among the
 * islands that reach each other only the first one acts. That saves work; safety does not depend on
 * it.
 */
import type * as api from "../../api/islands.ts";
import { Turns } from "../membership/loop.ts";
import { type Monotonic, pause } from "../ports/clock.ts";
import { applyConfig, raiseWatermarks, unfounded } from "./acceptor-state.ts";
import { invite } from "./admission.ts";
import type { Directory, Poll } from "./directory.ts";
import { forgetOld } from "./forgetting.ts";
import type { Handover } from "./handover.ts";
import type { IslandParts, Sighted } from "./island-parts.ts";
import type { Proposer } from "./proposer.ts";
import {
  dueVoters,
  founding,
  isAlone,
  isAmong,
  isSameVoters,
  isVoting,
  partInFounding,
} from "./voters.ts";

/** Milliseconds between rounds: when idle, while something is unfinished, and at the least. */
const roundMs = { calm: 5_000, busy: 1_000, least: 50 };

export interface StewardParts {
  readonly directory: Directory;
  readonly proposer: Proposer;
  readonly handover: Handover;
}

/** Milliseconds between polls of a witness while every voter responds. */
const witnessPollMs = 60_000;

export class MembershipReconciler {
  /** Held during a round, and during an operator's change. */
  readonly turns = new Turns();
  readonly #parts: IslandParts;
  readonly #with: StewardParts;
  #sleep = new AbortController();
  #forgetAt: Monotonic;
  #witnessesAt = 0 as Monotonic;
  #isOutdated = false;
  #deletedBelow = 0;
  /** The epoch in which the last round found a voter that had not started to vote. */
  #unbegunEpoch = 0;
  /**
   * The epoch of a reconfiguration that is under way, and how long its proposer has to finish it.
   */
  #changing = { epoch: 0, until: 0 as Monotonic };
  /** The problems that the last round found, so that a persistent one is logged only once. */
  #reported = new Set<string>();
  #troubles = new Set<string>();

  constructor(parts: IslandParts, others: StewardParts) {
    this.#parts = parts;
    this.#with = others;
    this.#forgetAt = this.#later(parts.forgetIntervalMs);
  }

  /** Runs until the engine closes; never rejects. */
  async run(): Promise<void> {
    const { clock, ended } = this.#parts;
    ended.addEventListener("abort", () => this.wake(), { once: true });
    while (!ended.aborted) {
      this.#sleep = new AbortController();
      const round = this.turns.take(() => this.#round());
      const isBusy = await round.catch((error: unknown) => {
        if (!ended.aborted) this.#trouble("tc.voters.waiting", { error: String(error) });
        return true;
      });
      [this.#reported, this.#troubles] = [this.#troubles, new Set()];
      await pause(clock, roundMs.least, ended);
      await pause(clock, isBusy ? roundMs.busy : roundMs.calm, this.#sleep.signal);
    }
  }

  wake(): void {
    this.#sleep.abort();
  }

  /**
   * Polls the islands, and adopts any newer configuration or watermark. Witnesses are polled when
   * that is due, or with `withWitnesses`.
   */
  async look(thorough = false): Promise<Poll> {
    const { directory } = this.#with;
    const { standing, book, forgetIntervalMs, clock } = this.#parts;
    const isDue = thorough || clock.monotonicMs() >= this.#witnessesAt;
    if (isDue) this.#witnessesAt = this.#later(Math.min(forgetIntervalMs, witnessPollMs));
    const learn = (seen: api.StoreStanding | undefined) =>
      book.change(undefined, (now) => {
        const { config, votesFrom = 0 } = seen ?? {};
        if (config === undefined || config.clusterId !== now.config?.clusterId) return now;
        return raiseWatermarks(applyConfig(now, config), { votesFrom });
      });
    const poll = await directory.pollIslands();
    for (const island of poll.islands) await learn(island);
    const { config } = standing();
    const witnesses = [...(config?.voters ?? []), ...(config?.previous ?? [])];
    const hasAllBegun = config?.voters.every((voter) => this.#hasBegun(voter, config));
    const urls = new Set(witnesses.flatMap(({ store }) => store ?? []));
    // Witnesses are polled rarely, because each request to a bucket costs money. But a witness may
    // be the only store left that knows a newer configuration, and while a voter is down, operators
    // must see whether the witness responds.
    const isOneAway = config?.voters.some((voter) => directory.present(voter) === undefined);
    const isNeeded = isDue || !hasAllBegun || isOneAway || this.#isOutdated;
    this.#isOutdated = false;
    const wanted = hasAllBegun ? config?.voters.flatMap(({ store }) => store ?? []) : [...urls];
    if (isNeeded)
      await Promise.all((wanted ?? []).map(async (url) => learn(await directory.pollWitness(url))));
    this.#with.proposer.keep([...(standing().config?.islands ?? []), ...urls]);
    await directory.witnesses.keep([...urls]);
    return poll;
  }

  /** Called when a voter has refused this island's configuration as outdated. */
  outdated(): void {
    this.#isOutdated = true;
    this.wake();
  }

  /** True if something is unfinished. */
  async #round(): Promise<boolean> {
    const { standing, node, book, ended } = this.#parts;
    const poll = await this.look();
    const { config, votesFrom } = standing();
    if (config === undefined) return this.#found(poll);
    if (await this.#giveUpFounding(config)) return true;
    if (votesFrom > this.#deletedBelow) await book.votes.deleteOlder(votesFrom, ended);
    this.#deletedBelow = votesFrom;
    const mates = poll.islands.filter((one) => one.config?.clusterId === config.clusterId);
    const isFirst = mates[0]?.endpoint === node.self;
    if (await this.#letBegin(config, isFirst)) return true;
    const others = poll.islands.filter((one) => !mates.includes(one));
    if (!isFirst) return others.length > 0;
    if (
      (await this.#endAbandonedChange(config)) ||
      (await this.#admit(config, others)) ||
      (await this.#adjustVoters(config, mates))
    ) {
      this.wake();
      return true;
    }
    // An island that is about to join a cluster must not get ahead of that cluster's watermarks.
    if (!isAlone(config) || others.length === 0) await this.#forget(config);
    return false;
  }

  async #found({ islands: all, answered }: Poll): Promise<boolean> {
    const { node, book } = this.#parts;
    const islands = all.filter(({ config }) => !config || !this.#with.directory.isOutsider(config));
    const missing = node.join.filter((endpoint) => !answered.has(endpoint));
    if (missing.length > 0) this.#trouble("tc.founding.waiting", { missing: missing.join(" ") });
    const isFirst = islands[0]?.endpoint === node.self;
    if (missing.length > 0 || !isFirst || islands.some(({ config }) => config)) return true;
    const config = founding(islands.map(({ storeId, backendHash }) => ({ storeId, backendHash })));
    await book.change(undefined, (now) => applyConfig(now, config));
    this.#parts.log("info", "tc.voters.founded", {
      islands: islands.length,
      voters: config.voters.length,
    });
    this.wake();
    return true;
  }

  /**
   * Abandons a bootstrap that cannot complete: it needs all its voters, and one of them has been
   * emptied or has joined a rival bootstrap. True if it was abandoned.
   */
  async #giveUpFounding(config: api.VoterConfig): Promise<boolean> {
    const { book, random, standing, log } = this.#parts;
    if (config.epoch > 1) return false;
    // A store that was moved since is no longer among the voters. It needs a rival cluster as proof
    // that no voter has started.
    const hasRival = config.voters.some((voter) => {
      const { clusterId } = this.#with.directory.present(voter)?.config ?? config;
      return clusterId !== config.clusterId;
    });
    if (!hasRival && !isAmong(config.voters, standing())) return false;
    const fates = config.voters.map((voter) => {
      const seen = this.#with.directory.sighting(voter);
      return seen?.isReachable === true ? partInFounding(config, voter, seen.standing) : "unknown";
    });
    if (!fates.includes("lost") || fates.includes("unknown") || fates.includes("begun"))
      return false;
    const newId = random.uuid();
    const { config: kept } = await book.change(undefined, (now) => unfounded(now, newId));
    if (kept === undefined) log("warn", "tc.founding.abandoned", { cluster_id: config.clusterId });
    return kept === undefined;
  }

  /**
   * Starts the voters that have not started. Decisions wait for this, so an island that is not the
   * first steps in after one round.
   */
  async #letBegin(config: api.VoterConfig, isFirst: boolean): Promise<boolean> {
    const { directory, handover } = this.#with;
    const waits = (voter: api.Voter): boolean =>
      directory.present(voter) !== undefined && !this.#hasBegun(voter, config);
    const wasWaiting = this.#unbegunEpoch === config.epoch;
    this.#unbegunEpoch = config.voters.some(waits) ? config.epoch : 0;
    if (this.#unbegunEpoch === 0) return false;
    if (!isFirst && !wasWaiting) return true;
    await handover.finish(config);
    if (!wasWaiting) this.wake();
    // A voter that cannot start must not block its own replacement once a majority has started.
    return !wasWaiting;
  }

  #hasBegun(voter: api.Voter, { epoch }: api.VoterConfig): boolean {
    const seen = this.#with.directory.sighting(voter)?.standing;
    return seen?.storeId === voter.storeId && seen.votedEpoch >= epoch;
  }

  /**
   * A reconfiguration that its proposer has abandoned could be completed months later, when the
   * stores that it names are gone. Deciding some next configuration now, with the same voters if
   * need be, rules that out.
   */
  async #endAbandonedChange(config: api.VoterConfig): Promise<boolean> {
    const { handover } = this.#with;
    const { clock, fanOut } = this.#parts;
    if (!handover.isChanging(config)) return false;
    if (this.#changing.epoch !== config.epoch) {
      this.#changing = { epoch: config.epoch, until: this.#later(fanOut.timeoutMs) };
    }
    if (clock.monotonicMs() < this.#changing.until) return false;
    try {
      await handover.change(config, {});
      return true;
    } catch (error) {
      this.#trouble("tc.voters.waiting", { error: String(error) });
      // The current voters keep voting meanwhile, and the round continues.
      return this.#parts.standing().config?.epoch !== config.epoch;
    }
  }

  /** Takes one step towards admitting every island that responds; false if none was taken. */
  async #admit(config: api.VoterConfig, others: readonly Sighted[]): Promise<boolean> {
    const { node } = this.#parts;
    const members = [...node.liveMembers(), ...node.join];
    const foreign = others.filter((one) => one.config !== undefined && !isAlone(one.config));
    for (const { endpoint, config: theirs } of foreign) {
      const clusters = { endpoint, own: config.clusterId, other: theirs?.clusterId };
      this.#trouble("tc.cluster.foreign", clusters);
    }
    // Among islands that are alone, the first admits the others; all of them defer to a larger
    // cluster.
    const isSenior = (one: Sighted): boolean =>
      foreign.includes(one) || (one.config !== undefined && one.endpoint < node.self);
    if (isAlone(config) && others.some(isSenior)) return false;
    const newcomers = others.filter(
      (one) => !foreign.includes(one) && members.includes(one.endpoint),
    );
    const isGone = (hash: string): boolean =>
      foreign.some((one) => one.backendHash === hash) &&
      !config.voters.some((voter) => voter.backendHash === hash);
    const returned = [...this.#with.directory.islands.values()]
      .filter(({ isReachable, standing }) => isReachable && members.includes(standing.endpoint))
      .filter(({ standing }) => standing.config?.clusterId === config.clusterId)
      .map(({ standing }) => standing);
    const named = [...newcomers, ...returned].map(({ backendHash }) => backendHash);
    const islands = [...new Set([...config.islands.filter((hash) => !isGone(hash)), ...named])];
    if (islands.join() !== config.islands.join()) {
      await this.#with.handover.change(config, { islands });
      return true;
    }
    let hasAdmitted = false;
    for (const newcomer of newcomers) {
      try {
        await this.#invite(config, newcomer);
        hasAdmitted = true;
      } catch (error) {
        this.#trouble("tc.admission.waiting", {
          endpoint: newcomer.endpoint,
          error: String(error),
        });
      }
    }
    return hasAdmitted;
  }

  async #invite(config: api.VoterConfig, newcomer: Sighted): Promise<void> {
    const { directory } = this.#with;
    // A voter that has started knows every watermark that was accepted before the newcomer was
    // named.
    const voter = config.voters
      .flatMap((one) => directory.present(one) ?? [])
      .filter((one) => one.config?.clusterId === config.clusterId)
      .find((one) => isVoting(one) && one.votedEpoch === config.epoch);
    if (voter === undefined) throw new Error(`no voter of epoch ${config.epoch} answers`);
    if (newcomer.votesFrom > this.#parts.standing().votesFrom) {
      await forgetOld(this.#parts, this.#with, config, newcomer.votesFrom);
    }
    const { votesFrom, joinsFrom: own } = this.#parts.standing();
    const joinsFrom = Math.max(voter.joinsFrom, own);
    await invite(this.#parts, this.#with, newcomer, { config, joinsFrom, votesFrom });
  }

  async #adjustVoters(config: api.VoterConfig, mates: readonly Sighted[]): Promise<boolean> {
    const { directory, handover } = this.#with;
    const witnesses = config.voters.flatMap(({ store }) => {
      const seen = store === undefined ? undefined : directory.sighting({ store });
      return seen?.isReachable === true ? { storeId: seen.standing.storeId, store } : [];
    });
    const islands = mates.map(({ storeId, backendHash }) => ({ storeId, backendHash }));
    const voters = dueVoters(config, [...islands, ...witnesses]);
    if (isSameVoters(voters, config.voters)) return false;
    await handover.change(config, { voters });
    return true;
  }

  async #forget(config: api.VoterConfig): Promise<void> {
    if (this.#parts.clock.monotonicMs() < this.#forgetAt) return;
    this.#forgetAt = this.#later(this.#parts.forgetIntervalMs);
    await forgetOld(this.#parts, this.#with, config).catch((error: unknown) => {
      this.#trouble("tc.forgetting.waiting", { error: String(error) });
    });
  }

  #trouble(event: string, fields: Readonly<Record<string, string | undefined>>): void {
    const text = event + JSON.stringify(fields);
    this.#troubles.add(text);
    if (!this.#reported.has(text)) this.#parts.log("warn", event, fields);
  }

  #later(ms: number): Monotonic {
    return (this.#parts.clock.monotonicMs() + ms) as Monotonic;
  }
}
