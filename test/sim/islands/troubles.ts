/**
 * What can go wrong between islands and with their stores, beyond the faults of every simulation.
 */
import { drawFaults, type FaultKind } from "../faults.ts";
import type { Rng } from "../rng.ts";

/** Short times let more happen in a run. The long ones are a real server's. */
export const fanOuts = {
  short: { timeoutMs: 2_000, attempts: 2, baseDelayMs: 100, multiplier: 2, maxDelayMs: 500 },
  long: {
    timeoutMs: 5_000,
    attempts: 4,
    baseDelayMs: 100,
    multiplier: 2,
    maxDelayMs: 2_000,
    clientWaitMs: 2_000,
  },
};

/** Probability per message between servers; from `cut` on, per second. */
const usualRates = {
  "peer-lost": 0.03,
  "peer-slow": 0.04,
  "peer-late": 0.01,
  "peer-doubled": 0.03,
  /** Of the one operation that the seed picks on, so that others overtake it. */
  laggard: 0.3,
  /** One direction of one link, for a while. */
  cut: 0.08,
  /** Two groups of servers, for longer than a membership lasts. */
  split: 0.03,
  /** One of the failures in `outages.ts`, for a while. */
  "leader-fails": 0.08,
  "disk-full": 0.02,
  /** Every message takes 150 or 300 ms longer, for a while. */
  "slow-links": 0.03,
  "witness-away": 0.03,
  "long-down": 0.02,
  "clock-set": 0.05,
  emptied: 0.02,
  moved: 0.02,
  restored: 0.03,
  "voters-named": 0.08,
  removed: 0.01,
  /** An island is stopped and removed, and later started again. */
  "removed-for-a-while": 0.05,
  left: 0.06,
};

export type IslandFault = keyof typeof usualRates;

/** As in the other simulations, each seed enables a subset. */
export function drawIslandFaults(rng: Rng): ReadonlyMap<IslandFault, number> {
  const share = rng.pick([0.3, 0.5, 0.8, 1]);
  const kinds = (Object.keys(usualRates) as IslandFault[]).filter(() => rng.chance(share));
  return new Map(kinds.map((kind) => [kind, usualRates[kind] * rng.pick([0.3, 1, 2.5])]));
}

/**
 * The usual faults, but rarer: a transfer takes many more steps here. Clocks are set by the fault
 * "clock-set" instead, by less than a run lasts. A doubled dequeue would take a message that its
 * client never sees.
 */
export function drawUsualFaults(rng: Rng, exclusive: boolean): ReadonlyMap<FaultKind, number> {
  const scale = rng.pick([0.1, 0.3, 0.6]);
  const rates = new Map(drawFaults(rng, { exclusive, clockFaults: true }));
  for (const [kind, rate] of rates) {
    if (rate < 1) rates.set(kind, rate * scale * (kind === "store-hang" ? 0.2 : 1));
  }
  rates.delete("clock-jump");
  rates.delete("net-duplicate");
  return rates;
}
