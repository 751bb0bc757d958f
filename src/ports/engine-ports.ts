/** The ports that every engine has, and the outlet for its change events. */
import type { ChangeEvent } from "../api/observation.ts";
import type { Clock } from "./clock.ts";
import type { Random } from "./random.ts";
import type { Store } from "./store.ts";
import type { Telemetry } from "./telemetry.ts";

export interface EnginePorts {
  readonly store: Store;
  readonly clock: Clock;
  readonly random: Random;
  readonly telemetry: Telemetry;
}

/** A change event before a stream gives it an id. */
export type ChangeDraft = Omit<ChangeEvent, "id">;

/** Publishes a change event. `make` is called only if a change stream was ever opened. */
export type Publish = (make: () => ChangeDraft | undefined) => void;
