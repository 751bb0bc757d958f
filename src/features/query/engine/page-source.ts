/** Where a query gets its keys from, a page at a time: the records themselves, or an index. */

import { recordName } from "../../../engine/keys/key-record.ts";
import { callStore, engineErrorOf } from "../../../engine/store-failure.ts";
import { byBytes } from "../../../platform/bytes/buffers.ts";
import { type Store, StoreFailure } from "../../../ports/store.ts";
import type { CandidatePage, CandidateQuery, IndexStand, NamespaceIndex } from "./candidates.ts";

/**
 * Records a scan reads at once. With states of the largest inline size, committed and staged, that
 * is 2 MiB; a page of small ones takes well under a millisecond to read.
 */
const scanPageRecords = 128;

/**
 * Max candidate records read at once, the same as for a scan. The first read is limited to the
 * query's page size, because most candidates of a good index match.
 */
const candidateRecordsMax = 128;

/** Keys an index is asked for at once. */
const candidatePageKeys = 128;

export interface PageEntry {
  readonly key: string;
  readonly record: Uint8Array;
}

interface SourcePage {
  readonly entries: readonly PageEntry[];
  readonly more: boolean;
}

export interface PageSource {
  /** The index's status at the first lookup; undefined for a scan. */
  readonly stand?: IndexStand | undefined;
  /** Keys in byte order strictly after `after`. A page without entries is the last. */
  page(after: string | undefined, signal: AbortSignal | undefined): Promise<SourcePage>;
}

/** Every record of the namespace, bypassing the cache so that a scan evicts nothing. */
export function scanSource(store: Store, namespace: string): PageSource {
  const prefix = recordName(namespace, "");
  return {
    page: async (after) => {
      const { objects, more } = await callStore(() =>
        store.scan(prefix, { limit: scanPageRecords, after: prefix + (after ?? "") }),
      );
      const entries = objects.map(({ name, bytes }) => ({
        key: name.slice(prefix.length),
        record: bytes,
      }));
      return { entries, more };
    },
  };
}

/** False if the disk has no room to update the index; a scan finds the same documents. */
export async function flushUnlessFull(
  index: NamespaceIndex,
  namespace: string,
  signal: AbortSignal | undefined,
): Promise<boolean> {
  try {
    await index.flush(namespace, signal);
    return true;
  } catch (error) {
    if (error instanceof StoreFailure && error.kind === "full") return false;
    throw engineErrorOf(error);
  }
}

/** The index's candidates, each with its current record so that the match can be verified. */
export class IndexSource implements PageSource {
  stand: IndexStand | undefined;
  readonly #index: NamespaceIndex;
  readonly #store: Store;
  readonly #query: Pick<CandidateQuery, "namespace" | "selector">;
  /** Candidate keys in byte order; they may be as stale as the index. */
  #keys: readonly string[] = [];
  #records: CandidatePage["records"];
  #moreKeys = true;
  /** Records to read next: at first the query's limit plus one, to see whether more follow. */
  #count: number;

  /** `request.limit`: rows of the query's page. */
  constructor(
    index: NamespaceIndex,
    store: Store,
    request: Pick<CandidateQuery, "namespace" | "selector" | "limit">,
  ) {
    this.#index = index;
    this.#store = store;
    this.#query = request;
    this.#count = Math.min(request.limit + 1, candidateRecordsMax);
  }

  async page(after: string | undefined, signal: AbortSignal | undefined): Promise<SourcePage> {
    for (;;) {
      signal?.throwIfAborted();
      const keys = await this.#keysAfter(after, signal);
      const some = keys.slice(0, this.#count);
      if (some.length === 0) return { entries: [], more: false };
      const more = keys.length > some.length || this.#moreKeys;
      const known = this.#records;
      const names = known ? [] : some.map((key) => recordName(this.#query.namespace, key));
      const found = known ? [] : await callStore(() => this.#store.getMany(names, signal));
      const entries = some
        .map((key, at) => ({ key, record: known ? known.get(key) : found[at]?.bytes }))
        .filter((entry): entry is PageEntry => entry.record !== undefined);
      this.#count = candidateRecordsMax;
      if (entries.length > 0 || !more) return { entries, more };
      after = some.at(-1);
    }
  }

  /** The buffered candidates after a key; fetches more from the index when none are left. */
  async #keysAfter(
    after: string | undefined,
    signal: AbortSignal | undefined,
  ): Promise<readonly string[]> {
    if (after !== undefined) {
      const at = this.#keys.findIndex((key) => byBytes(key, after) > 0);
      this.#keys = at === -1 ? [] : this.#keys.slice(at);
    }
    while (this.#keys.length === 0 && this.#moreKeys) {
      const { namespace, selector } = this.#query;
      const query = { namespace, selector, after, limit: candidatePageKeys, signal };
      const { keys, records, more, stand } = await callStore(() => this.#index.candidates(query));
      this.#records = records;
      this.stand ??= stand;
      this.#keys = keys;
      this.#moreKeys = more && keys.length > 0;
    }
    return this.#keys;
  }
}
