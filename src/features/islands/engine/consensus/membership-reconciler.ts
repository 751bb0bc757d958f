/**
 * The control loop of a cluster: bootstraps it, admits islands, starts new voters and raises the
 * watermark. Every island runs one, and learns newer configurations through its polls. Among the
 * islands that reach each other only the first one acts. That saves work; safety does not depend on
 * it.
 */
import type * as api from "../../../../api/islands.ts";
import { type Monotonic, pause } from "../../../../ports/clock.ts";
import { withJoining } from "../membership/known-servers.ts";
import { Mutex } from "../membership/loop.ts";
import { applyConfig, hasDeparted, raiseWatermarks, withDepartures } from "./acceptor-state.ts";
import { invite } from "./admission.ts";
import { abandonLostBootstrap, bootstrap } from "./bootstrap.ts";
import type { IslandServices, PolledIsland } from "./dependencies.ts";
import type { Poll } from "./directory.ts";
import type { Proposer } from "./proposer.ts";
import type { Reconfigurer } from "./reconfiguration.ts";
import { dueVoters, isAlone, isAmong, isSameVoters, isVoting } from "./voters.ts";
import { advanceWatermark, type WatermarkDependencies } from "./watermarks.ts";

/** Milliseconds between rounds: when idle, while something is unfinished, and at the least. */
const roundMs = { idle: 5_000, busy: 1_000, least: 50 };

/** Milliseconds between polls of a witness while every voter responds. */
const witnessPollMs = 60_000;

interface Dependencies
  extends Pick<IslandServices, "random" | "fanOut" | "forgetIntervalMs" | "ended" | "log">,
    Pick<IslandServices, "backendHash">,
    WatermarkDependencies {
  readonly proposer: Proposer;
  readonly reconfigurer: Reconfigurer;
  /** Names this server's configured witness as a voter, if that is due; true if it did. */
  addWitness(config: api.VoterConfig): Promise<boolean>;
  departures(): {
    finishOwn(config: api.VoterConfig): Promise<void>;
    rejoin(): Promise<void>;
    endInvitation(): Promise<void>;
  };
}

/**
 * The reconciler keeps no state of the cluster. Each round polls the islands, and then derives this
 * island's role from the stored acceptor state and the responses:
 *
 * - Unconfigured: it has no voter configuration. It waits to be admitted, or bootstraps a cluster
 *   if it is the first, all of `--join` respond, and none of the candidates has a configuration.
 * - Departed: it has left the cluster, and only finishes its departure and the start of voters.
 * - Member: another island is the first. This one adds its own witness, and starts voters that are
 *   still waiting in a second round of the same epoch (`#unstartedEpoch`). The second island also
 *   passes a vote on to the first, if that has replaced a voter.
 * - First: it does the same, but starts voters at once. It then takes the first step that is due:
 *   it ends an abandoned reconfiguration, admits islands, or adjusts the voters. After such a step
 *   the next round follows without the usual pause. A round without one raises the watermark, if
 *   that is due.
 *
 * These always hold:
 *
 * - A round never overlaps another round or an operator's change, because both hold `mutex`.
 * - The fields only time the work and keep the log short. A restart resets them, which at worst
 *   repeats or delays a step.
 * - A round that fails is logged and counts as unfinished, so the loop ends only with the engine.
 */
export class MembershipReconciler {
  readonly mutex = new Mutex();
  readonly #deps: Dependencies;
  #sleep = new AbortController();
  #watermarkDueAt: Monotonic;
  #witnessesDueAt = 0 as Monotonic;
  #isOutdated = false;
  #deletedBelow = 0;
  /** The epoch in which the last round found a voter that had not started to vote. */
  #unstartedEpoch = 0;
  /**
   * The epoch of a reconfiguration that is under way, and how long its proposer has to finish it.
   */
  #changing = { epoch: 0, until: 0 as Monotonic };
  /** The problems that the last round found, so that a persistent one is logged only once. */
  #reported = new Set<string>();
  #problems = new Set<string>();

  constructor(deps: Dependencies) {
    this.#deps = deps;
    this.#watermarkDueAt = this.#later(deps.forgetIntervalMs);
  }

  /** Runs until the engine closes; never rejects. */
  async run(): Promise<void> {
    const { clock, ended } = this.#deps;
    ended.addEventListener("abort", () => this.wake(), { once: true });
    while (!ended.aborted) {
      this.#sleep = new AbortController();
      const round = this.mutex.run(() => this.#round());
      const isBusy = await round.catch((error: unknown) => {
        if (!ended.aborted) this.#warnOnce("tc.voters.waiting", { error: String(error) });
        return true;
      });
      this.#reported = this.#problems;
      this.#problems = new Set();
      await pause(clock, roundMs.least, ended);
      await pause(clock, isBusy ? roundMs.busy : roundMs.idle, this.#sleep.signal);
    }
  }

  wake(): void {
    this.#sleep.abort();
  }

  /**
   * Polls the islands, and adopts any newer configuration or watermark. Witnesses are polled when
   * that is due, or with `withWitnesses`.
   */
  async poll(withWitnesses = false): Promise<Poll> {
    const { directory, acceptorState, acceptor, forgetIntervalMs, clock } = this.#deps;
    const isDue = withWitnesses || clock.monotonicMs() >= this.#witnessesDueAt;
    if (isDue) this.#witnessesDueAt = this.#later(Math.min(forgetIntervalMs, witnessPollMs));
    const learn = (seen: api.AcceptorReport | undefined) =>
      acceptor.change(undefined, (now) => {
        const { config, votesFrom = 0, departures = [] } = seen ?? {};
        if (config === undefined || config.clusterId !== now.config?.clusterId) return now;
        return raiseWatermarks(withDepartures(applyConfig(now, config), departures), { votesFrom });
      });
    const poll = await directory.pollIslands();
    for (const island of poll.islands) await learn(island);
    await directory.duplicates.save();
    const { config } = acceptorState();
    await this.#deps.node.recordServers(config, poll.servers).catch((error: unknown) => {
      this.#warnOnce("tc.islands_file.failed", { error: String(error) });
    });
    for (const [name, same] of Map.groupBy(poll.islands, (one) => one.name)) {
      if (name === undefined || same.length === 1) continue;
      const endpoints = same.map(({ endpoint }) => endpoint).join(" ");
      this.#warnOnce("tc.island.name_shared", { name, endpoints });
    }
    const witnesses = [...(config?.voters ?? []), ...(config?.previous ?? [])];
    const haveAllStarted = config?.voters.every((voter) => this.#hasStarted(voter, config));
    const urls = new Set(witnesses.flatMap(({ store }) => store ?? []));
    // Witnesses are polled rarely, because each request to a bucket costs money. But a witness may
    // be the only store left that knows a newer configuration, and while a voter is down, operators
    // must see whether the witness responds.
    const isOneDown = config?.voters.some((voter) => directory.liveReport(voter) === undefined);
    const isNeeded = isDue || !haveAllStarted || isOneDown || this.#isOutdated;
    this.#isOutdated = false;
    const wanted = haveAllStarted ? config?.voters.flatMap(({ store }) => store ?? []) : [...urls];
    if (isNeeded)
      await Promise.all((wanted ?? []).map(async (url) => learn(await directory.pollWitness(url))));
    for (const store of directory.silentWitnesses) {
      if (!directory.statusOf({ store })?.isReachable) continue;
      this.#warnOnce("tc.witness.silent", {
        store,
        error: "another store than the voter is there",
      });
    }
    this.#deps.proposer.retain([...(acceptorState().config?.islands ?? []), ...urls]);
    await directory.witnesses.retain([...urls]);
    return poll;
  }

  /** Called when a voter has refused this island's configuration as outdated. */
  onOutdated(): void {
    this.#isOutdated = true;
    this.wake();
  }

  /** True if something is unfinished. */
  async #round(): Promise<boolean> {
    const { acceptorState, node, acceptor, ended } = this.#deps;
    if (node.isInvitedBack) await this.#deps.departures().rejoin();
    const poll = await this.poll();
    const { config, votesFrom } = acceptorState();
    if (config === undefined) {
      const missing = node.join.filter((endpoint) => !poll.responded.has(endpoint)).join(" ");
      if (missing !== "") this.#warnOnce("tc.founding.waiting", { missing });
      if (await bootstrap(this.#deps, poll)) this.wake();
      return true;
    }
    if (await abandonLostBootstrap(this.#deps, config)) return true;
    if (votesFrom > this.#deletedBelow) await acceptor.votes.deleteOlder(votesFrom, ended);
    this.#deletedBelow = votesFrom;
    const isGone = ({ backendHash }: { backendHash: string }) =>
      hasDeparted(acceptorState(), backendHash);
    if (isGone(this.#deps)) {
      await this.#startVoters(config, false);
      await this.#deps.departures().finishOwn(config);
      return true;
    }
    const isOurs = (one: PolledIsland): boolean => one.config?.clusterId === config.clusterId;
    const members = poll.islands.filter((one) => isOurs(one) && !isGone(one));
    if (members.length > 1 && config.islands.includes(this.#deps.backendHash)) {
      await this.#deps.departures().endInvitation();
    }
    const isFirst = members[0]?.endpoint === node.self;
    if (await this.#startVoters(config, isFirst)) return true;
    // Only the server with the setting knows the witness, so it acts even if it is not the first.
    const hasAdded = await this.#deps.addWitness(config).catch((error: unknown) => {
      this.#warnOnce("tc.voters.waiting", { error: String(error) });
    });
    if (hasAdded === true) {
      this.wake();
      return true;
    }
    const others = poll.islands.filter((one) => !isOurs(one));
    if (!isFirst) return (await this.#passVoteToFirst(config, members)) || others.length > 0;
    if (
      (await this.#endAbandonedChange(config)) ||
      (await this.#admit(config, others)) ||
      (await this.#adjustVoters(config, members))
    ) {
      this.wake();
      return true;
    }
    // An island that is about to join a cluster must not get ahead of that cluster's watermarks.
    if (!isAlone(config) || others.length === 0) await this.#advanceWatermarkIfDue(config);
    return false;
  }

  /**
   * Starts the voters that have not started. Decisions wait for this, so an island that is not the
   * first steps in after one round.
   */
  async #startVoters(config: api.VoterConfig, isFirst: boolean): Promise<boolean> {
    const { directory, reconfigurer } = this.#deps;
    const waits = (voter: api.Voter): boolean =>
      directory.liveReport(voter) !== undefined && !this.#hasStarted(voter, config);
    const wasWaiting = this.#unstartedEpoch === config.epoch;
    this.#unstartedEpoch = config.voters.some(waits) ? config.epoch : 0;
    if (this.#unstartedEpoch === 0) return false;
    if (!isFirst && !wasWaiting) return true;
    await reconfigurer.finish(config);
    if (!wasWaiting) this.wake();
    // A voter that cannot start must not block its own replacement once a majority has started.
    return !wasWaiting;
  }

  #hasStarted(voter: api.Voter, { epoch }: api.VoterConfig): boolean {
    const seen = this.#deps.directory.statusOf(voter)?.report;
    return seen?.storeId === voter.storeId && seen.votedEpoch >= epoch;
  }

  /**
   * A reconfiguration that its proposer has abandoned could be completed months later, when the
   * stores that it names are gone. Deciding some next configuration now, with the same voters if
   * need be, rules that out.
   */
  async #endAbandonedChange(config: api.VoterConfig): Promise<boolean> {
    const { reconfigurer, clock, fanOut } = this.#deps;
    if (!reconfigurer.isChanging(config)) return false;
    if (this.#changing.epoch !== config.epoch) {
      this.#changing = { epoch: config.epoch, until: this.#later(fanOut.timeoutMs) };
    }
    if (clock.monotonicMs() < this.#changing.until) return false;
    try {
      await reconfigurer.change(config, {});
      return true;
    } catch (error) {
      this.#warnOnce("tc.voters.waiting", { error: String(error) });
      // The current voters keep voting meanwhile, and the round continues.
      return this.#deps.acceptorState().config?.epoch !== config.epoch;
    }
  }

  /** Takes one step towards admitting every island that responds; false if none was taken. */
  async #admit(config: api.VoterConfig, others: readonly PolledIsland[]): Promise<boolean> {
    const { node } = this.#deps;
    const endpoints = [...node.liveMembers(), ...node.join];
    const foreign = others.filter((one) => one.config !== undefined && !isAlone(one.config));
    for (const { endpoint, config: theirs } of foreign) {
      const clusters = { endpoint, own: config.clusterId, other: theirs?.clusterId };
      this.#warnOnce("tc.cluster.foreign", clusters);
    }
    // Among islands that are alone, the first admits the others; all of them defer to a larger
    // cluster. One that has left a cluster comes last, so that the cluster it returns to lives on.
    const hasLeft = this.#deps.acceptorState().leftAt !== undefined;
    const isBefore = ({ endpoint, hasLeft: theirs = hasLeft }: PolledIsland): boolean =>
      theirs === hasLeft ? endpoint < node.self : hasLeft;
    const isSenior = (one: PolledIsland): boolean =>
      foreign.includes(one) || (one.config !== undefined && isBefore(one));
    if (isAlone(config) && others.some(isSenior)) return false;
    const newcomers = others.filter(
      (one) => !foreign.includes(one) && endpoints.includes(one.endpoint),
    );
    const isGone = (hash: string): boolean =>
      foreign.some((one) => one.backendHash === hash) &&
      !config.voters.some((voter) => voter.backendHash === hash);
    const returned = [...this.#deps.directory.islands.values()]
      .filter(({ isReachable, report }) => isReachable && endpoints.includes(report.endpoint))
      .filter(({ report }) => report.config?.clusterId === config.clusterId)
      .map(({ report }) => report)
      .filter(({ backendHash }) => !hasDeparted(this.#deps.acceptorState(), backendHash));
    // If this store is emptied later, only the list shows that this island is not alone.
    for (const one of newcomers) await node.islandList?.change((list) => withJoining(list, one));
    const named = [...newcomers, ...returned].map(({ backendHash }) => backendHash);
    const islands = [...new Set([...config.islands.filter((hash) => !isGone(hash)), ...named])];
    if (islands.join() !== config.islands.join()) {
      await this.#deps.reconfigurer.change(config, { islands });
      return true;
    }
    let hasAdmitted = false;
    for (const newcomer of newcomers) {
      try {
        await this.#invite(config, newcomer);
        hasAdmitted = true;
      } catch (error) {
        this.#warnOnce("tc.admission.waiting", {
          endpoint: newcomer.endpoint,
          error: String(error),
        });
      }
    }
    return hasAdmitted;
  }

  async #invite(config: api.VoterConfig, newcomer: PolledIsland): Promise<void> {
    const { directory } = this.#deps;
    // A voter that has started knows every watermark that was accepted before the newcomer was
    // named.
    const voter = config.voters
      .flatMap((one) => directory.liveReport(one) ?? [])
      .filter((one) => one.config?.clusterId === config.clusterId)
      .find((one) => isVoting(one) && one.votedEpoch === config.epoch);
    if (voter === undefined) throw new Error(`no voter of epoch ${config.epoch} responds`);
    if (newcomer.votesFrom > this.#deps.acceptorState().votesFrom) {
      await advanceWatermark(this.#deps, config, newcomer.votesFrom);
    }
    const { votesFrom, joinsFrom: own } = this.#deps.acceptorState();
    const joinsFrom = Math.max(voter.joinsFrom, own);
    await invite(this.#deps, newcomer, { config, joinsFrom, votesFrom });
  }

  /** If the first island is an empty or restored store, it may not know which one it replaces. */
  async #passVoteToFirst(config: api.VoterConfig, members: readonly PolledIsland[]) {
    const { directory, node } = this.#deps;
    const isSuccessor = directory.successorsAmong(members.slice(0, 1)).size > 0;
    return isSuccessor && members[1]?.endpoint === node.self && this.#adjustVoters(config, members);
  }

  async #adjustVoters(config: api.VoterConfig, members: readonly PolledIsland[]): Promise<boolean> {
    const { directory, reconfigurer } = this.#deps;
    const witnesses = config.voters.flatMap(({ store }) => {
      if (store === undefined || members.some((one) => this.#findsVoterAt(store, one))) return [];
      const seen = directory.statusOf({ store });
      return seen?.isReachable === true ? { storeId: seen.report.storeId, store } : [];
    });
    const islands = members.map(({ storeId, backendHash }) => ({ storeId, backendHash }));
    // A copy that is served beside its original must not take the original's vote.
    const { duplicates } = directory;
    if (duplicates.endpointsOf(this.#deps.backendHash).length + duplicates.conflicting.length > 0) {
      if (!isAmong(config.voters, this.#deps.acceptorState())) return false;
    }
    const successors = directory.successorsAmong(members);
    const voters = dueVoters(config, [...islands, ...witnesses], successors);
    if (isSameVoters(voters, config.voters)) return false;
    await reconfigurer.change(config, { voters });
    return true;
  }

  /** A server that lacks a mount must not give the witness's vote to a directory of its own. */
  #findsVoterAt(witness: string, { endpoint, silentWitnesses }: PolledIsland): boolean {
    return endpoint !== this.#deps.node.self && !silentWitnesses?.includes(witness);
  }

  async #advanceWatermarkIfDue(config: api.VoterConfig): Promise<void> {
    if (this.#deps.clock.monotonicMs() < this.#watermarkDueAt) return;
    this.#watermarkDueAt = this.#later(this.#deps.forgetIntervalMs);
    await advanceWatermark(this.#deps, config).catch((error: unknown) => {
      this.#warnOnce("tc.forgetting.waiting", { error: String(error) });
    });
  }

  #warnOnce(event: string, fields: Readonly<Record<string, string | undefined>>): void {
    const text = event + JSON.stringify(fields);
    this.#problems.add(text);
    if (!this.#reported.has(text)) this.#deps.log("warn", event, fields);
  }

  #later(ms: number): Monotonic {
    return (this.#deps.clock.monotonicMs() + ms) as Monotonic;
  }
}
