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
const crowdMsMax = 1_000;
const upgradeCrowdMsMax = 450;
const upgradeTripMsMax = 150;
/** On a bucket, the longest round trip as a multiple of the shortest. */
const bucketRatioMax = 22;
const bucketWaitMsMax = 4_000;
/** A holder that is busy itself is patient, as other busy writers are. */
const busyHolderTripMsMax = 60;
/** A lease of 10 s needs a small crowd, short round trips, and nobody that stops. */
const shortLeaseCrowdMsMax = 100;
const shortLeaseTripMsMax = 30;

/** Even seeds have a database. A quarter are upgrades, in which all are equally far away. */
export function mixOf(seed: number): Mix {
  const rng = new Rng(seed, "mix");
  for (;;) {
    const mix = drawMix(rng, seed % 2 === 0);
    if (mix.isDatabase || fitsBucket(mix)) return mix;
  }
}

function drawMix(rng: Rng, isDatabase: boolean): Mix {
  const isUpgrade = rng.chance(0.25);
  const usualMs = rng.pick(roundTripsMs.filter((ms) => !isUpgrade || ms <= upgradeTripMsMax));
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
    isBusy: !isUpgrade && !isShort && roundTripMs <= busyHolderTripMsMax && rng.chance(0.2),
  }));
  const server = rng.chance(0.3) ? { roundTripMs: tripMs(true) } : undefined;
  return { isDatabase, writers, holders, server };
}

/** On a bucket the more distant processes go first one after the other, and that takes time. */
function fitsBucket({ writers, holders, server }: Mix): boolean {
  const busy = [...writers, ...holders.filter(({ isBusy }) => isBusy)];
  const nearestMs = Math.min(...busy.map(({ roundTripMs }) => roundTripMs));
  const members = [...writers, ...holders];
  const tripsMs = [...members, ...(server ? [server] : [])].map(({ roundTripMs }) => roundTripMs);
  const askers = members.filter(({ roundTripMs }) => roundTripMs > 1.5 * nearestMs);
  const stopping = writers.filter(({ fate }) => fate !== undefined);
  const waitMs =
    500 * askers.length + 8 * sumOf(askers) + 3 * sumOf(busy) + 1_000 * stopping.length;
  return waitMs <= bucketWaitMsMax && Math.max(...tripsMs) <= bucketRatioMax * nearestMs;
}

function sumOf(members: readonly Placed[]): number {
  return members.reduce((sum, { roundTripMs }) => sum + roundTripMs, 0);
}
