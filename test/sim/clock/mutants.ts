/** The seeded bugs in the handling of clock changes. */
import path from "node:path";
import { dedupeCodec } from "../../../src/engine/queues/groups-and-dedupe.ts";
import { queueConfigCodec } from "../../../src/engine/queues/queue-config.ts";
import { type Codec, RecordKind } from "../../../src/engine/records/record-kind.ts";
import { StoreClock } from "../../../src/engine/store-clock/store-clock.ts";
import { LeaseClock } from "../../../src/platform/lease-clock.ts";
import type { Mutant } from "../mutant.ts";
import { patchedCopy } from "../patched-source.ts";
import { replaced } from "../replaced.ts";

export interface ClockMutant extends Mutant {
  /** A text in the source of the lease clock, and its replacement. */
  readonly clockPatch?: readonly [from: string, to: string];
}

export async function leaseClockOf(mutant: ClockMutant | undefined): Promise<typeof LeaseClock> {
  if (mutant?.clockPatch === undefined) return LeaseClock;
  const folder = path.join(import.meta.dirname, "../../../src/platform");
  const sources = { folder, roots: ["lease-clock"], isCopied: () => true };
  const copy = await patchedCopy(sources, [["lease-clock", ...mutant.clockPatch]]);
  return copy.LeaseClock as typeof LeaseClock;
}

/** Makes all periods of a kind of record count the time of a power-off, or none. */
function counting<Value>(codec: Codec<Value>, countsDowntime: boolean): () => void {
  const { shiftTimes } = codec;
  const wrong: typeof shiftTimes = (value, shift) =>
    shiftTimes?.(value, (period) => shift({ ...period, countsDowntime })) ?? value;
  Object.assign(codec, { shiftTimes: wrong });
  return () => void Object.assign(codec, { shiftTimes });
}

export const clockMutants: readonly ClockMutant[] = [
  {
    name: "a pause counts as sleep",
    bug: "the uptime is compared with a reading of the steady clock from before it",
    clockPatch: ["        steadyMs = this.#originMs + this.#steadyMs();\n", ""],
  },
  {
    name: "a pause parts two clocks",
    bug: "a wall time from before a pause is paired with an uptime from after it",
    clockPatch: ["attempt === attemptsMax", "attempt === 1"],
  },
  {
    name: "a pause moves the origin",
    bug: "a process that is paused as it starts reads another uptime than all others",
    clockPatch: ["{ length: attemptsMax }", "{ length: 1 }"],
  },
  {
    name: "a restart trusts the wall clock",
    bug: "the last recorded time is not read at startup",
    install: () =>
      replaced(StoreClock, "open", (original) => ({ store, machine }) => {
        const forgetful = Object.create(store, { get: { value: async () => undefined } });
        return original.call(StoreClock, { store: forgetful, machine });
      }),
  },
  {
    name: "a step ends leases",
    bug: "leases that were running when the clock was set are judged by the new time",
    install: () => replaced(RecordKind.prototype, "afterClockSteps", () => (value) => value),
  },
  {
    name: "long windows stand still",
    bug: "a daily job is dropped as a duplicate after the machine was off",
    install: () => counting(dedupeCodec, false),
  },
  {
    name: "short windows run on",
    bug: "a repeat from the outbox is not recognised after the machine was off",
    install: () => counting(dedupeCodec, true),
  },
  {
    name: "a rate stands still",
    bug: "a queue delivers nothing although its period has passed while the machine was off",
    install: () => counting(queueConfigCodec, false),
  },
];
