/** Reads and writes the records of keys, by running transitions through `Records`. */
import { failure, LeaseLostError } from "../../api/errors.ts";
import type { RecordPorts } from "../records/change.ts";
import {
  BatchBuilder,
  BatchTooLarge,
  type Decision,
  remove,
  type View,
  type Write,
} from "../records/decision.ts";
import { RecordKind, type Ref } from "../records/record-kind.ts";
import { Records } from "../records/records.ts";
import { unlessDamaged } from "../store-failure.ts";
import { notifyOfKey } from "../topics.ts";
import { KeyCases } from "./key-case.ts";
import { KeyFloors } from "./key-floors.ts";
import { KeyLookup } from "./key-lookup.ts";
import { absentRecord, type KeyRecord, referencedObjects } from "./key-record.ts";
import type { TtlLimits } from "./leases/lease-rules.ts";
import { committedOf, isUndecided, redateFutureLease } from "./leases/lease-rules.ts";
import { keyGrowth } from "./new-data.ts";
import { keyCodec } from "./record-codec.ts";
import type {
  ChangeExtras,
  Cleaned,
  KeyObserver,
  Transition,
  ViewTransition,
} from "./transition.ts";

/**
 * Thrown for an expired lease of an explicit transaction, whose outcome must be known before its
 * staged changes may be discarded. Callers see it only if the outcome stays unknown; the key then
 * counts as held.
 */
export class InDoubt extends LeaseLostError {
  readonly record: KeyRecord;

  constructor(name: string, record: KeyRecord) {
    const { lease } = record;
    const detail = `lease ${lease?.id} of ${name} has expired, and the outcome of`;
    super("lease_expired", `${detail} transaction ${lease?.txnId} is not known yet`, {
      status: 403,
      retryAfterMs: 1_000,
      ...committedOf(record),
    });
    this.record = record;
  }
}

/** Bytes of records kept decoded in memory. */
const cachedBytesMax = 32 * 1024 * 1024;

/**
 * Bytes beyond the first 2 KiB of a record count eightfold. Reading a large record again costs
 * little beside writing it, and V8 frees the buffers of evicted ones late.
 */
const chargeOf = (size: number): number => size + 7 * Math.max(0, size - 2048);

/** Attempts to resolve an {@link InDoubt} lease before its key acts as held. */
const resolveAttemptsMax = 4;

type RepositoryDependencies = RecordPorts &
  Pick<TtlLimits, "maxTtlMs"> & { readonly defaultNamespace: string };

export class KeyRepository {
  readonly records: Records;
  readonly cases: KeyCases;
  readonly lookup: KeyLookup;
  readonly floors = new KeyFloors();
  readonly #ports: RepositoryDependencies;
  readonly #observer: KeyObserver;
  readonly #keys = new RecordKind(keyCodec, {
    bytesMax: cachedBytesMax,
    isPermanent: true,
    // On a shared log a wrong guess may wait for a turn, and others seldom change a held key.
    keepsGuess: (record): boolean => !this.#ports.store.log || record?.lease !== undefined,
    chargeOf,
    growth: keyGrowth,
  });

  constructor(ports: RepositoryDependencies, observer: KeyObserver) {
    this.#ports = ports;
    this.#observer = observer;
    this.records = new Records(ports);
    this.cases = new KeyCases(ports, this.records);
    const { defaultNamespace } = ports;
    const read = (name: string) => this.read(name);
    this.lookup = new KeyLookup({ cases: this.cases, defaultNamespace, read });
  }

  /** The time by the store's clock, with which all stored times are compared. */
  nowMs(): number {
    return this.#ports.clock.wallMs();
  }

  ref(name: string): Ref<KeyRecord> {
    return { kind: this.#keys, name, acceptsGuess: true };
  }

  /**
   * The last durable version of the record: from memory if this process is the only writer, else
   * from the store. Waits for the record's lock only if the record has to be loaded.
   */
  async read(name: string): Promise<KeyRecord | undefined> {
    return this.#redate(await this.records.known(this.ref(name)), this.nowMs());
  }

  /**
   * Runs a read-only transition without locking the record. Falls back to `transact` if the
   * transition refuses or has to write, for example to clear an expired lease. @throws as transact
   */
  async inspect<Result>(name: string, decide: Transition<Result>): Promise<Result> {
    const decision = decide((await this.read(name)) ?? absentRecord, this.nowMs());
    return decision.kind === "keep" ? decision.result : this.transact(name, decide);
  }

  /**
   * Runs a transition on the current record and makes its effect durable. An expired lease whose
   * transaction may have committed is resolved first.
   * @throws the error of a refusal, cas_mismatch, store errors
   */
  async transact<Result>(
    name: string,
    decide: ViewTransition<Result>,
    extras: ChangeExtras = {},
  ): Promise<Result> {
    for (let attempt = 0; ; attempt += 1) {
      try {
        return await this.records.change((view) => this.decide(view, name, decide, extras));
      } catch (error) {
        if (error instanceof BatchTooLarge && extras.finalWrites !== undefined) {
          return this.transact(name, decide, { ...extras, finalWrites: undefined });
        }
        if (!(error instanceof InDoubt) || attempt >= resolveAttemptsMax) throw error;
        await this.#observer.resolve(name, error.record);
      }
    }
  }

  /** Runs a transition on the key as part of a change, and turns its result into writes. */
  decide<Result>(
    view: View,
    name: string,
    decide: ViewTransition<Result>,
    { object, skipsInDoubtCheck, also, finalWrites }: ChangeExtras = {},
  ): Decision<Result> {
    const { nowMs } = view;
    const record = this.#redate(view.read(this.ref(name)), nowMs);
    const isSeen = object === undefined || !view.isOvertaken || isReferenced(record, object);
    // Another writer may have replaced and deleted the object since.
    if (!isSeen) throw failure("cas_mismatch", `${name}: ${object} may be gone`);
    if (!skipsInDoubtCheck && isUndecided(name, record, nowMs)) throw new InDoubt(name, record);
    const decision = decide(record ?? this.floors.firstRecord(view, name), nowMs, view);
    if (decision.kind === "keep") {
      const stored = this.#keys.peek(name)?.value;
      if (record === undefined || record === stored) return decision;
      // The lease was re-dated: persist that, so that it is done once and all processes agree.
      const writes = [this.put(view, name, stored, { record, garbage: [] })];
      return { kind: "write", result: decision.result, writes };
    }
    const { next, garbage } = decision;
    const writes = next ? [this.put(view, name, record, { record: next, garbage })] : [];
    if (decision.kind === "refuse") return { kind: "refuse", error: decision.error, writes };
    if (also !== undefined) writes.push(...also(view, decision.next));
    const hasFinalWrites = finalWrites !== undefined && decision.next.lease !== undefined;
    if (!hasFinalWrites) return { kind: "write", result: decision.result, writes };
    const batch = new BatchBuilder(view);
    batch.add(writes);
    batch.add(finalWrites(batch));
    return { kind: "write", result: decision.result, writes: batch.writes };
  }

  #redate(record: KeyRecord | undefined, nowMs: number): KeyRecord | undefined {
    const { maxTtlMs } = this.#ports;
    return record && redateFutureLease(record, nowMs, maxTtlMs);
  }

  /**
   * The write of a key's next record; the observer is notified once it is durable. If it ends the
   * lease, it may also grant the next one.
   */
  put(view: View, name: string, before: KeyRecord | undefined, next: Cleaned): Write {
    const ended = next.record.lease === undefined ? before?.lease : undefined;
    const handed = ended && this.#observer.handOver(name, { ended, freed: next.record, view });
    const record = handed ?? next.record;
    const done = (): void => {
      this.#observer.changed(name, before, record);
      notifyOfKey(this.#ports.store.log?.notifications, name, before, record);
      this.#observer.garbage(unreferenced(next.garbage, record));
    };
    const unsure = (): void => this.#observer.mayHaveChanged(name, handed !== undefined);
    return { ref: this.ref(name), next: record, done, unsure };
  }

  /**
   * The writes that delete a record and discard its objects. The record holds the key's fencing
   * counter: either the key can never be leased again, or the same batch raises the floors.
   */
  erased(view: View, name: string): readonly Write[] {
    const ref = this.ref(name);
    const known = unlessDamaged(() => view.read(ref));
    const last = "value" in known ? known.value : undefined;
    if (last === undefined && "value" in known) return [];
    return [remove(ref, () => this.#observer.erased(name, last))];
  }
}

function isReferenced(record: KeyRecord | undefined, object: string): boolean {
  return record !== undefined && referencedObjects(record).includes(object);
}

/** A retried call may replace its own earlier attempt's object with itself: that is not garbage. */
function unreferenced(objects: readonly string[], next: KeyRecord): readonly string[] {
  if (objects.length === 0) return objects;
  const referenced = new Set(referencedObjects(next));
  return objects.filter((object) => !referenced.has(object));
}
