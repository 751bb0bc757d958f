/**
 * The index of an encrypted store in a process that is not a server. Loading it takes longer than
 * most queries do, so the process scans at first. Once it has scanned a lot, the index is loaded or
 * built in the background and takes over, in the middle of a query if need be.
 *
 * What other processes publish does not reach this copy, so every lookup catches up first. Either
 * way a query sees all commits.
 */
import type { CandidatePage, CandidateQuery } from "../../engine/query/candidates.ts";
import { unpublished } from "./index-thread.ts";
import type { SealedTermStore } from "./sealed-term-store.ts";
import { StoreIndex, type StoreIndexParts } from "./store-index.ts";

/** Scanning this many keys takes about as long as starting the worker thread. */
export const scannedKeysMax = 5_000;

/** A lookup waits for at most this many changes to be indexed; with more, it scans meanwhile. */
const awaitedChangesMax = 256;

type Parts = StoreIndexParts & { readonly terms: SealedTermStore };

export class OnDemandIndex extends StoreIndex {
  readonly isAlwaysCurrent = true;
  readonly #parts: Parts;
  /** Since the last attempt to catch up in the background. */
  #scannedKeys = 0;
  #isCatchingUp = false;

  constructor(parts: Parts) {
    super(parts);
    this.#parts = parts;
  }

  override async candidates(query: CandidateQuery): Promise<CandidatePage> {
    if (await this.#caughtUp(query)) return super.candidates(query);
    const page = await this.everyKey(query, { ...unpublished, pending: 0 });
    this.#scannedKeys += page.keys.length;
    if (this.#scannedKeys > scannedKeysMax && !this.#isCatchingUp) {
      this.#catchUpInBackground(query.namespace);
    }
    return page;
  }

  /** Does not wait for the background work; the next process continues from its snapshot. */
  override async close(): Promise<void> {
    await this.#parts.terms.interrupt();
    await super.close();
  }

  /** Catches up if that is quick. */
  async #caughtUp({ namespace, signal }: CandidateQuery): Promise<boolean> {
    const { store, terms } = this.#parts;
    const { cursor } = terms.position;
    if (cursor === undefined || this.#isCatchingUp) return false;
    try {
      const changes = await store.changesSince?.(cursor, awaitedChangesMax);
      if (changes === undefined || changes.more) return false;
      if (changes.objects.length > 0) await this.flush(namespace, signal);
      return true;
    } catch {
      // A scan needs no index, and reports the failure if it is the store's.
      signal?.throwIfAborted();
      return false;
    }
  }

  #catchUpInBackground(namespace: string): void {
    this.#isCatchingUp = true;
    const ended = (): void => {
      this.#isCatchingUp = false;
      this.#scannedKeys = 0;
    };
    this.flush(namespace).then(ended, ended);
  }
}
