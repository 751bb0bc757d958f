/** The seeded bugs in the handling of clock changes. */
import { RecordKind } from "../../../src/engine/records/record-kind.ts";
import { StoreClock } from "../../../src/engine/store-clock/store-clock.ts";
import type { Mutant } from "../mutant.ts";
import { replaced } from "../replaced.ts";

export const clockMutants: readonly Mutant[] = [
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
];
