/** Operators move, swap and replace machines, and make islands leave and join, as the docs say. */
import { emptyIslandList } from "../../../src/features/islands/ports/island-list.ts";
import type { Director } from "./director.ts";
import { probe } from "./final-checks.ts";
import { settle } from "./machine-checks.ts";
import { islandNameOf, Machines } from "./machines.ts";
import { endpointOf, type Server } from "./server.ts";
import type { Play } from "./simulation.ts";

/** Acts on a running member. Returns false if the cluster does not allow that now. */
type Operation = (machines: Machines, server: Server) => Promise<boolean>;

const operations = {
  async moves(machines, server) {
    const old = server.endpoint;
    await machines.stop(server);
    machines.setAddress(server, machines.freeAddress());
    await machines.start(server);
    await leaveByOldAddress(machines, server, old);
    return true;
  },

  async swaps(machines, server) {
    const others = machines.running.filter((one) => one !== server);
    if (others.length === 0) return false;
    const other = machines.stage.rng.pick(others);
    const old = server.endpoint;
    await Promise.all([machines.stop(server), machines.stop(other)]);
    machines.setAddress(server, other.endpoint);
    machines.setAddress(other, old);
    await Promise.all([machines.start(server), machines.start(other)]);
    await leaveByOldAddress(machines, server, old);
    return true;
  },

  async restarts(machines, server) {
    await machines.stop(server);
    await machines.start(server);
    return true;
  },

  async leaves(machines, server) {
    if (machines.members.length < 2) return false;
    await machines.leave(server, machines.stage.rng.pick([islandNameOf(server), server.endpoint]));
    return true;
  },

  async joins(machines) {
    if (machines.members.length >= 4) return false;
    await machines.join(await newMachine(machines), machines.stage.rng.pick(machines.freeNames));
    return true;
  },

  async rejoins(machines) {
    const { living, rng } = machines.stage;
    const server = living.find(
      (one) => one.isApart && one.isServing && machines.freeNames.includes(islandNameOf(one)),
    );
    if (server === undefined) return false;
    await machines.stop(server);
    if (rng.chance(0.5)) machines.setAddress(server, machines.freeAddress());
    await machines.join(server, islandNameOf(server));
    return true;
  },

  /** The certificates and the address stay. The new store is a new island. */
  async "stores replaced"(machines, server) {
    const { stage, on } = machines;
    const { backendHash } = server;
    const other = machines.running.find((one) => one !== server);
    if (other === undefined || !on.operator.canSpare(server)) return false;
    const backup = await loseStore(machines, server);
    await machines.newStore(server, backup);
    if (stage.rng.chance(0.5)) {
      // The config directory is new too: it has no `tc-join`, and another server's list.
      server.join = [];
      await server.islandList.change(() => other.islandList.current);
    }
    await machines.start(server);
    await machines.eventually("progress", async () => {
      const { islands } = server.disk.acceptorState?.config ?? {};
      if (islands === undefined) return `the new store of ${server.name} is not admitted`;
      if (!islands.includes(backendHash)) return [];
      await on.operator.change(on.operator.leaderOf(server), "tc remove", (at) =>
        at.remove({ backendHash }),
      );
      return `tc remove ${backendHash} fails`;
    });
    return true;
  },

  /** Only the name stays. */
  async "machines replaced"(machines, server) {
    const { stage, on } = machines;
    if (machines.running.length < 2 || !on.operator.canSpare(server)) return false;
    const backup = await loseStore(machines, server);
    await machines.leave(server, stage.rng.pick([islandNameOf(server), server.endpoint]));
    await machines.newStore(server, backup);
    await server.islandList.change(() => emptyIslandList);
    if (stage.rng.chance(0.5)) machines.setAddress(server, machines.freeAddress());
    await machines.join(server, islandNameOf(server));
    return true;
  },

  /** The machine is lost, but its store is not: a standby's token enrols the next one. */
  async "certificates replaced"(machines, server) {
    // The only member that runs may have the only record of a revocation.
    if (machines.running.length < 2 || server.holdsCa) return false;
    server.node.crash();
    await server.islandList.change(() => emptyIslandList);
    await machines.join(server, islandNameOf(server), "standby");
    return true;
  },

  /** A clone of the whole machine runs at another address for a while. */
  async "stray copies"(machines, server) {
    const { stage, on } = machines;
    if (machines.absent || machines.members.length < 2) return false;
    const { enrolled, backendHash, join, endpoint } = server;
    const address = machines.freeAddress();
    const copy = Object.assign(machines.add(), { enrolled, backendHash, join, endpoint });
    copy.isStray = true;
    copy.disk = on.operator.backUp(server);
    machines.setAddress(copy, address);
    await copy.islandList.change(() => server.islandList.current);
    await machines.start(copy);
    await on.wait(stage.rng.between(0, 20_000));
    await probe(stage, on.clients);
    await machines.stop(copy);
    machines.setAddress(copy, endpointOf(copy.name));
    return true;
  },

  /** A store of an earlier release has a member's hash, and joins once it has a new one. */
  async duplicates(machines, server) {
    const { stage, on } = machines;
    const [name] = machines.freeNames;
    if (name === undefined || machines.absent) return false;
    const twin = await newMachine(machines);
    Object.assign(twin, { backendHash: server.backendHash, isStray: true });
    const isDown = !server.holdsCa && stage.rng.chance(0.5);
    if (isDown) await machines.stop(server);
    await machines.join(twin, name);
    await on.wait(stage.rng.between(5_000, 30_000));
    const isAdmitted = twin.disk.acceptorState?.config !== undefined;
    on.check("one store", !isAdmitted, `${twin.name} is admitted with the hash of ${server.name}`);
    if (isDown) await machines.start(server);
    await probe(stage, on.clients);
    await machines.stop(twin);
    await machines.newStore(twin);
    twin.isStray = false;
    await machines.start(twin);
    return true;
  },
} satisfies Record<string, Operation>;

type OperationName = keyof typeof operations;

const weights: Record<OperationName, number> = {
  moves: 4,
  swaps: 3,
  restarts: 1,
  leaves: 3,
  joins: 3,
  rejoins: 6,
  "stores replaced": 2,
  "machines replaced": 2,
  "certificates replaced": 1,
  "stray copies": 1,
  duplicates: 1,
};

async function newMachine(machines: Machines): Promise<Server> {
  const server = machines.add();
  machines.setAddress(server, machines.freeAddress());
  await machines.newStore(server);
  return server;
}

/** Kills the server. Sometimes returns a current backup, if that would split no transaction. */
async function loseStore({ stage, transfers }: Machines, server: Server) {
  const hasBackup = stage.rng.chance(0.6);
  if (hasBackup) {
    await transfers;
    await stage.until(() => stage.living.every(({ disk }) => disk.records.size === 0), 200_000);
  } else server.losses += 1;
  server.node.crash();
  return hasBackup ? server.disk : undefined;
}

/** As soon as a member shows the new address, the old one means its new user, or nothing. */
async function leaveByOldAddress(machines: Machines, server: Server, old: string): Promise<void> {
  const at = machines.stage.rng.pick(machines.running);
  await machines.eventually("the machines", async () => {
    const { islands } = await at.node.engine.islands.status({});
    const seen = islands.find(({ backendHash }) => backendHash === server.backendHash);
    const isShown = seen?.reachable && seen.endpoint === server.endpoint;
    return isShown ? [] : `${at.name} does not find ${server.name} at ${server.endpoint}`;
  });
  const request = await machines.resolve(at, old);
  const found = machines.members.find(({ backendHash }) => backendHash === request?.backendHash);
  const text = `tc leave ${old} on ${at.name} expels ${found?.name} at ${found?.endpoint}`;
  machines.on.check("the island meant", request === undefined || found?.endpoint === old, text);
}

/** One operation among transfers. A member may be down meanwhile, and for the next ones too. */
async function step(machines: Machines, choices: readonly OperationName[] | undefined) {
  const { stage, on } = machines;
  const { rng } = stage;
  if (machines.running.length > 2 && !machines.absent && rng.chance(0.3)) {
    const absent = rng.pick(machines.running);
    machines.absent = absent;
    await machines.stop(absent);
    stage.scheduler.after(rng.between(1_000, 90_000), async () => {
      await machines.start(absent);
      machines.absent = undefined;
    });
  }
  machines.transfers = on.clients.run(4_000);
  await on.wait(rng.between(0, 3_000));
  await settle(machines);
  for (let tries = 0; tries < 5; tries += 1) {
    const name = choices ? rng.pick(choices) : rng.weighted(weights);
    const server = rng.pick(machines.running);
    stage.note(`operator: ${name}, ${server.name}`);
    if (!(await operations[name](machines, server))) continue;
    stage.count(name);
    break;
  }
  await settle(machines, { needsLeader: rng.chance(0.5) });
  await machines.transfers;
}

/** Draws the operations from `choices`, or else from all. */
export function machinePlay(choices?: readonly OperationName[]): Play {
  const run = async (on: Director): Promise<void> => {
    const { stage } = on;
    const machines = new Machines(on);
    stage.network.latencyMs = stage.rng.pick([0, 0, 20, 150]);
    await machines.init(await newMachine(machines), stage.rng.pick(machines.freeNames));
    for (let left = stage.rng.pick([1, 2, 2, 3]); left > 0; left -= 1) {
      await operations.joins(machines);
      await settle(machines);
    }
    for (let left = 6; left > 0; left -= 1) await step(machines, choices);
    await machines.eventually("progress", async () => [
      ...(machines.absent ? [`${machines.absent.name} does not start`] : []),
      ...stage.living.flatMap(({ name, disk }) =>
        [...disk.records.keys()].map((id) => `${name} keeps ${id}`),
      ),
    ]);
    await settle(machines, { needsLeader: true });
  };
  return { layout: { joins: {}, allLead: false, hasNames: true }, settles: true, run };
}
