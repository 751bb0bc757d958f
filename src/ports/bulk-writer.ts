/** Fills a store that has no other users, with several writes in flight at once. */
import {
  type BatchStep,
  batchBytesMax,
  batchStepsMax,
  nameBytesMax,
  type Store,
  StoreFailure,
  unknownOutcomeText,
} from "./store.ts";

/** Attempts to write a batch whose outcome is unknown; the steps are idempotent. */
const attemptsMax = 5;

/** Max writes in flight, and max bytes in them. */
const writesMax = 32;
const bytesMax = 16 * 1024 * 1024;

/** A larger body is streamed without concurrency: its transfer takes longer than the round trip. */
const heldBodyBytesMax = 1024 * 1024;

/** Between two flushes, writes may land in any order. A failure is thrown by a later call. */
export class BulkWriter {
  readonly #store: Store;
  readonly #running = new Set<Promise<void>>();
  #runningBytes = 0;
  #failed: { readonly error: unknown } | undefined;
  #steps: BatchStep[] = [];
  #stepBytes = 0;

  constructor(store: Store) {
    this.#store = store;
  }

  /** @throws StoreFailure */
  async add(step: BatchStep): Promise<void> {
    checkName(step.name);
    const bytes = step.kind === "put" ? step.bytes.length : 0;
    const isFull = this.#steps.length === batchStepsMax || this.#stepBytes + bytes > batchBytesMax;
    if (isFull) await this.#sendSteps();
    this.#steps.push(step.kind === "put" ? { ...step, adds: "data" } : step);
    this.#stepBytes += bytes;
  }

  /** Reads the chunks to their end. @throws StoreFailure, and what the chunks throw */
  async addBody(name: string, size: number, chunks: AsyncIterable<Uint8Array>): Promise<void> {
    checkName(name);
    if (size > heldBodyBytesMax) {
      await this.#store.putStream(name, chunks);
      return;
    }
    const held: Uint8Array[] = [];
    for await (const chunk of chunks) held.push(Buffer.from(chunk));
    async function* again(): AsyncGenerator<Uint8Array> {
      yield* held;
    }
    await this.#start(size, () => this.#store.putStream(name, again()));
  }

  /** Everything added so far is durable when it resolves. @throws StoreFailure */
  async flush(): Promise<void> {
    await this.#sendSteps();
    await this.idle();
    if (this.#failed !== undefined) throw this.#failed.error;
  }

  /** Waits for the writes in flight. Await it before others use the store, also after a failure. */
  async idle(): Promise<void> {
    await Promise.all(this.#running);
  }

  async #sendSteps(): Promise<void> {
    const steps = this.#steps;
    const bytes = this.#stepBytes;
    this.#steps = [];
    this.#stepBytes = 0;
    if (steps.length > 0) await this.#start(bytes, () => this.#apply(steps));
  }

  async #start(bytes: number, write: () => Promise<unknown>): Promise<void> {
    while (this.#running.size >= writesMax || this.#runningBytes > this.#bytesMax()) {
      await Promise.race(this.#running);
    }
    if (this.#failed !== undefined) throw this.#failed.error;
    const running: Promise<void> = write()
      .catch((error: unknown) => {
        this.#failed ??= { error };
      })
      .then(() => {
        this.#running.delete(running);
        this.#runningBytes -= bytes;
      });
    this.#running.add(running);
    this.#runningBytes += bytes;
  }

  /** Writes in flight take more space than stored ones, so a small disk gets fewer of them. */
  #bytesMax(): number {
    const leftBytes = this.#store.space?.().leftBytes ?? Number.POSITIVE_INFINITY;
    return Math.min(bytesMax, Math.max(0, leftBytes / 8));
  }

  async #apply(steps: readonly BatchStep[]): Promise<void> {
    for (let attempt = 1; ; attempt += 1) {
      const result = await this.#store.apply(steps);
      if (result.kind === "applied") return;
      if (attempt < attemptsMax) continue;
      const cause = result.kind === "unknown" ? result.cause : undefined;
      const detail = unknownOutcomeText(this.#store.label, cause);
      throw new StoreFailure("unavailable", detail, { cause });
    }
  }
}

/** Names come from a backup file, and a store would write an overlong one as a damaged frame. */
function checkName(name: string): void {
  if (Buffer.byteLength(name) <= nameBytesMax) return;
  throw new StoreFailure("too_large", `a name is longer than ${nameBytesMax} bytes`);
}
