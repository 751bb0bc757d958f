/** Deletes the records of empty keys that nobody has held for the retention of their namespace. */
import { isQueueKey } from "../../api/names.ts";
import { isDamage } from "../store-failure.ts";
import { hasData } from "./key-lookup.ts";
import { type KeyRecord, keyOfRecordName, namespaceOfRecord } from "./key-record.ts";
import type { KeyRepository } from "./key-repository.ts";
import type { StoredConfig } from "./namespace-settings.ts";

/** What the core needs of an index over committed states. `features/query` has one. */
export interface CommitIndex {
  /** `seq` is 0 while nothing of the namespace is indexed. */
  status(namespace: string): Promise<{ readonly seq: number }>;
  /** When this resolves, the index has seen everything that was committed before the call. */
  flush(namespace: string): Promise<unknown>;
  /** Called after each commit of this process became durable. Must be cheap. */
  noteCommit?(namespace: string): void;
}

export interface RetentionDependencies {
  readonly keys: KeyRepository;
  readonly index: () => CommitIndex | undefined;
  readonly batchStepsMax: number;
}

/** The least retention of a record from which a late holder learns that its changes were lost. */
const lostChangesKeptMs = 86_400_000;

/** When the record may be deleted; never while it has data, or while a transaction may need it. */
export function retainedUntilMs(record: KeyRecord, retentionMs: number): number {
  if (hasData(record) || record.staged !== undefined) return Number.POSITIVE_INFINITY;
  // The time of the last write is rounded down to a second.
  const heldUntilMs = record.lease?.expiresAtMs ?? record.updatedAtMs + 1000;
  return heldUntilMs + Math.max(retentionMs, record.lostLeases ? lostChangesKeptMs : 0);
}

/** What one page of the sweep has found in a namespace. */
interface Collected {
  readonly retentionMs: number;
  /** A page whose sweep has failed is read again, and a batch may name a record only once. */
  readonly names: Set<string>;
  hadState: boolean;
}

export class KeyRetention {
  readonly #deps: RetentionDependencies;
  #collected = new Map<string, Collected>();

  constructor(deps: RetentionDependencies) {
    this.#deps = deps;
  }

  /** True if the next `deleteCollected` is to delete this record. @throws store errors */
  async collect(name: string, record: KeyRecord): Promise<boolean> {
    // The state of a message is deleted with the message.
    if (hasData(record) || isQueueKey(keyOfRecordName(name))) return false;
    const namespace = namespaceOfRecord(name);
    const found = this.#collected.get(namespace) ?? (await this.#begin(namespace));
    if (retainedUntilMs(record, found.retentionMs) > this.#deps.keys.nowMs()) return false;
    found.names.add(name);
    found.hadState ||= record.version > 0;
    return true;
  }

  /** @returns how many records it has deleted @throws store errors */
  async deleteCollected(): Promise<number> {
    const collected = this.#collected;
    this.#collected = new Map();
    // Leaves room for the floors.
    const deletionsMax = Math.ceil(this.#deps.batchStepsMax / 2);
    let count = 0;
    for (const [namespace, { names, hadState }] of collected) {
      if (hadState) await this.#updateIndex(namespace);
      for (const left = [...names]; left.length > 0;) {
        // Damaged floors must not end the sweep. The acquire of any new key reports them.
        const deleting = this.#delete(namespace, left.splice(-deletionsMax));
        count += (await deleting.catch(undefinedIfDamaged)) ?? 0;
      }
    }
    return count;
  }

  async #begin(namespace: string): Promise<Collected> {
    const { records, cases } = this.#deps.keys;
    // A damaged setting must not keep the sweep from clearing leases.
    const config = await records.known(cases.configRef(namespace)).catch(undefinedIfDamaged);
    const found = { retentionMs: retentionMsOf(config), names: new Set<string>(), hadState: false };
    this.#collected.set(namespace, found);
    return found;
  }

  /** The index learns from a key's record that its state was removed, so it has to see it first. */
  async #updateIndex(namespace: string): Promise<void> {
    const index = this.#deps.index();
    try {
      if (index !== undefined && (await index.status(namespace)).seq > 0)
        await index.flush(namespace);
    } catch {
      // A query checks each candidate, so an entry that stays behind costs only its space.
    }
  }

  /** Decides again, since the keys and the setting may have changed after the sweep read them. */
  #delete(namespace: string, names: readonly string[]): Promise<number> {
    const { keys } = this.#deps;
    return keys.records.change((view) => {
      const retentionMs = retentionMsOf(view.read(keys.cases.configRef(namespace)));
      const records = view.readAll(names.map((name) => keys.ref(name)));
      const ended = names.flatMap((name, at) => {
        const record = records[at];
        const isDue = record !== undefined && retainedUntilMs(record, retentionMs) <= view.nowMs;
        return isDue ? { name, record } : [];
      });
      const deletions = ended.flatMap(({ name }) => keys.erased(view, name));
      const deleted = ended.map(({ record }) => record);
      const writes = [...keys.floors.raised(view, namespace, deleted), ...deletions];
      return { kind: "write", writes, result: ended.length };
    });
  }
}

function retentionMsOf(config: StoredConfig | undefined): number {
  return (config?.retentionSeconds ?? Number.POSITIVE_INFINITY) * 1000;
}

function undefinedIfDamaged(error: unknown): undefined {
  if (!isDamage(error)) throw error;
}
