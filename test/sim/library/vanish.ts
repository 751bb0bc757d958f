/**
 * Programs fall silent while they wait for keys and jobs: for good, like a machine without power, or
 * while their event loop is blocked. To a server the two look alike, since neither sends a reset.
 */
import { silenceCheckMs } from "../../../src/server/websocket/client-silence.ts";
import { Program } from "./program.ts";
import type { Sockets } from "./sockets.ts";
import type { Stage } from "./stage.ts";

/** A live program is served within a lease and this long after the last one has vanished. */
const servedMsMax = 40_000;

/** The library pings this often, so a block of less than 20 s is a silence of less than 30 s. */
const libraryPingMs = 10_000;
const harmlessBlockMsMax = 19_900;

/** A lease that outlasts the run. */
const wholeRunSeconds = 1_000;

interface Target {
  /** Of a key, of two slots, and of a queue. */
  readonly name: string;
  readonly leaseMs: number;
}

/** Each resolves once the program has been served. */
const waits = {
  key: ({ client }: Program, { name, leaseMs }: Target) =>
    client.withLease(name, () => {}, { ttlMs: leaseMs }),
  keyInTime: ({ client }: Program, { name, leaseMs }: Target) =>
    client.withLease(name, () => {}, { ttlMs: leaseMs, waitMs: 300_000 }),
  slot: ({ client }: Program, { name, leaseMs }: Target) =>
    client.withLease(name, () => {}, { ttlMs: leaseMs, slots: 2 }),
  async dequeue({ client, name: owner }: Program, { name, leaseMs }: Target) {
    await (await client.dequeue(name, { owner, visibilityMs: leaseMs }))?.ack();
  },
  async dequeueWithState({ client, name: owner }: Program, { name, leaseMs }: Target) {
    await (await client.dequeueWithState(name, { owner, visibilityMs: leaseMs }))?.ack();
  },
};

export async function playVanish(stage: Stage): Promise<void> {
  const { rng, scheduler } = stage;
  const leaseMs = rng.pick([2_000, 10_000, 30_000]);
  const [hot, cold] = ["hot", "cold"].map((name) => ({ name, leaseMs })) as [Target, Target];
  const [serveHot, serveCold] = await Promise.all([withhold(stage, hot), withhold(stage, cold)]);
  const lost = Array.from({ length: rng.pick([1, 2, 5]) }, (_, at) => {
    const program = connect(stage, `lost${at + 1}`, { mayLosePlace: true });
    for (let count = rng.pick([1, 3, 8]); count > 0; count -= 1) {
      // What a program still gets before it vanishes does not matter.
      for (const wait of waitsOf(stage, program, hot)) wait.catch(() => {});
    }
    return program;
  });
  const blocked = Promise.all([playBlock(stage, cold, serveCold), playLimitedWait(stage)]);
  for (const program of lost) {
    await scheduler.sleep(rng.between(500, 8_000));
    stage.note(`${program.name} vanishes`);
    program.process.freeze();
  }
  const endMs = scheduler.now + leaseMs + servedMsMax;
  const live = connect(stage, "live", { pings: rng.chance(0.5) });
  const served = Promise.all(waitsOf(stage, live, hot)).then(() => true);
  await scheduler.sleep(rng.pick([100, rng.between(100, 40_000)]));
  await serveHot();
  if (!(await Promise.race([served, scheduler.sleep(endMs - scheduler.now)]))) {
    stage.oracle.violate("progress", live.name, "it still waits behind vanished programs");
  }
  await blocked;
}

/** A program whose event loop is blocked is served afterwards, and none of its calls fails. */
async function playBlock(stage: Stage, target: Target, serve: () => Promise<void>): Promise<void> {
  const { rng, scheduler } = stage;
  const blockMs = rng.pick([harmlessBlockMsMax, rng.between(20_000, 90_000)]);
  const program = connect(stage, "blocked", { mayLosePlace: blockMs > harmlessBlockMsMax });
  const served = Promise.all(waitsOf(stage, program, target)).then(() => true);
  await scheduler.sleep(rng.between(500, 20_000));
  stage.note(`${program.name} is blocked for ${blockMs.toFixed(0)} ms`);
  program.process.freeze();
  await scheduler.sleep(blockMs);
  program.thaw();
  await serve();
  if (!(await Promise.race([served, scheduler.sleep(servedMsMax)]))) {
    stage.oracle.violate("progress", program.name, "it is not served after its block");
  }
}

/** A key that comes free within a limited wait is granted, although the block outlasts the wait. */
async function playLimitedWait(stage: Stage): Promise<void> {
  const { rng, scheduler } = stage;
  const serve = await withhold(stage, { name: "late", leaseMs: 0 });
  const program = connect(stage, "late", { mayLosePlace: true });
  const served = program.client.withLease("late", () => {}, { ttlMs: 300_000, waitMs: 60_000 });
  const lastThawMs = scheduler.now + 74_000;
  await scheduler.sleep(rng.between(500, 5_000));
  program.process.freeze();
  await scheduler.sleep(rng.between(20_000, 50_000));
  await serve();
  // The client itself gives up 15 s after the end of its wait.
  await scheduler.sleep(rng.between(1_000, lastThawMs - scheduler.now));
  program.thaw();
  await served.catch((error: unknown) => stage.oracle.violate("progress", "late", String(error)));
}

/** Waits in each way, and with a worker. The list has a promise for each that must be served. */
function waitsOf(stage: Stage, program: Program, target: Target): Promise<unknown>[] {
  const job = Promise.withResolvers<void>();
  const subscribe = { visibilityMs: target.leaseMs, prefetch: stage.rng.pick([1, 4]) };
  const consumer = { subscribe, withState: stage.rng.chance(0.3), handler: () => job.resolve() };
  stage.code.startConsumers(program.client, [{ ...consumer, queue: `${target.name}-jobs` }]);
  return [job.promise, ...Object.values(waits).map((wait) => wait(program, target))];
}

/** Holds the key and its slots. The result frees them, and sends a message to each live waiter. */
async function withhold({ nodes: [node] }: Stage, { name }: Target): Promise<() => Promise<void>> {
  const { lockd } = node as Stage["nodes"][number];
  const leases = await Promise.all(
    [name, `${name}/1`, `${name}/2`].map((key) =>
      lockd.acquire({ key, owner: "holder", ttlSeconds: wholeRunSeconds }),
    ),
  );
  return async () => {
    for (const lease of leases) await lockd.release(lease);
    for (const queue of [name, name, `${name}-jobs`]) {
      await lockd.queues.enqueue({ queue }, Buffer.from("{}"));
    }
  };
}

/** A program whose connection the server checks for silence. Without `pings` it only responds. */
function connect(stage: Stage, name: string, { pings = true, mayLosePlace = false }): Program {
  const { scheduler, rng, oracle, code } = stage;
  const program = new Program(stage, name, stage.nodes.slice(0, 1));
  const sockets = program.sockets[0] as Sockets;
  const send = (): void => {
    sockets.packetsRead += 1;
  };
  const sendPings = (): void => {
    send();
    program.clock.schedule(libraryPingMs, sendPings);
  };
  const dismiss = (call: { dismiss(): void }): void => {
    if (!mayLosePlace) oracle.violate("order", name, "a silence below 30 s has cost it its place");
    oracle.count(`waits of ${name.startsWith("lost") ? "vanished" : "blocked"} programs ended`);
    call.dismiss();
  };
  const check = code.silenceCheckOf({
    bytesRead: () => sockets.packetsRead,
    waits: () =>
      [...sockets.served]
        .filter((call) => call.waitsInLine)
        .map((call) => ({ dismiss: () => dismiss(call), resume: () => call.resume() })),
    ping: () => program.process.deliver(program.process.life, send),
  });
  const keepChecking = (): void => {
    check();
    scheduler.after(silenceCheckMs, keepChecking);
  };
  if (pings) sendPings();
  scheduler.after(rng.between(0, silenceCheckMs), keepChecking);
  return program;
}
