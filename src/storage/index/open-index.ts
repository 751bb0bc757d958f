import { namespaceOfRecord } from "../../engine/keys/key-record.ts";
import { parseStoreUrl } from "../store-url.ts";
import type { FoundKeys, Publication } from "./index-reader.ts";
import { unpublished } from "./index-thread.ts";
import type { BatchOutcome, RecordBatch } from "./index-writer.ts";
import { OnDemandIndex } from "./on-demand-index.ts";
import type { IndexLimits } from "./sealed-index.ts";
import { SealedTermStore } from "./sealed-term-store.ts";
import { SqliteTermStore, type TermStore } from "./sqlite-term-store.ts";
import { StoreIndex, type StoreIndexParts } from "./store-index.ts";

interface OpenIndexOptions extends Omit<StoreIndexParts, "terms"> {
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

function indexOnDisk(options: OpenIndexOptions, directory: string, lost: () => void): StoreIndex {
  const { store, limits, publishes } = options;
  const openState = store.log && ((name: string) => store.getStream(name));
  if (store.encryption === undefined) {
    return new StoreIndex({ ...options, terms: new SqliteTermStore(directory, lost, openState) });
  }
  const { keys } = store.encryption;
  const sealing = { keys, limits };
  const terms = new SealedTermStore({ ...options, directory, lost, sealing, openState });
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

  async find({ namespace }: { readonly namespace: string }): Promise<FoundKeys> {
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
