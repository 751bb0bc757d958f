/**
 * A seeded bug, injected between the engine and its ports or in front of it; the product has no
 * switch for it. `install` patches an engine method and returns a function that restores it.
 */
import type { ServedLockd } from "../../src/api/lockd.ts";
import type { Engine } from "../../src/engine/engine.ts";
import type { Clock } from "../../src/ports/clock.ts";
import type { Store } from "../../src/ports/store.ts";
import type { Patch } from "./patched-source.ts";
import type { StoreTruth } from "./store-truth.ts";

export interface Mutant {
  readonly name: string;
  /** What a developer could have got wrong. */
  readonly bug: string;
  readonly store?: (store: Store, truth: StoreTruth) => Store;
  readonly clock?: (clock: Clock) => Clock;
  readonly lockd?: (engine: Engine, truth: StoreTruth) => ServedLockd;
  /** Changes to the source, for code that is no method. `withPatchedEngine` makes `Engine` of them. */
  readonly enginePatches?: readonly Patch[];
  readonly Engine?: typeof Engine;
  readonly install?: () => () => void;
}
