/** The faults of a shared log's store and machines, and the shortened times that they meet. */
import type { LogTimes } from "../../../src/features/shared-log/storage/log/log-ports.ts";
import { Faults } from "../faults.ts";
import type { Rng } from "../rng.ts";

/** Probability per request; from `crash` on, per machine and round. */
const usualRates = {
  "request-lost": 0.02,
  "answer-lost": 0.03,
  "lands-late": 0.03,
  "request-slow": 0.02,
  "answer-slow": 0.03,
  throttled: 0.02,
  refused: 0.005,
  "upload-slow": 0.3,
  "listing-lags": 0.5,
  "tail-cut": 0.2,
  "turn-ends": 0.1,
  "stalls-in-write": 0.01,
  "stalls-in-turn": 0.03,
  "stalls-in-skip": 0.15,
  crash: 0.04,
  freeze: 0.04,
  sleep: 0.04,
  "clocks-stop": 0.04,
  "wall-set": 0.05,
  "link-cut": 0.02,
  "link-crawls": 0.03,
  "set-back": 0.006,
} as const;

export type LogFault = keyof typeof usualRates;
export type LogFaults = Faults<LogFault>;

const focusedStrength = 5;

/**
 * Each run has its own subset, so that no fault hides what another would show.
 * @param only these faults instead, and more of them
 */
export function drawLogFaults(rng: Rng, only?: readonly LogFault[]): LogFaults {
  const share = rng.pick([0.3, 0.5, 0.7, 1]);
  const rates = new Map<LogFault, number>();
  for (const [kind, rate] of Object.entries(usualRates) as [LogFault, number][]) {
    if (only?.includes(kind)) rates.set(kind, rate * focusedStrength);
    else if (!only && rng.chance(share)) rates.set(kind, rate * rng.pick([0.3, 1, 1, 2]));
  }
  return new Faults(rng.fork("troubles"), rates);
}

export const leaseMs = 10_000;

/** How far a listing lags, and how long an upload takes that is dated from its beginning. */
export const lagMsMax = 5_000;

/**
 * The shortest safe retention time: staleness, plus a listing's lag, an upload, and clock error.
 */
export const shortTimes: LogTimes = {
  trustMs: 30_000,
  keepMs: 30_000 + 2 * lagMsMax + 3_000,
  cleanUpEveryMs: 5_000,
  contentSweepEveryMs: 15_000,
};
