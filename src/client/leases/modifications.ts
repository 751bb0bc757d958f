import { RecentMap } from "../../platform/bytes/recent-map.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { KeyTurns } from "./key-turns.ts";

/** The state of a key as this client has seen it last. */
export interface SeenState {
  readonly version: number;
  readonly etag: string | undefined;
  /** The JSON; undefined if there is no state, or if it is too large for a `replace`. */
  readonly text: string | undefined;
  /** The id with which this client has committed the version, until a request takes it over. */
  id?: string | undefined;
}

const statesBytesMax = 4 * 1024 * 1024;

/** What the calls of `modify` in one client share. */
export class Modifications {
  readonly turns: KeyTurns;
  readonly states = new RecentMap<SeenState>(statesBytesMax, ({ text = "" }) => 200 + text.length);
  /** Until this time the server counts as one that does not know `replace`. */
  oldServerUntilMs = Number.NEGATIVE_INFINITY;

  constructor(clock: ClientClock) {
    this.turns = new KeyTurns(clock);
  }
}
