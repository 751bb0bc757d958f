/** Load shedding as pure functions: from a reading to a state, and from both to a delay. */
import type { QrfState } from "../../api/observation.ts";
import type { LoadClass } from "./calls-in-flight.ts";

/** The measures that can have a limit, in the order of checking, with their names in `reason`. */
const reasonNames = {
  queue: "queue_inflight",
  consumer: "queue_consumer",
  lock: "lock_inflight",
  query: "query_inflight",
  memoryPercent: "memory",
  rssBytes: "memory",
  swapPercent: "swap",
  swapBytes: "swap",
  cpuPercent: "cpu",
  loadMultiplier: "load",
} as const;

export type Measure = keyof typeof reasonNames;

const measures = Object.keys(reasonNames) as Measure[];

/** The measures that concern all classes of calls alike. */
const machineMeasures = measures.slice(measures.indexOf("memoryPercent"));

/** `queue` counts producers, consumers and acks together. */
export type Reading = Readonly<Record<Measure | "producer", number>>;

/** A limit is exceeded at its value and above; 0 means no limit. */
export type Limits = Readonly<Record<Measure, { readonly soft: number; readonly hard: number }>>;

export interface SheddingStatus {
  readonly state: QrfState;
  readonly reason: string;
  /** The measure that `reason` names, if any. */
  readonly measure?: Measure;
  /** Healthy readings in a row. */
  readonly healthy: number;
}

export const disengaged: SheddingStatus = { state: "disengaged", reason: "", healthy: 0 };

/** Base delays in milliseconds. */
export type Delays = Readonly<Record<Exclude<QrfState, "disengaged">, number>>;

const delayMsMin: Delays = { soft_arm: 2, engaged: 10, recovery: 5 };

/** The status after a reading; a state relaxes after `recoverySamples` healthy ones in a row. */
export function nextStatus(
  status: SheddingStatus,
  reading: Reading,
  limits: Limits,
  recoverySamples: number,
): SheddingStatus {
  for (const level of ["hard", "soft"] as const) {
    const measure = measures.find((one) => reaches(reading[one], limits[one][level]));
    if (measure === undefined) continue;
    if (level === "soft" && status.state === "engaged") return { ...status, healthy: 0 };
    const reason = `${reasonNames[measure]}_${level}`;
    return { state: level === "hard" ? "engaged" : "soft_arm", reason, measure, healthy: 0 };
  }
  if (status.state === "disengaged") return status;
  const isHealthy = measures.every((measure) => hasRoom(measure, reading, limits[measure].soft));
  const healthy = isHealthy ? status.healthy + 1 : 0;
  if (healthy < recoverySamples) return { ...status, healthy };
  return status.state === "engaged"
    ? { state: "recovery", reason: "metrics recovering", healthy: 0 }
    : { state: "disengaged", reason: "metrics stabilised", healthy: 0 };
}

const reaches = (value: number, limit: number): boolean => limit > 0 && value >= limit;

/** Whether a measure is far enough below its soft limit for the state not to flap. */
function hasRoom(measure: Measure, reading: Reading, soft: number): boolean {
  const value = reading[measure];
  if (soft === 0) return true;
  if (measure.endsWith("Percent")) return value <= Math.max(0, soft - 10);
  if (measure === "queue" && reading.producer === 0) return value <= soft;
  return value <= Math.max(1, soft / 2);
}

/** Whether calls of a class are paced in `state`. */
export function isPaced(
  load: LoadClass,
  state: QrfState,
  reading: Reading,
  limits: Limits,
): boolean {
  if (state === "disengaged") return false;
  const over = (measure: Measure, level: "soft" | "hard"): boolean =>
    reaches(reading[measure], limits[measure][level]);
  const exceeded = (measure: Measure): boolean => over(measure, "soft") || over(measure, "hard");
  const { producer, consumer } = reading;
  if (load === "consumer" || load === "ack") {
    if (over("consumer", "hard") || (over("consumer", "soft") && producer <= consumer)) return true;
    return state !== "soft_arm" && over("queue", "soft") && consumer > producer && producer > 0;
  }
  const own = load === "producer" ? "queue" : load;
  const dominates = reading[own] === Math.max(reading.queue, reading.lock, reading.query);
  return exceeded(own) || (dominates && machineMeasures.some(exceeded));
}

/** The delay of a paced call: it grows from a tenth of the base at the soft limit to all of it. */
export function delayMsOf(
  load: LoadClass,
  { state, measure }: SheddingStatus,
  reading: Reading,
  { limits, delaysMs }: { readonly limits: Limits; readonly delaysMs: Delays },
): number {
  if (state === "disengaged") return 0;
  // Consumers empty the queues, so they never get the longest delay.
  const isConsuming = load === "consumer" || load === "ack";
  const baseMs = delaysMs[isConsuming && state === "engaged" ? "recovery" : state];
  let share = 1;
  if (measure !== undefined) {
    const { soft, hard } = limits[measure];
    if (hard > soft) share = Math.min(1, Math.max(0.1, (reading[measure] - soft) / (hard - soft)));
  }
  return Math.max(delayMsMin[state], baseMs * share);
}
