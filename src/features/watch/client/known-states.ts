/**
 * The states that a watch knows. After a break, the server reads the store and sends every state
 * again. Only those that differ are news, whether their version is higher or, after a restore or a
 * loss of writes, lower.
 */
import { parseDecimal } from "../../../api/decimals.ts";
import { isQueueKey } from "../../../api/names.ts";
import type { ChangeEvent, ChangesRequest } from "../../../api/observation.ts";

/** Keys whose state is remembered; beyond that, duplicates are possible. */
const knownKeysMax = 100_000;

interface KnownState extends Pick<ChangeEvent, "namespace" | "key" | "version" | "stateEtag"> {
  /** The last reading of the store that has found the key. */
  readonly reading: number;
  /** True if the state was found at the start, and has not been reported. */
  readonly isSilent: boolean;
}

export class KnownStates {
  /** By namespace and key. */
  readonly #states = new Map<string, KnownState>();
  #reading = 0;
  /** Until the watch is ready, the versions up to this one are remembered without an event. */
  #silentUpTo: number;

  /** @throws invalid_version */
  constructor({ fromVersion, after }: ChangesRequest) {
    const given = parseDecimal(fromVersion, "invalid_version", "the version");
    this.#silentUpTo = given ?? (after ? 0 : Number.POSITIVE_INFINITY);
  }

  /** To be called for each stream that is opened. */
  beginReading(): void {
    this.#reading += 1;
  }

  /** The events to report for this one. */
  *news(event: ChangeEvent): Generator<ChangeEvent> {
    if (event.kind === "missed") this.beginReading();
    if (event.kind === "ready") {
      this.#silentUpTo = 0;
      if (event.coalesced) yield* this.#vanished(event);
    }
    const isState = event.kind === "state_committed" || event.kind === "state_removed";
    if (!isState || this.#isNew(event)) yield event;
  }

  #isNew({ namespace, key, version = 0, stateEtag, coalesced }: ChangeEvent): boolean {
    const name = `${namespace}/${key}`;
    const known = this.#states.get(name);
    // A stream that is resumed may send the commits that a reading has already shown.
    if (!coalesced && version < (known?.version ?? 0)) return false;
    const isSame = version === known?.version && stateEtag === known.stateEtag;
    // The first reading may have found a commit from after the start, whose own event follows.
    const isSilent = known ? isSame && known.isSilent && !!coalesced : version <= this.#silentUpTo;
    if (known !== undefined || this.#states.size < knownKeysMax) {
      const reading = this.#reading;
      this.#states.set(name, { namespace, key, version, stateEtag, reading, isSilent });
    }
    return !isSilent && (!isSame || known.isSilent);
  }

  /** Removals for the keys that a whole reading has not found. */
  *#vanished({ id, atUnixMs }: ChangeEvent): Generator<ChangeEvent> {
    for (const [name, { namespace, key = "", stateEtag, reading }] of this.#states) {
      if (reading === this.#reading) continue;
      this.#states.delete(name);
      // The state of a message goes with its message, which is no event of the key.
      if (stateEtag === undefined || isQueueKey(key)) continue;
      yield { id, kind: "state_removed", atUnixMs, namespace, key, version: 0, coalesced: true };
    }
  }
}
