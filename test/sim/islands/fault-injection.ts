/**
 * Injects this simulation's faults and operator actions, second by second, while the clients work.
 */
import type { Director } from "./director.ts";
import type { Disk } from "./disk.ts";
import type { Operator } from "./operator.ts";
import { failureKinds, failures } from "./outages.ts";
import type { Message } from "./peer-network.ts";
import type { Server } from "./server.ts";
import type { Stage } from "./stage.ts";

export async function injectFaults(on: Director, forMs: number): Promise<void> {
  const { stage, operator, departures } = on;
  const { scheduler, islandFaults, rng } = stage;
  const untilMs = scheduler.now + forMs;
  const backups = new Map<Server, Disk>();
  let naming: Promise<unknown> | undefined;
  while (scheduler.now < untilMs) {
    await scheduler.sleep(rng.between(0, 2_000));
    const server = rng.pick(stage.living);
    disturb(stage, server);
    disturbCoordination(stage, server, operator.leaderOf(server));
    if (server.join.length === 1 && rng.chance(0.06)) operator.join(server);
    if (islandFaults.isEnabled("restored") && rng.chance(0.1)) {
      backups.set(server, operator.backUp(server));
    }
    if (naming !== undefined || server.isLeaving) continue;
    const backup = backups.get(server);
    if (operator.canSpare(server)) {
      if (islandFaults.strikes("emptied")) operator.empty(server);
      else if (islandFaults.strikes("moved")) operator.move(server);
      else if (backup && islandFaults.strikes("restored")) {
        operator.restore(server, backup, rng.chance(0.5));
      } else if (islandFaults.strikes("removed")) operator.giveUp(server);
      else if (departures.isOneCluster && islandFaults.strikes("removed-for-a-while")) {
        departures.stopFor(server, rng.between(5_000, 80_000));
      }
    }
    naming = changeCluster(on, server)?.then(() => {
      naming = undefined;
    });
  }
  await naming;
}

/** Undefined if no operator acts now. */
function changeCluster(on: Director, server: Server): Promise<unknown> | undefined {
  const { stage, operator, departures } = on;
  const { islandFaults, rng } = stage;
  if (server.isGone) return undefined;
  const mayLeave = departures.isOneCluster && departures.staying.length > 1;
  if (mayLeave && islandFaults.strikes("left")) return departures.leave(server, rng.pick([1, 20]));
  if (stage.servers.length > stage.living.length) {
    return rng.chance(0.3) ? departures.removeGone(server) : undefined;
  }
  if (!islandFaults.strikes("voters-named")) return undefined;
  const name = () =>
    operator.nameVoters(operator.leaderOf(server), drawVoters(stage, operator, server));
  // Sometimes two operators at once.
  return Promise.all([name(), rng.chance(0.3) && name()]);
}

/** An island that has a witness can no longer join others, so it gets none while it is alone. */
function drawVoters(stage: Stage, operator: Operator, server: Server): string {
  const { rng } = stage;
  const islands = stage.clusterOf(server).filter((peer) => operator.canVote(peer));
  const witnesses = islands.length === stage.servers.length ? [...stage.witnesses.keys()] : [];
  const names = [...islands.map(({ name }) => name), ...witnesses];
  const count = Math.min(rng.pick([1, 3, 3, 3, 5]), names.length - 1 + (names.length % 2));
  return Array.from({ length: count }, () => names.splice(rng.below(names.length), 1)).join("");
}

function disturb(stage: Stage, server: Server): void {
  const { scheduler, islandFaults, rng, network, servers } = stage;
  const cut = (what: string, mostMs: number, matches: (message: Message) => boolean): void => {
    const forMs = rng.between(500, mostMs);
    stage.note(`${what} for ${forMs.toFixed(0)} ms`);
    scheduler.after(forMs, network.gate(matches).lift);
  };
  if (islandFaults.strikes("cut")) {
    const other = rng.pick(servers);
    const what = `nothing gets from ${server.name} to ${other.name}`;
    cut(what, 20_000, ({ from, to }) => from === server && to === other);
  }
  if (islandFaults.strikes("split")) {
    const side = servers.filter((one) => one === server || rng.chance(0.25));
    const what = `${side.map(({ name }) => name)} are cut off`;
    cut(what, 40_000, ({ from, to }) => side.includes(from) !== side.includes(to));
  }
  if (islandFaults.strikes("witness-away")) {
    for (const { cutOff } of stage.witnesses.values()) {
      cutOff.add(server.name);
      scheduler.after(rng.between(500, 20_000), () => cutOff.delete(server.name));
    }
  }
  if (islandFaults.strikes("long-down")) server.reboot(rng.between(5_000, 30_000));
  if (stage.layout.hasWrongClocks && islandFaults.strikes("clock-set")) {
    server.node.hardware.jump(rng.pick([1_000, 5_000, 30_000]) * rng.pick([1, -1]));
  }
}

/** The faults under which islands come to coordinate by themselves, rightly or not. */
function disturbCoordination(stage: Stage, server: Server, leader: Server): void {
  const { scheduler, islandFaults, rng, network } = stage;
  const forAWhile = (what: string, mend: () => void): void => {
    const forMs = rng.between(500, 12_000);
    stage.note(`${what} for ${forMs.toFixed(0)} ms`);
    void Promise.race([scheduler.sleep(forMs), stage.healed]).then(mend);
  };
  if (islandFaults.strikes("leader-fails")) {
    const how = rng.pick(failureKinds);
    forAWhile(`the leader ${leader.name} is ${how}`, failures[how](stage, leader, server));
  }
  if (islandFaults.strikes("disk-full")) {
    forAWhile(`${server.name} is full`, failures.full(stage, server));
  }
  if (islandFaults.strikes("slow-links")) {
    network.latencyMs = rng.pick([150, 300]);
    forAWhile(`messages take ${network.latencyMs} ms`, () => {
      network.latencyMs = 0;
    });
  }
}
