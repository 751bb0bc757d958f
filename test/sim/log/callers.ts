/** What is done with one open store: reads, batches and bodies, each reported to the oracle. */

import type { LogStore } from "../../../src/features/shared-log/storage/log/log-store.ts";
import type { Replica } from "../../../src/features/shared-log/storage/log/replica.ts";
import {
  type BatchStep,
  LogOwned,
  type Precondition,
  type StoredObject,
  StoreFailure,
  type VersionTag,
  type WriteBatch,
} from "../../../src/ports/store.ts";
import { wholeBody } from "../response.ts";
import type { Rng } from "../rng.ts";
import { shortTimes } from "./log-faults.ts";
import type { Violate } from "./log-truth.ts";
import { bodyIn, keys, type Oracle, textOf } from "./oracle.ts";

export interface CallerDependencies {
  readonly store: LogStore;
  readonly replica: Replica;
  /** The store expects `catchUp` at the start of each call. */
  readonly catchesUp: boolean;
  readonly oracle: Oracle;
  readonly rng: Rng;
  readonly violate: Violate;
  readonly note: (text: string) => void;
  /** True while an owner's reads may rightly be stale, because its clocks have stopped. */
  readonly isExcused: () => boolean;
  /** True if the store may have lost frames that this instance has read or written. */
  readonly hasFailedOver: () => boolean;
  readonly pause: (delayMs: number) => Promise<void>;
  readonly newName: () => string;
}

type ReadResults = readonly (StoredObject | undefined)[];

/** True for a failure that any call may have; all others are bugs. */
export function isExpected(error: unknown): boolean {
  return error instanceof StoreFailure && error.kind !== "corrupt";
}

export class Callers {
  readonly #dependencies: CallerDependencies;
  /** Bodies that a batch is still to name. */
  readonly #uploads = new Set<string>();
  #seen: ReadResults = [];
  #timeMs = 0;

  constructor(dependencies: CallerDependencies) {
    this.#dependencies = dependencies;
  }

  /** One call of any kind. Never rejects. */
  call(): Promise<void> {
    const { rng, store } = this.#dependencies;
    const own = store.capabilities.exclusive ? 1 : 0;
    const weights = {
      read: 4,
      write: 8,
      upload: 1.5,
      download: 1,
      readFromCache: 4 * own,
      sweep: own,
    };
    return this.checked(() => this[rng.weighted(weights)]());
  }

  /** Never rejects. */
  async checked(call: () => Promise<unknown>): Promise<void> {
    const { store, violate, note } = this.#dependencies;
    try {
      await call();
    } catch (error) {
      note(`fails: ${String(error)}`);
      if (!isExpected(error)) violate("L09 failures", String(error));
    }
    const timeMs = store.log.clock.wallMs();
    if (timeMs < this.#timeMs) violate("L08 time", "the log's clock went back");
    this.#timeMs = timeMs;
  }

  async read(): Promise<ReadResults> {
    const since = await this.#begin();
    return this.#recordRead(await this.#dependencies.store.getMany(keys), since);
  }

  /**
   * An owner's engine reads from its cache, and only checks with the store that its lease is valid.
   */
  async readFromCache(): Promise<void> {
    const since = this.#since();
    await this.#dependencies.store.log.catchUp();
    this.#recordRead(this.#dependencies.replica.getMany(keys), since);
  }

  async write(): Promise<boolean> {
    const { rng, oracle } = this.#dependencies;
    const observed = keys.map((key) => oracle.observedTag(key));
    const tags = rng.chance(0.5) ? observed : this.#seen.map((object) => object?.tag);
    const first = rng.below(3);
    const keyIndexes = rng.chance(0.4) ? [first, (first + 1) % 3] : [first];
    const step = (id: string, keyIndex: number): BatchStep => {
      const name = keys[keyIndex] as string;
      const when = rng.chance(0.3) ? ({ kind: "any" } as const) : unchanged(tags[keyIndex]);
      if (keyIndex !== first && rng.chance(0.5)) return { kind: "delete", name, when };
      return { kind: "put", name, bytes: Buffer.from(id), when };
    };
    return this.#apply((id) => keyIndexes.map((keyIndex) => step(id, keyIndex)));
  }

  /** Writes many frames. Most change one key, so that the others keep their earlier changes. */
  async burst(frames: number): Promise<void> {
    const { store, rng } = this.#dependencies;
    for (let left = frames; left > 0; left -= 1) {
      if (rng.chance(0.04)) await this.write();
      await this.#apply((id) => [
        { kind: "put", name: "a", bytes: Buffer.from(id), when: { kind: "any" } },
      ]);
    }
    if (store.capabilities.exclusive) await this.sweep();
  }

  /**
   * Replaces the file's body, sometimes so slowly that others take the upload for abandoned.
   * @param meanwhile runs between the upload and the batch that names it
   */
  async upload(meanwhile = (): Promise<void> => this.#dawdle()): Promise<void> {
    const { store, newName } = this.#dependencies;
    const name = newName();
    async function* source(): AsyncGenerator<Uint8Array> {
      yield Buffer.from(name);
    }
    this.#uploads.add(name);
    try {
      await this.#begin();
      await store.putStream(name, source());
      await meanwhile();
      const old = (await this.read()).at(-1);
      const when = unchanged(old?.tag);
      const isNamed = await this.#apply((id) => [
        { kind: "put", name: "file", bytes: Buffer.from(`${id} ${name}`), when },
      ]);
      const replaced = bodyIn(textOf(old?.bytes));
      if (isNamed && replaced !== undefined) await store.deleteStream(replaced);
    } finally {
      this.#uploads.delete(name);
    }
  }

  async download(): Promise<void> {
    const { store, oracle, violate } = this.#dependencies;
    const name = bodyIn(textOf((await this.read()).at(-1)?.bytes));
    if (name === undefined) return;
    const stream = await store.getStream(name);
    const bytes = await (stream && wholeBody(stream.body))?.catch((error: unknown) => {
      if (isExpected(error)) throw error;
    });
    if (textOf(bytes ?? undefined) === name || oracle.namedBody !== name) return;
    if (this.#dependencies.hasFailedOver()) return;
    violate("L07 bodies", `${name} cannot be read while a key names it`);
  }

  /** An owner's engine deletes all bodies that neither a key nor a call of its own needs. */
  async sweep(): Promise<void> {
    const { store } = this.#dependencies;
    const { names } = await store.listStreams("", { limit: 100 });
    const idle = names.filter((name) => !this.#uploads.has(name));
    const named = bodyIn(textOf((await this.read()).at(-1)?.bytes));
    for (const name of idle) if (name !== named) await store.deleteStream(name);
  }

  async #dawdle(): Promise<void> {
    const { rng, pause } = this.#dependencies;
    for (let polls = rng.chance(0.25) ? rng.below(14) : 0; polls > 0; polls -= 1) {
      await pause(shortTimes.trustMs / 3);
      await this.read().catch((error: unknown) => {
        if (!(error instanceof LogOwned)) throw error;
      });
    }
  }

  async #apply(make: (id: string) => WriteBatch): Promise<boolean> {
    const { store, oracle, note } = this.#dependencies;
    const since = await this.#begin();
    const attempt = oracle.attempt(make, store.capabilities.exclusive);
    note(`sends ${attempt.id}: ${attempt.batch.map(({ name, when }) => `${name} ${when.kind}`)}`);
    const result = await store.apply(attempt.batch).catch((error: unknown) => {
      oracle.checkResult(attempt, undefined, since());
      throw error;
    });
    note(`${attempt.id} ${result.kind}`);
    if (!this.#dependencies.hasFailedOver()) oracle.checkResult(attempt, result, since());
    return result.kind === "applied";
  }

  async #begin(): Promise<() => number> {
    const since = this.#since();
    const { catchesUp, store, rng } = this.#dependencies;
    // A deferred call must be right whatever it does next, so reads defer too.
    if (catchesUp && !(rng.chance(0.5) && store.log.deferCatchUp())) await store.log.catchUp();
    return since;
  }

  /** The oldest version that a call that begins now may return. */
  #since(): () => number {
    const { oracle, store, isExcused } = this.#dependencies;
    const { observed } = oracle;
    return () => (store.capabilities.exclusive && isExcused() ? 0 : observed);
  }

  #recordRead(found: ReadResults, since: () => number): ReadResults {
    this.#dependencies.note(`reads ${found.map((one) => one?.tag ?? "-")}`);
    if (!this.#dependencies.hasFailedOver()) this.#dependencies.oracle.read(found, since());
    this.#seen = found;
    return found;
  }
}

function unchanged(tag: VersionTag | undefined): Precondition {
  return tag === undefined ? { kind: "absent" } : { kind: "tag", tag };
}
