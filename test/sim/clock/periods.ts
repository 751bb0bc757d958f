/**
 * Uses dedupe windows, TTLs and a rate on a machine whose clock is right. Rates and windows of more
 * than an hour run while the machine is off; shorter windows and TTLs stand still.
 */
import type { Engine } from "../../../src/engine/engine.ts";
import type { VirtualMachine } from "../../support/virtual-machine.ts";
import type { Rng } from "../rng.ts";

const hourSeconds = 3_600;
const windowsSeconds = [600, hourSeconds, hourSeconds + 1, 20 * hourSeconds];
const rateSeconds = 12 * hourSeconds;

/** The saved reading of the store's clock may be a minute old, and that minute is lost at a boot. */
const toleranceMsPerBoot = 65_000;

/** A store forgets the steps of its clock after this time. */
const stepsKeptMs = 2 * 86_400_000;

interface Started {
  readonly seconds: number;
  readonly followsCalendar: boolean;
  readonly atMs: number;
  /** For how long the machine has been off since, and how often. */
  offMs: number;
  boots: number;
}

interface Dependencies {
  readonly machine: VirtualMachine;
  readonly rng: Rng;
  readonly violate: (name: string, text: string) => void;
}

export class Periods {
  /** Checks whose result depended on whether a power-off counts. */
  decidedByPowerOff = 0;
  isInUse = false;
  readonly #deps: Dependencies;
  readonly #running = new Map<string, Started>();

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  async start({ queues }: Engine): Promise<void> {
    this.isInUse = true;
    const configured = queues.configure({ queue: "rated", rate: `1/${rateSeconds / 3_600}h` });
    await this.#deps.machine.advance(1_000);
    await configured;
    await queues.enqueue({ queue: "rated" }, Buffer.from("m"));
    this.isInUse = false;
  }

  poweredOff(offMs: number): void {
    for (const period of this.#running.values()) {
      period.offMs += offMs;
      period.boots += 1;
    }
  }

  async use(engine: Engine): Promise<void> {
    const { machine, rng } = this.#deps;
    // No process starts within the few milliseconds by which two may read the time differently.
    await machine.advance(50);
    this.isInUse = true;
    await this.#useWindow(engine, rng.pick(windowsSeconds));
    if (rng.chance(0.3)) await this.#useTtl(engine, rng.pick([600, 10 * hourSeconds]));
    if (rng.chance(0.3)) await this.#useRate(engine);
    this.isInUse = false;
  }

  async #useWindow({ queues }: Engine, seconds: number): Promise<void> {
    const name = `window of ${seconds} s`;
    const request = { queue: "once", dedupeKey: name, dedupeWindowSeconds: seconds };
    const { duplicate } = await queues.enqueue(request, Buffer.from("m"));
    this.#check(name, duplicate === true);
    if (!duplicate) this.#begin(name, seconds, seconds > hourSeconds);
  }

  async #useTtl(engine: Engine, seconds: number): Promise<void> {
    this.#check("ttl", await takes(engine, "ttl"));
    await engine.queues.enqueue({ queue: "ttl", ttlSeconds: seconds }, Buffer.from("m"));
    this.#begin("ttl", seconds, false);
  }

  async #useRate(engine: Engine): Promise<void> {
    const isTaken = await takes(engine, "rated");
    this.#check("rate", !isTaken);
    if (!isTaken) return;
    this.#begin("rate", rateSeconds, true);
    await engine.queues.enqueue({ queue: "rated" }, Buffer.from("m"));
  }

  #begin(name: string, seconds: number, followsCalendar: boolean): void {
    const atMs = this.#deps.machine.trueMs;
    this.#running.set(name, { seconds, followsCalendar, atMs, offMs: 0, boots: 0 });
  }

  #check(name: string, isRunning: boolean): void {
    const period = this.#running.get(name);
    if (period === undefined) return;
    const { seconds, followsCalendar, atMs, offMs, boots } = period;
    const ageMs = this.#deps.machine.trueMs - atMs;
    if (ageMs > stepsKeptMs && !followsCalendar) return;
    const calendarLeftMs = seconds * 1_000 - ageMs;
    const leftMs = calendarLeftMs + (followsCalendar ? 0 : offMs);
    if (Math.abs(leftMs) <= 2_000 + boots * toleranceMsPerBoot) return;
    if (calendarLeftMs < 0 && calendarLeftMs + offMs > 0) this.decidedByPowerOff += 1;
    if (isRunning === leftMs > 0) return;
    this.#deps.violate(name, `${isRunning ? "runs" : "is over"} with ${leftMs.toFixed(0)} ms left`);
  }
}

/** Whether a consumer that does not wait gets a message. It acknowledges that. */
async function takes({ queues }: Engine, queue: string): Promise<boolean> {
  const [delivery] = await queues.dequeue({ queue, owner: "c", waitSeconds: -1 }).catch(() => []);
  if (delivery !== undefined) await queues.ack(delivery);
  return delivery !== undefined;
}
