/** What people do to islands, well or badly: name voters, replace stores, join, remove, recover. */
import type { Islands, Voter, VoterConfig } from "../../../src/api/islands.ts";
import { isOlder } from "../../../src/engine/txn-ids.ts";
import { isVoting, majorityOf } from "../../../src/features/islands/engine/consensus/voters.ts";
import type { ListedServer } from "../../../src/features/islands/ports/island-list.ts";
import { Disk } from "./disk.ts";
import { lateMsMax } from "./peer-network.ts";
import type { Server } from "./server.ts";
import type { Stage } from "./stage.ts";

export class Operator {
  readonly #stage: Stage;
  /** Until then a change that was asked for may still be proposed. */
  #busyUntilMs = 0;
  #changes = 0;
  #places = 0;

  constructor(stage: Stage) {
    this.#stage = stage;
  }

  /** The newest configuration that any island of the server's cluster knows. */
  configOf(server: Server): VoterConfig | undefined {
    const known = this.#stage
      .clusterOf(server)
      .flatMap(({ disk }) => disk.acceptorState?.config ?? []);
    return known.sort((one, other) => other.epoch - one.epoch)[0];
  }

  /** The store that votes as `voter` in `config`, if it still exists and has started. */
  diskOf(voter: Voter, { epoch }: VoterConfig): Disk | undefined {
    const { living, witnesses } = this.#stage;
    const disks = [...living.map(({ disk }) => disk), ...witnesses.values()];
    return disks.find(({ acceptorState, place, name }) => {
      const isSame = acceptorState?.storeId === voter.storeId && acceptorState.place === place;
      const isRestored = living.some((server) => server.name === name && server.isRestored);
      return isSame && !isRestored && isVoting(acceptorState) && acceptorState.votedEpoch === epoch;
    });
  }

  /** True if a majority survives without this store, whichever change of voters is under way. */
  canSpare(server: Server): boolean {
    const config = this.configOf(server);
    const peers = this.#stage
      .clusterOf(server)
      .filter((peer) => peer !== server && !peer.isLeaving);
    const isBusy = this.#changes > 0 || this.#stage.scheduler.now < this.#busyUntilMs;
    if (config === undefined || isBusy) return false;
    // An emptied store joins the largest cluster that it finds.
    if (2 * peers.length < this.#stage.members.length) return false;
    const disks = config.voters.map((voter) => this.diskOf(voter, config));
    const isStable = disks.every((disk) => disk && disk.acceptorState?.next.accepted === undefined);
    const left = disks.filter((disk) => disk !== server.disk);
    const isKnown = peers.some(({ disk }) => disk.acceptorState?.config?.epoch === config.epoch);
    return isStable && isKnown && left.length >= majorityOf(config.voters);
  }

  /** False while the server has a store that has yet to be admitted. */
  canVote(server: Server): boolean {
    const { acceptorState, place } = server.disk;
    return acceptorState?.place === place && !server.isRestored;
  }

  /** `voters` has a letter for each island and witness. */
  async nameVoters(at: Server, voters: string): Promise<boolean> {
    const addresses = [...voters].map((name) =>
      this.#stage.witnesses.has(name) ? { store: name } : { backendHash: name },
    );
    return this.change(at, `tc vote ${voters}`, (islands) =>
      islands.nameVoters({ voters: addresses }),
    );
  }

  /** A call that may change the voters; true if it has succeeded. */
  async change(at: Server, what: string, run: (islands: Islands) => Promise<unknown>) {
    const { scheduler, layout } = this.#stage;
    const reply = await this.#stage.call(at, what, async ({ islands }) => {
      this.#changes += 1;
      const end = (): void => {
        this.#changes -= 1;
        this.#busyUntilMs = scheduler.now + (layout.hasFaults ? 3_000 : 0);
      };
      const unsubscribe = at.node.process.onDeath(end);
      await run(islands).finally(() => {
        unsubscribe();
        end();
      });
    });
    return "answer" in reply;
  }

  leaderOf(server: Server): Server {
    const leaders = this.#stage
      .clusterOf(server)
      .filter((peer) => peer.leads && peer.disk.acceptorState?.config);
    return leaders.length === 0 ? server : this.#stage.rng.pick(leaders);
  }

  /** Starts the server again with a list of all. */
  join(server: Server, downMs = 100): void {
    server.join = this.#joinList(server);
    this.#stage.note(`${server.name} is told of all others`);
    server.reboot(downMs);
  }

  /** Keeps the server's `--join` current; false if it is. */
  updateJoin(server: Server): boolean {
    const isStale = !server.isApart && server.join.join() !== this.#joinList(server).join();
    if (isStale) this.join(server);
    return isStale;
  }

  /** An empty store waits for every listed server, also for one that never joined and is gone. */
  async unlistAbsent(server: Server): Promise<void> {
    const present = this.#joinList(server);
    const isKept = ({ clusterId = "", endpoint }: ListedServer) =>
      this.#stage.oracle.wasFounded(clusterId) || present.includes(endpoint);
    await server.islandList.change((list) => ({ ...list, servers: list.servers.filter(isKept) }));
    this.updateJoin(server);
  }

  #joinList(server: Server): readonly string[] {
    const { living } = this.#stage;
    return living.filter((one) => one === server || !one.isApart).map(({ endpoint }) => endpoint);
  }

  backUp({ disk }: Server): Disk {
    this.#places += 1;
    return disk.copy(`/${disk.name}/${this.#places}`);
  }

  empty(server: Server): void {
    this.#replace(
      server,
      "emptied",
      () => new Disk(server.name, server.disk.place, this.#stage.oracle),
    );
  }

  /** Nothing is lost but the vote. */
  move(server: Server): void {
    this.#replace(server, "moved", () => this.backUp(server));
  }

  /** In its old location the copy looks intact, so the server is started with `--restored`. */
  restore(server: Server, backup: Disk, isInPlace: boolean): void {
    const place = isInPlace ? server.disk.place : `${backup.place}/${server.losses}`;
    this.#replace(server, "restored", () => backup.copy(place));
    server.isRestored = isInPlace;
  }

  giveUp(server: Server): void {
    this.#stage.note(`${server.name} is gone for good`);
    server.isGone = true;
    server.losses += 1;
    if (server.node.process.up) server.node.crash();
  }

  /** Forces what a restored or removed island holds, and whose votes were deleted meanwhile. */
  async resolveForgotten(server: Server): Promise<void> {
    const watermarks = this.#stage
      .clusterOf(server)
      .map(({ disk }) => disk.acceptorState?.votesFrom ?? 0);
    // Without a cluster the store can ask nobody, and a transaction below `joinsFrom` blocks its
    // admission.
    const { config, joinsFrom = 0 } = server.disk.acceptorState ?? {};
    if (config === undefined) watermarks.push(joinsFrom);
    for (const txnId of server.losses === 0 && !server.mayLag && config !== undefined
      ? []
      : server.disk.held) {
      if (!isOlder(txnId, Math.max(...watermarks))) continue;
      const state = this.#stage.oracle.outcomeOf(txnId) ?? "rollback";
      await this.#stage.call(server, `resolve ${txnId}`, ({ transactions }) =>
        transactions.resolve({ txnId, state, force: true }),
      );
    }
  }

  /** Loses a majority of the voters' stores for good; false if no island would be left. */
  async loseMajority(): Promise<boolean> {
    const { living, witnesses, rng, oracle, scheduler } = this.#stage;
    const config = this.configOf(rng.pick(living));
    if (this.#stage.servers.some(({ isLeaving, returns }) => isLeaving || returns)) return false;
    if (config === undefined || living.some(({ name }) => !config.islands.includes(name))) {
      return false;
    }
    const lost = config.voters
      .map(({ backendHash, store }) => ({ name: store ?? backendHash ?? "", at: rng.next() }))
      .sort((one, other) => one.at - other.at)
      .slice(0, majorityOf(config.voters))
      .map(({ name }) => name);
    const left = living.filter(({ name }) => !lost.includes(name));
    const isStable = config.voters.every((one) => {
      const acceptorState = this.diskOf(one, config)?.acceptorState;
      return acceptorState !== undefined && acceptorState.next.accepted === undefined;
    });
    if (!isStable || left.every(({ disk }) => disk.acceptorState?.config === undefined))
      return false;
    for (const server of living) if (!left.includes(server)) this.giveUp(server);
    for (const url of lost) {
      for (const { name } of living) witnesses.get(url)?.cutOff.add(name);
      witnesses.delete(url);
    }
    await scheduler.sleep(lateMsMax);
    oracle.keepOnly(left.map(({ name }) => name));
    return true;
  }

  /** Runs `lockd tc recover`, and rolls back what no surviving store knows anything about. */
  async recover(server: Server): Promise<void> {
    const at = this.leaderOf(server);
    await this.#stage.call(at, "tc recover", async ({ islands }) => {
      const { inDoubt } = await islands.recover({});
      const outcomes = inDoubt.map((txnId) => ({ txnId, state: "rollback" as const }));
      if (outcomes.length > 0) await islands.recover({ outcomes });
    });
  }

  #replace(server: Server, how: string, disk: () => Disk): void {
    // A list that named no other server would let the store bootstrap a cluster of its own.
    this.join(server, this.#stage.rng.between(100, 3_000));
    this.#stage.note(`the store of ${server.name} is ${how}`);
    server.disk = disk();
    if (how !== "moved") server.losses += 1;
  }
}
