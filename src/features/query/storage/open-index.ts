/** Chooses the query index for a store: a SQLite file, an encrypted index in memory, or none. */
import { namespaceOfRecord } from "../../../engine/keys/key-record.ts";
import { untilAborted } from "../../../platform/pause.ts";
import { unasked, within } from "../../../ports/clock.ts";
import { parseStoreUrl } from "../../../storage/store-url.ts";
import type { CandidatePage, CandidateQuery } from "../engine/candidates.ts";
import { EncryptedTermStore } from "./encrypted-term-store.ts";
import type { IndexLimits } from "./index-messages.ts";
import { SqliteTermStore } from "./sqlite-term-store.ts";
import { StoreIndex, type StoreIndexDependencies } from "./store-index.ts";
import {
  type BatchOutcome,
  type LookupResult,
  type Publication,
  type RecordBatch,
  type TermStore,
  unpublished,
} from "./term-store.ts";

interface OpenIndexOptions extends Omit<StoreIndexDependencies, "terms"> {
  /** The index of a disk store lives in its directory. */
  readonly storeUrl: string;
  /** For the index of an encrypted store; the defaults suit the machine. */
  readonly limits?: Partial<IndexLimits> | undefined;
}

export function openIndex(options: OpenIndexOptions): StoreIndex {
  const directory = directoryOf(options);
  // Without terms there is no background publishing: an explicit flush does all the work.
  if (directory === undefined) {
    return new StoreIndex({ ...options, publishes: false, terms: new EveryKey() });
  }
  const index = indexOnDisk(options, directory, () => index.noteDamage());
  return index;
}

/** On a shared log only a server keeps an index, beside its cache. Commands scan. */
function directoryOf({ store, storeUrl, publishes }: OpenIndexOptions): string | undefined {
  if (store.log !== undefined) return publishes ? store.log.cache?.directory : undefined;
  const url = parseStoreUrl(storeUrl);
  return url.kind === "disk" ? url.directory : undefined;
}

function indexOnDisk(options: OpenIndexOptions, directory: string, onLost: () => void): StoreIndex {
  const { store, limits, publishes } = options;
  const openState = store.log && ((name: string) => store.getStream(name));
  if (store.encryption === undefined) {
    const terms = new SqliteTermStore(directory, onLost, openState);
    return new (publishes ? StoreIndex : InlineIndex)({ ...options, terms });
  }
  const { keys } = store.encryption;
  const encryption = { keys, limits };
  const terms = new EncryptedTermStore({ ...options, directory, onLost, encryption, openState });
  return new (publishes ? StoreIndex : OnDemandIndex)({ ...options, terms });
}

/** The query engine of namespaces that have not configured one. */
export function queryEngineDefault(storeUrl: string): "index" | "scan" {
  return parseStoreUrl(storeUrl).kind === "memory" ? "scan" : "index";
}

/**
 * An index without a directory. It keeps no terms, so every key is a candidate and queries scan. It
 * still counts publications, so that responses look the same as with a real index.
 */
export class EveryKey implements TermStore {
  readonly #publications = new Map<string, Publication>();
  readonly #rebuilding = new Set<string>();
  #cursor: string | undefined;

  async cursor(): Promise<string | undefined> {
    return this.#cursor;
  }

  async apply({ records, since, cursor, nowMs }: RecordBatch): Promise<BatchOutcome> {
    if (since !== this.#cursor) return "overtaken";
    this.#cursor = cursor;
    for (const namespace of new Set(records.map(({ name }) => namespaceOfRecord(name)))) {
      const { seq } = await this.status(namespace);
      this.#publications.set(namespace, { seq: seq + 1, updatedAtMs: nowMs });
    }
    return "applied";
  }

  async find({ namespace }: { readonly namespace: string }): Promise<LookupResult> {
    return { kind: "incomplete", publication: await this.status(namespace) };
  }

  async status(namespace: string): Promise<Publication> {
    return this.#publications.get(namespace) ?? unpublished;
  }

  async renew(): Promise<void> {
    this.#cursor = undefined;
  }

  async claimRebuild(namespace: string): Promise<boolean> {
    if (this.#rebuilding.has(namespace)) return false;
    this.#rebuilding.add(namespace);
    return true;
  }

  async endRebuild(namespace: string): Promise<void> {
    this.#rebuilding.delete(namespace);
  }

  async close(): Promise<void> {}
}

/** Milliseconds that a query waits for the index. Then it scans, and the update goes on. */
const updateWaitMsMax = 1_000;

type InlineIndexDependencies = StoreIndexDependencies & { readonly terms: SqliteTermStore };

/**
 * The index file of a directory in a process that is not a server. A query brings it up to date on
 * its first page. If there is none, or it cannot be updated in time, all pages of the query scan.
 */
class InlineIndex extends StoreIndex {
  readonly #dependencies: InlineIndexDependencies;
  /** Whether the index has all commits from before the latest query began. */
  #isCurrent: Promise<boolean> | undefined;
  /** The updates that go on after their queries have stopped waiting. */
  readonly #lateUpdates = new Set<Promise<void>>();

  constructor(dependencies: InlineIndexDependencies) {
    super(dependencies);
    this.#dependencies = dependencies;
  }

  beginQuery(): void {
    this.#isCurrent = undefined;
  }

  override async candidates(query: CandidateQuery): Promise<CandidatePage> {
    // A scan needs no index, and reports the failure if it is the store's.
    this.#isCurrent ??= this.#update(query.namespace).catch(() => false);
    if (await untilAborted(this.#isCurrent, query.signal)) return super.candidates(query);
    return this.everyKey(query, await this.status(query.namespace));
  }

  /** Ends a late update after its current page; the next process continues it. */
  override async close(): Promise<void> {
    if (this.#lateUpdates.size > 0) this.closingPagesMax = 0;
    await super.close();
  }

  async #update(namespace: string): Promise<boolean> {
    if (this.#lateUpdates.size > 0) return false;
    const { store, terms, clock } = this.#dependencies;
    const cursor = await terms.readableCursor();
    if (cursor === undefined) return false;
    if ((await store.changesSince?.(cursor, 1))?.objects.length === 0) return true;
    let isFlushed = false;
    const flushing = this.flush(namespace).then(() => {
      isFlushed = true;
    });
    await within(unasked(clock), updateWaitMsMax, flushing);
    if (isFlushed) return true;
    this.#lateUpdates.add(flushing);
    void flushing.catch(() => {}).then(() => this.#lateUpdates.delete(flushing));
    return false;
  }
}

/** Scanning this many keys takes about as long as starting the worker thread. */
export const scannedKeysMax = 5_000;

/** A lookup waits for at most this many changes to be indexed; with more, it scans meanwhile. */
const awaitedChangesMax = 256;

type OnDemandIndexDependencies = StoreIndexDependencies & { readonly terms: EncryptedTermStore };

/**
 * The index of an encrypted store in a process that is not a server. Loading it takes longer than
 * most queries do, so the process scans at first. Once it has scanned a lot, the index is loaded or
 * built in the background and takes over, in the middle of a query if need be.
 *
 * What other processes publish does not reach this copy, so every lookup catches up first. Either
 * way a query sees all commits.
 */
class OnDemandIndex extends StoreIndex {
  readonly isAlwaysCurrent = true;
  readonly #dependencies: OnDemandIndexDependencies;
  /** Since the last attempt to catch up in the background. */
  #scannedKeys = 0;
  #isCatchingUp = false;

  constructor(dependencies: OnDemandIndexDependencies) {
    super(dependencies);
    this.#dependencies = dependencies;
  }

  override async candidates(query: CandidateQuery): Promise<CandidatePage> {
    if (await this.#tryCatchUp(query)) return super.candidates(query);
    const page = await this.everyKey(query, { ...unpublished, pending: 0 });
    this.#scannedKeys += page.keys.length;
    if (this.#scannedKeys > scannedKeysMax && !this.#isCatchingUp) {
      this.#catchUpInBackground(query.namespace);
    }
    return page;
  }

  /** Does not wait for the background work; the next process continues from its snapshot. */
  override async close(): Promise<void> {
    await this.#dependencies.terms.interrupt();
    await super.close();
  }

  /** Catches up if that is quick. */
  async #tryCatchUp({ namespace, signal }: CandidateQuery): Promise<boolean> {
    const { store, terms } = this.#dependencies;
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
