/**
 * Keeps one client's enqueues for one unique key or group in the order of its calls. Concurrent
 * requests can overtake each other: a large payload takes longer, and a retry comes later. So a
 * batch waits until the earlier ones that share a key or group with it have ended, in whatever way.
 */
import type { TransportCall } from "../../api/transport-call.ts";
import { BusyMap } from "../../platform/bytes/busy-map.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { untilAborted } from "../../platform/pause.ts";
import { limitedSignal } from "../calls/call-options.ts";
import type { OutgoingMessage } from "./enqueue-batches.ts";

/** The place of one batch in the order. */
export interface Place {
  readonly names: Set<string>;
  /** Resolves when the earlier batches have ended; undefined if there are none. */
  readonly ready: Promise<unknown> | undefined;
  /** Resolves when this batch and the earlier ones have ended. */
  readonly ended: Promise<void>;
  /** Call it when the batch has ended, also if that has given up its wait. */
  readonly leave: () => void;
}

export class EnqueueOrder {
  readonly #clock: ClientClock;
  /** By the name of a key or group, its latest batch that has not ended. */
  readonly #latest = new BusyMap<string, Place>();

  constructor(clock: ClientClock) {
    this.#clock = clock;
  }

  /** The latest batches that have one of these names. */
  before(names: Iterable<string>): Place[] {
    return [...new Set([...names].flatMap((name) => this.#latest.get(name) ?? []))];
  }

  /** Takes the place behind those batches. */
  take(names: ReadonlySet<string>): Place {
    const earlier = this.before(names).map(({ ended }) => ended);
    const ready = earlier.length === 0 ? undefined : Promise.all(earlier);
    const { promise: left, resolve: leave } = Promise.withResolvers<void>();
    const ended = Promise.all([ready, left]).then(() => {
      for (const name of place.names) {
        if (this.#latest.get(name) === place) this.#latest.delete(name);
      }
    });
    const place: Place = { names: new Set(), ready, ended, leave };
    this.addNames(place, names);
    return place;
  }

  /** For messages that join a batch. No other batch may have one of their names. */
  addNames(place: Place, names: ReadonlySet<string>): void {
    for (const name of names) {
      place.names.add(name);
      this.#latest.set(name, place);
    }
  }

  /** Waits for the earlier batches. @throws the abort's reason or timeout; nothing was sent then */
  async wait(ready: Promise<unknown>, call: TransportCall): Promise<void> {
    const limit = limitedSignal(this.#clock, call, "enqueue");
    await untilAborted(ready, limit.signal).finally(limit.done);
  }

  /** Resolves when all batches have ended; undefined if they have already. */
  allEnded(): Promise<unknown> | undefined {
    if (this.#latest.size === 0) return undefined;
    return Promise.all([...this.#latest.values()].map(({ ended }) => ended));
  }
}

/** The unique keys and groups of these messages, each with its queue, as the engine tells them. */
export function orderNamesOf(messages: Iterable<OutgoingMessage>): Set<string> {
  const names = new Set<string>();
  for (const { request } of messages) {
    const { unique, group, txnId } = request;
    // The messages of a transaction enter their queue with its commit.
    if (txnId !== undefined || !(unique || group)) continue;
    const ofQueue = queueNameOf(request);
    if (unique) names.add(`${ofQueue}\nunique ${String(unique).trim()}`);
    if (group) names.add(`${ofQueue}\ngroup ${String(group).trim()}`);
  }
  return names;
}

/** The same for all spellings of a queue. */
export function queueNameOf({ namespace = "", queue = "" }: OutgoingMessage["request"]): string {
  return `${String(namespace).trim()}\n${String(queue).trim()}`.toLowerCase();
}
