/** The clocks of one process, which may be paused between any two readings of its raw clocks. */
import type { LeaseClock } from "../../../src/platform/lease-clock.ts";
import type { Instant, MachineClock, Monotonic } from "../../../src/ports/clock.ts";
import type { VirtualMachine } from "../../support/virtual-machine.ts";
import type { Rng } from "../rng.ts";

/** They lie on both sides of the lease clock's 20 ms, and of the store clock's 2 s and 60 s. */
const pausesMs = [5, 60, 1_500, 17_000, 90_000];
const pauseChance = 0.004;

/** A start reads few clocks, and one pause often follows another on an overloaded machine. */
const nextPauseChance = 0.15;

/** Raw clocks that are further apart than this do not show the same moment. */
const coarseMs = 25;

interface Surroundings {
  readonly machine: VirtualMachine;
  readonly ClockClass: typeof LeaseClock;
  readonly rng: Rng;
  /** On Linux the steady clock stands still while the machine sleeps. */
  readonly isLinux: boolean;
  readonly sleptMs: () => number;
  /** Lets time pass in which the process does not run. */
  readonly pause: (ms: number) => void;
  readonly violate: (text: string) => void;
}

export function processClock(surroundings: Surroundings): MachineClock {
  const { machine, ClockClass, rng, isLinux, sleptMs, pause, violate } = surroundings;
  let chance = nextPauseChance;
  const pausing = (read: () => number) => (): number => {
    const isPaused = rng.chance(chance);
    chance = isPaused ? nextPauseChance : Math.max(pauseChance, chance / 2);
    if (isPaused) pause(rng.pick(pausesMs));
    return read();
  };
  const bootMs = (): number => machine.read().upMs;
  const awakeMs = (): number => bootMs() - (isLinux ? sleptMs() : 0);
  const startedMs = awakeMs();
  const clock = new ClockClass({
    steadyMs: pausing(() => awakeMs() - startedMs),
    sharedMs: pausing(awakeMs),
    bootMs: isLinux ? pausing(bootMs) : undefined,
    wallMs: pausing(() => machine.wallMs()),
  });
  const read: MachineClock["read"] = () => {
    const before = machine.read();
    const { upMs, wallMs } = clock.read();
    const after = machine.read();
    if (upMs < before.upMs - coarseMs || upMs > after.upMs + coarseMs) {
      violate(`the uptime is wrong by ${Math.round(upMs - after.upMs)} ms`);
    }
    const apartMs = wallMs - upMs - (after.wallMs - after.upMs);
    if (Math.abs(apartMs) > 2 * coarseMs) violate(`its clocks are ${Math.round(apartMs)} ms apart`);
    // The watchdog adds this to its own steady clock.
    if (clock.sleptMs > sleptMs() + coarseMs) violate("it counts a pause as sleep");
    return { boot: after.boot, upMs, wallMs };
  };
  return {
    read,
    wallMs: () => read().wallMs as Instant,
    monotonicMs: () => read().upMs as Monotonic,
    schedule: (delayMs, run) => machine.schedule(delayMs, run),
  };
}
