/** The processes that share a log in one run of the simulation of fairness. */
import { Rng } from "../../rng.ts";

export interface Placed {
  readonly roundTripMs: number;
  /** It behaves as lockd 0.4.0 does: no turns, no hint, and one frame for each request. */
  readonly isOld?: boolean;
}

export interface BusyWriter extends Placed {
  /** The average pause between two of its calls. */
  readonly thinkMs: number;
  /** What happens to it once it has the turn or the hint. */
  readonly fate?: "freezes" | "dies";
}

export interface Holder extends Placed {
  readonly ttlMs: number;
  /** Default: 1. */
  readonly leases?: number;
  /** Its process also writes without a pause, as a worker with a backlog does. */
  readonly isBusy?: boolean;
}

export interface Mix {
  readonly isDatabase: boolean;
  readonly writers: readonly BusyWriter[];
  readonly holders: readonly Holder[];
  /** It starts when all others have shown their progress, and must claim the log. */
  readonly server?: Placed | undefined;
}

const roundTripsMs = [1, 3, 10, 30, 60, 150, 300];

/**
 * The limits within which every holder must renew in time. Beyond the sums of the busy writers'
 * round trips, a fair share of the log takes longer than one attempt at a renewal may.
 */
const crowdMsMax = 1_500;
const upgradeCrowdMsMax = 450;
/** Further from a bucket, writers of 0.4.0 starve their own holders now and then. */
const upgradeTripMsMax = { bucket: 60, database: 150 };
/** A process that is further away than this needs a smaller crowd. */
const farTripMs = 150;
const farCrowdMsMax = { bucket: 500, database: 1_000 };
/** On a bucket, the longest round trip as a multiple of the shortest. It limits catching up. */
const bucketRatioMax = 34;
/** A lease of 10 s needs a small crowd, short round trips, and nobody that stops. */
const shortLeaseCrowdMsMax = 100;
const shortLeaseTripMsMax = 30;

/** Even seeds have a database. A quarter are upgrades, in which all are equally far away. */
export function mixOf(seed: number): Mix {
  const rng = new Rng(seed, "mix");
  for (;;) {
    const mix = drawMix(rng, seed % 2 === 0);
    if (isWithinLimits(mix)) return mix;
  }
}

function drawMix(rng: Rng, isDatabase: boolean): Mix {
  const isUpgrade = rng.chance(0.25);
  const upgradeMsMax = isDatabase ? upgradeTripMsMax.database : upgradeTripMsMax.bucket;
  const usualMs = rng.pick(roundTripsMs.filter((ms) => !isUpgrade || ms <= upgradeMsMax));
  const differ = rng.chance(0.5);
  const tripMs = (isAnywhere: boolean): number =>
    isAnywhere && !isUpgrade ? rng.pick(roundTripsMs) : usualMs * rng.between(0.9, 1);
  const isOld = (): boolean => isUpgrade && rng.chance(0.5);
  const thinkMs = rng.pick([0, 0, 20, 500]);
  const writers: BusyWriter[] = [];
  for (let count = rng.pick([0, 0, 1, 2]); count > 0; count -= 1) {
    writers.push({ roundTripMs: tripMs(true), thinkMs: 0, fate: rng.pick(["freezes", "dies"]) });
  }
  for (let count = rng.pick([1, 1, 2, 3, 5, 10, 30]); count > 0; count -= 1) {
    writers.push({ roundTripMs: tripMs(differ), thinkMs, isOld: isOld() });
  }
  while (sumOf(writers) > (isUpgrade ? upgradeCrowdMsMax : crowdMsMax)) writers.pop();
  const holdersMs = Array.from({ length: rng.pick([1, 2, 3]) }, () => tripMs(true));
  const isShort =
    !isUpgrade &&
    sumOf(writers) <= shortLeaseCrowdMsMax &&
    Math.max(...holdersMs) <= shortLeaseTripMsMax &&
    writers.every(({ fate }) => fate === undefined);
  const holders = holdersMs.map((roundTripMs) => ({
    roundTripMs,
    isOld: isOld(),
    ttlMs: isShort ? 10_000 : 30_000,
    isBusy: !isUpgrade && !isShort && rng.chance(0.3),
    leases: isUpgrade ? 1 : rng.pick([1, 1, 8]),
  }));
  // A busy writer of 0.4.0 gives way to nobody.
  const mayClaim = writers.every((writer) => writer.isOld !== true);
  const server = mayClaim && rng.chance(0.3) ? { roundTripMs: tripMs(true) } : undefined;
  return { isDatabase, writers, holders, server };
}

function isWithinLimits({ isDatabase, writers, holders, server }: Mix): boolean {
  const busy = [...writers, ...holders.filter(({ isBusy }) => isBusy)];
  const nearestMs = Math.min(...busy.map(({ roundTripMs }) => roundTripMs));
  const members = [...(isDatabase ? [] : writers), ...holders, ...(server ? [server] : [])];
  const farthestMs = Math.max(...members.map(({ roundTripMs }) => roundTripMs));
  const farMsMax = isDatabase ? farCrowdMsMax.database : farCrowdMsMax.bucket;
  if (farthestMs > farTripMs && sumOf(busy) > farMsMax) return false;
  return isDatabase || farthestMs <= bucketRatioMax * nearestMs;
}

function sumOf(members: readonly Placed[]): number {
  return members.reduce((sum, { roundTripMs }) => sum + roundTripMs, 0);
}
