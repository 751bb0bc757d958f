/**
 * The check that nobody waits for the leader. The leader alone fails, while a majority of the
 * voters and all participants are healthy; transfers among the others must commit in time.
 */
import type { VoterConfig } from "../../../src/api/islands.ts";
import { majorityOf } from "../../../src/features/islands/engine/consensus/voters.ts";
import { epochMs } from "../sim-clock.ts";
import type { Director } from "./director.ts";
import type { Server } from "./server.ts";
import type { Stage } from "./stage.ts";
import type { Transfer } from "./transfer.ts";

/** Makes a server fail, and returns what ends the failure. `other` is a server that still works. */
type Failure = (stage: Stage, server: Server, other: Server) => () => void;

export const failures = {
  killed(_stage, { node }) {
    if (node.process.up) node.crash();
    return () => void (node.process.up || node.restart());
  },
  frozen(_stage, { node }) {
    if (node.process.up) node.freeze();
    return () => void (node.process.frozen && node.thaw());
  },
  full(_stage, server) {
    server.isFull = true;
    return () => {
      server.isFull = false;
    };
  },
  "cut outbound": ({ network }, server) => network.gate(({ from }) => from === server).lift,
  "cut inbound": ({ network }, server) => network.gate(({ to }) => to === server).lift,
  "cut from one": ({ network }, server, other) =>
    network.gate(({ from, to }) => from === other && to === server).lift,
} satisfies Record<string, Failure>;

export const failureKinds = Object.keys(failures) as (keyof typeof failures)[];

export interface Outage {
  readonly how: keyof typeof failures;
  /** Milliseconds that every message between servers takes. */
  readonly latencyMs?: number;
  /** The leader fails in the middle of a change of voters. */
  readonly changesVoters?: boolean;
}

/** Virtual milliseconds from the first call of a transfer until all its islands have applied it. */
function transferMsMax({ layout }: Stage, { how, latencyMs = 0, changesVoters }: Outage): number {
  const { timeoutMs, attempts, clientWaitMs } = layout.fanOut;
  // Such a leader still coordinates for the others, and gets no confirmation from one participant.
  const fanOutMs = how === "cut from one" ? (clientWaitMs ?? attempts * timeoutMs) : 0;
  // New voters that the leader has not started wait for a reconciler, whose polls wait for it.
  const startMs = changesVoters === true ? 4 * timeoutMs : 0;
  return 3_000 + 20 * latencyMs + fanOutMs + startMs;
}

export function drawOutage({ rng }: Stage): Outage {
  const latencyMs = rng.pick([0, 0, 0, 150, 300]);
  return { how: rng.pick(failureKinds), latencyMs, changesVoters: rng.chance(0.25) };
}

/** Does nothing in a cluster that cannot be given a majority without its leader. */
export async function survive(on: Director, outage: Outage): Promise<void> {
  const { stage, operator } = on;
  const { rng, network } = stage;
  // A clock that was ahead by more than the retention has closed the ids up to a time yet to come.
  const disks = [...stage.living.map(({ disk }) => disk), ...stage.witnesses.values()];
  const closed = disks.map((disk) => disk.acceptorState?.joinsFrom ?? 0);
  const aheadMs = Math.max(...closed) * 1000 - epochMs - stage.scheduler.now;
  if (stage.layout.hasWrongClocks && aheadMs > 0) await on.wait(aheadMs);
  const leader = await expendableLeader(on);
  if (leader === undefined) return;
  const others = stage.clusterOf(leader).filter((server) => server !== leader);
  const { how, latencyMs = 0, changesVoters = false } = outage;
  network.latencyMs = latencyMs;
  const epoch = operator.configOf(leader)?.epoch;
  // The reconciler may begin a change of its own, as it does after admitting an island.
  const soFar = (): Outage =>
    operator.configOf(leader)?.epoch === epoch ? outage : { ...outage, changesVoters: true };
  const running = [transfer(on, others, soFar)];
  // The failure may come at any step of the first transfer, or of the change.
  const stepsMs = rng.between(0, 60 + 16 * latencyMs);
  const change = changesVoters && operator.nameVoters(leader, spareVoters(stage, leader));
  await on.wait(stepsMs);
  stage.note(`the leader ${leader.name} fails: ${JSON.stringify(outage)}`);
  stage.count("outages");
  const mend = failures[how](stage, leader, rng.pick(others));
  for (const pauseMs of [100, 1_000, rng.pick([1_000, 1_000, 20_000])]) {
    await on.wait(rng.between(0, pauseMs));
    running.push(transfer(on, others, soFar));
  }
  await Promise.all(running);
  mend();
  network.latencyMs = 0;
  await change;
  await on.until(() => leader.isServing);
}

/** The leader, once all voters have started and a majority of them is elsewhere. */
async function expendableLeader(on: Director): Promise<Server | undefined> {
  const { stage, operator } = on;
  const find = () => stage.living.find((one) => one.leads && stage.clusterOf(one).length > 1);
  const isExpendable = (server: Server, config: VoterConfig): boolean =>
    config.voters.filter(({ backendHash }) => backendHash !== server.name).length >=
    majorityOf(config.voters);
  const isSteady = (server: Server): boolean => {
    const config = operator.configOf(server);
    const knows = ({ disk }: Server) => disk.acceptorState?.config?.epoch === config?.epoch;
    const votes = config?.voters.map((one) => operator.diskOf(one, config)?.acceptorState) ?? [];
    return (
      stage.clusterOf(server).every((one) => one.isServing && knows(one)) &&
      votes.every((one) => one !== undefined && one.next.accepted === undefined)
    );
  };
  if (stage.members.length < 2) return undefined;
  for (let tries = 0; tries < 2; tries += 1) {
    await on.until(() => [find()].every((one) => one !== undefined && isSteady(one)));
    const leader = find();
    const config = leader && operator.configOf(leader);
    if (leader === undefined || config === undefined || !isSteady(leader)) return undefined;
    if (isExpendable(leader, config)) return leader;
    await operator.nameVoters(leader, spareVoters(stage, leader));
  }
  return undefined;
}

/** The leader and two more stores, or else one other island. */
function spareVoters(stage: Stage, leader: Server): string {
  const islands = stage.clusterOf(leader).flatMap(({ name }) => (name === leader.name ? [] : name));
  const isOnlyCluster = islands.length + 1 === stage.members.length;
  const names = [...islands, ...(isOnlyCluster ? stage.witnesses.keys() : [])];
  const draw = () => names.splice(stage.rng.below(names.length), 1).join("");
  return names.length < 2 ? draw() : leader.name + draw() + draw();
}

/** Commits one transfer over two of these servers, repeating calls as the library would. */
async function transfer(on: Director, servers: readonly Server[], outage: () => Outage) {
  const { rng, scheduler, oracle } = on.stage;
  const fromMs = scheduler.now;
  const isLate = (): boolean => scheduler.now - fromMs > transferMsMax(on.stage, outage());
  const islands = [rng.pick(servers), rng.pick(servers)];
  const stageAll = async (): Promise<Transfer> => {
    const staged = on.clients.begin({ namesCluster: true });
    for (const [at, server] of islands.entries()) {
      if (await staged.enter(server, `probe-${at}-${staged.txnId}`, 0)) continue;
      await on.wait(100);
      return isLate() ? staged : stageAll();
    }
    return staged;
  };
  const staged = await stageAll();
  const { txnId, parts } = staged;
  const isByRelease = rng.chance(0.5);
  while (!isLate()) {
    const part = rng.pick(parts);
    const ending = isByRelease
      ? staged.endBy(part, "commit")
      : staged.decide(part.server, "commit");
    if ((await ending) !== undefined) break;
    await on.wait(100);
  }
  const isApplied = (): boolean => islands.every(({ disk }) => !disk.held.includes(txnId));
  await on.until(() => isApplied() || isLate());
  const outcome = oracle.outcomeOf(txnId);
  if (outcome === "commit" && !isLate()) return;
  const tookMs = (scheduler.now - fromMs).toFixed(0);
  const text = `${outcome ?? "undecided"} after ${tookMs} ms, with ${JSON.stringify(outage())}`;
  oracle.violate("no pause", txnId, text);
}
