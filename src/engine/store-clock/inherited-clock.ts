/**
 * The clock of a shared log that was converted from a directory with a clock of its own. The times
 * in its records are by that clock, which may have been ahead or behind, and may have stepped. The
 * first process to open the log stores the offset between the two clocks, and all processes use it.
 */
import { failure } from "../../api/errors.ts";
import type { Clock, ClockStep, Instant, MachineClock } from "../../ports/clock.ts";
import { type Store, unknownOutcomeText } from "../../ports/store.ts";
import { callStore } from "../store-failure.ts";
import {
  advanceReading,
  decodeStoreTime,
  encodeStoreTime,
  mayStepBack,
  type StoreTime,
  slewRate,
  stepMsMin,
  stepReading,
  storeTimeName,
} from "./readings.ts";

/** Stored as the boot id of a reading whose wall time is that of the log. */
const onTheLog = "log";

const attemptsMax = 5;

interface Clocks {
  readonly store: Store;
  readonly machine: MachineClock;
  readonly log: Clock;
}

/** The log's own clock if it inherited none. @throws store errors */
export async function inheritedClock(clocks: Clocks): Promise<Clock> {
  const { store, log } = clocks;
  let why = "";
  for (let attempt = 0; attempt < attemptsMax; attempt += 1) {
    const stored = await callStore(() => store.get(storeTimeName));
    const last = stored && decodeStoreTime(stored.bytes);
    if (stored === undefined || last === undefined) return log;
    if (last.boot === onTheLog) return convergingClock(last, log);
    const bytes = encodeStoreTime(await convertReading(last, clocks));
    const when = { kind: "tag", tag: stored.tag } as const;
    const step = { kind: "put", name: storeTimeName, bytes, when } as const;
    const result = await callStore(() => store.apply([step]));
    if (result.kind === "unknown") why = `: ${unknownOutcomeText(store.label, result.cause)}`;
  }
  throw failure("store_unavailable", `${store.label}: its clock could not be written${why}`);
}

async function convertReading(
  last: StoreTime,
  { store, machine, log }: Clocks,
): Promise<StoreTime> {
  const time = { ...advanceReading(last, machine.read()), boot: onTheLog, wallMs: log.wallMs() };
  const behindMs = time.wallMs - time.storeMs;
  const steps = behindMs > stepMsMin || (await callStore(() => mayStepBack(store, -behindMs)));
  return steps ? stepReading(time, behindMs) : time;
}

/** Approaches the log's time as slowly as a store's own clock approaches the wall clock. */
function convergingClock({ wallMs, storeMs, steps }: StoreTime, log: Clock): Clock {
  const leadMs = storeMs - wallMs;
  const timeAt = (logMs: number): Instant => {
    const leftMs = Math.max(0, Math.abs(leadMs) - Math.max(0, logMs - wallMs) * slewRate);
    return Math.floor(logMs + Math.sign(leadMs) * leftMs) as Instant;
  };
  const converted = (step: ClockStep): ClockStep => {
    const atMs = timeAt(step.atMs);
    return { ...step, atMs, byMs: timeAt(step.atMs + step.byMs) - atMs };
  };
  return {
    get steps() {
      return [...steps, ...(log.steps ?? []).map(converted)];
    },
    wallMs: () => timeAt(log.wallMs()),
    monotonicMs: () => log.monotonicMs(),
    schedule: (delayMs, run) => log.schedule(delayMs, run),
  };
}
