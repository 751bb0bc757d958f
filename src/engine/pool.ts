/**
 * A counting semaphore that limits what the callers of one process hold at once, such as waits or
 * streams. A call that gets no permit is refused; it does not wait.
 *
 * One certificate may hold three quarters of the permits that the others leave. So no certificate
 * can take them all, but many certificates together can. Callers without a certificate are
 * indistinguishable, and may use the whole pool.
 */
import { failure } from "../api/errors.ts";
import type { LockdCall } from "../api/lockd.ts";
import { BusySet } from "../platform/bytes/busy-map.ts";

const certificateShare = 0.75;

/**
 * A stream whose client has read nothing for this long loses its permit to a call that needs it.
 */
const stalledMsMax = 30_000;

export interface PoolLimit {
  readonly size: number;
  /** What is limited, as a plural for the error message: "waiting consumers". */
  readonly what: string;
  readonly code: "overloaded" | "queue_busy" | "throttled" | "index_flush_busy";
  readonly details?: { readonly retryAfterMs: number; readonly qrfState?: string };
}

/** A call with `reader` is a stream, which can lose its permit if the client stalls. */
type PermitRequest = Pick<LockdCall, "caller" | "reader">;

interface StreamPermit extends PermitRequest {
  readonly leave: () => void;
}

export class Pool {
  readonly #limit: PoolLimit;
  /** Permits held by each certificate; undefined stands for all callers without one. */
  readonly #held = new Map<string | undefined, number>();
  readonly #streams = new BusySet<StreamPermit>();
  #used = 0;

  constructor(limit: PoolLimit) {
    this.#limit = limit;
  }

  get used(): number {
    return this.#used;
  }

  /** Takes a permit. @returns an idempotent function that frees it @throws the limit's code */
  take({ caller, reader }: PermitRequest): () => void {
    const identity = caller?.identity;
    if (!this.#hasRoom(identity)) this.#makeRoom(identity);
    let isHeld = true;
    const leave = (): void => {
      if (!isHeld) return;
      isHeld = false;
      this.#count(identity, -1);
      if (permit !== undefined) this.#streams.delete(permit);
    };
    const permit = reader && { caller, reader, leave };
    if (permit !== undefined) this.#streams.add(permit);
    this.#count(identity, 1);
    return leave;
  }

  /** Holds a permit until `items` end or the call is aborted, even if the items are never read. */
  takeFor<Item>(items: AsyncIterable<Item>, call: LockdCall) {
    const { signal } = call;
    const free = this.take(call);
    const leave = (): void => {
      signal?.removeEventListener("abort", leave);
      free();
    };
    signal?.addEventListener("abort", leave);
    if (signal?.aborted === true) leave();
    async function* held(): AsyncGenerator<Item> {
      try {
        yield* items;
      } finally {
        leave();
      }
    }
    return { items: held(), leave };
  }

  #heldBy(identity: string | undefined): number {
    return this.#held.get(identity) ?? 0;
  }

  #count(identity: string | undefined, change: 1 | -1): void {
    const count = this.#heldBy(identity) + change;
    if (count === 0) this.#held.delete(identity);
    else this.#held.set(identity, count);
    this.#used += change;
  }

  #hasRoom(identity: string | undefined): boolean {
    const free = this.#limit.size - this.#used;
    const own = this.#heldBy(identity);
    if (identity === undefined || own === 0) return free > 0;
    return own + 1 <= certificateShare * (own + free);
  }

  /** Ends stalled streams, except those of certificates with fewer permits than `identity`. */
  #makeRoom(identity: string | undefined): void {
    for (const { caller, reader, leave } of this.#streams) {
      if (reader === undefined || reader.stalledMs() < stalledMsMax) continue;
      if (this.#heldBy(caller?.identity) < this.#heldBy(identity)) continue;
      leave();
      reader.breakOff();
      if (this.#hasRoom(identity)) return;
    }
    const { size, what, code, details } = this.#limit;
    const detail =
      this.#used >= size
        ? `the limit of ${size} ${what} is reached`
        : `the certificate ${identity} has ${this.#heldBy(identity)} ${what}, which is its share ` +
          `of the server's limit of ${size}`;
    throw failure(code, detail, details);
  }
}
