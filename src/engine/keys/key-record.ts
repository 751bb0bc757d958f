/**
 * The key record: the only thing of a key that has to change atomically. Plain immutable data;
 * every transition makes a new one.
 */

import type { AttachmentInfo } from "../../api/attachments.ts";
import { isQueueKey, type Key, type Namespace } from "../../api/names.ts";
import { byBytes } from "../../platform/bytes/buffers.ts";
import type { PrecisionMs } from "../time/seconds.ts";

/** Where the bytes of a state are: inside the record, or an object of their own. */
type StateLocation =
  | { readonly kind: "inline"; readonly bytes: Uint8Array }
  | { readonly kind: "object"; readonly name: string };

export interface StoredState {
  /** Lower-case hex SHA-256 of the bytes. */
  readonly etag: string;
  readonly size: number;
  readonly location: StateLocation;
}

export interface Lease {
  readonly id: string;
  readonly owner: string;
  readonly txnId: string;
  /**
   * True if the caller named the transaction, so that other keys and messages may take part in it.
   * A lease without one gets an implicit transaction of its own, which its release commits.
   */
  readonly explicit: boolean;
  /** True if that transaction is a distributed one. */
  readonly shared?: true;
  readonly fencingToken: number;
  /** On a whole second, as it is stored. */
  readonly acquiredAtMs: number;
  /** Equality with now counts as expired. */
  readonly expiresAtMs: number;
  /** The precision with which `expiresAtMs` was set, and with which it is stored. */
  readonly precisionMs: PrecisionMs;
}

/** Uncommitted changes of exactly one transaction. */
export interface StagedChanges {
  readonly txnId: string;
  readonly version: number;
  readonly state: StoredState | undefined;
  readonly removed: boolean;
  /** undefined: the attribute is not part of this transaction. */
  readonly queryHidden: boolean | undefined;
  /** undefined: the attachments are not part of this transaction. */
  readonly attachments: StagedAttachments | undefined;
  /** How many changes these are. Unknown once a release before 0.6.0 has written the record. */
  readonly count?: number | undefined;
}

/** The last commit, so that a retried update-and-release gets the same response (exactly once). */
interface LastCommit {
  readonly leaseId: string;
  readonly version: number;
  readonly etag: string;
  readonly bytes: number;
}

/**
 * Binds an idempotency key to the lease that its request got, so that a retry gets the same one.
 */
export interface AcquireBinding {
  readonly keyHash: string;
  readonly requestHash: string;
  readonly leaseId: string;
  /** The end of the idempotency window, on a whole second. */
  readonly untilMs: number;
}

export interface KeyRecord {
  /** Committed version; 0 = nothing was ever committed. Never decreases. */
  readonly version: number;
  /** Last token handed out; 0 before the first lease. Never decreases, whatever happens. */
  readonly fencingToken: number;
  /** On a whole second, as it is stored. */
  readonly updatedAtMs: number;
  readonly state: StoredState | undefined;
  readonly queryHidden: boolean | undefined;
  /** The committed attachments, sorted by name. */
  readonly attachments: readonly AttachmentEntry[];
  readonly lease: Lease | undefined;
  readonly staged: StagedChanges | undefined;
  readonly lastCommit: LastCommit | undefined;
  /** Set if the last lease was acquired with an idempotency key; outlives its release. */
  readonly binding: AcquireBinding | undefined;
  /** Ids of the latest leases whose staged changes were discarded without their holder asking. */
  readonly lostLeases?: readonly string[] | undefined;
  /** The first token is above this. It is not stored. */
  readonly tokenFloor?: number | undefined;
  /** The first version is above this; see `key-floors.ts`. */
  readonly versionFloor?: number | undefined;
  /** The versions that a restore or a loss of writes may have taken away. None is used again. */
  readonly skipped?: { readonly after: number; readonly upTo: number } | undefined;
}

export function nextToken({ fencingToken, tokenFloor = 0 }: KeyRecord, storeFloor: number): number {
  return Math.max(fencingToken, tokenFloor, storeFloor) + 1;
}

export function nextVersion({ version, versionFloor = 0, skipped }: KeyRecord): number {
  return Math.max(version, versionFloor, skipped?.upTo ?? 0) + 1;
}

/**
 * Makes the key's versions jump above the store's floor, as its tokens do. The record keeps the
 * jump, so it holds in whichever process commits.
 */
export function skippingTo(record: KeyRecord, storeFloor: number): KeyRecord {
  if (nextVersion(record) > storeFloor) return record;
  const after = record.staged?.version ?? Math.max(record.version, record.versionFloor ?? 0);
  return { ...record, skipped: { after, upTo: storeFloor } };
}

/**
 * True if the store has lost some of the changes that it has confirmed. It may well have more:
 * those whose response was lost, and those of others who know the lease.
 */
export function lacksChanges({ staged }: KeyRecord, expected = 0): boolean {
  if (staged === undefined) return expected > 0;
  return staged.count !== undefined && staged.count < expected;
}

export const noAttachments: readonly AttachmentEntry[] = [];

/** The record of a key before its first lease. Never stored. */
export const absentRecord: KeyRecord = {
  version: 0,
  fencingToken: 0,
  updatedAtMs: 0,
  state: undefined,
  queryHidden: undefined,
  attachments: noAttachments,
  lease: undefined,
  staged: undefined,
  lastCommit: undefined,
  binding: undefined,
};

/** True if the key was acquired, and its record has not been deleted since. */
export function exists(record: KeyRecord): boolean {
  return record.fencingToken > 0;
}

/** True when the write may have changed what queries see of the key. */
export function publishesAnew(before: KeyRecord | undefined, after: KeyRecord): boolean {
  return after.version !== (before?.version ?? 0) || after.queryHidden !== before?.queryHidden;
}

export function recordName(namespace: string, key: string): string {
  return `k/${namespace}/${key}`;
}

export function keyOfRecordName(name: string): Key {
  return name.slice(name.indexOf("/", recordPrefix.length) + 1) as Key;
}

export function namespaceOfRecord(name: string): Namespace {
  return name.slice(recordPrefix.length, name.indexOf("/", recordPrefix.length)) as Namespace;
}

/** True for keys that no query ever shows, whatever they hold. */
export function isInternalKey(key: string): boolean {
  return key.startsWith("lockd-diagnostics/") || isQueueKey(key);
}

export const recordPrefix = "k/";

/** The name of an object stored outside the key's record; it reveals the owning key. */
export function stateObjectName(namespace: string, key: string, unique: string): string {
  return `b/${namespace}/${key}/${unique}`;
}

export const stateObjectPrefix = "b/";

/** Responses show the `AttachmentInfo` as it is stored, so its timestamps are in seconds. */
export interface AttachmentEntry extends AttachmentInfo {
  /** Lower-case hex SHA-256 of the payload. */
  readonly sha256: string;
  /** Name of the object that holds the payload; unique to this upload. */
  readonly object: string;
}

/**
 * One transaction's attachment changes, in the order in which a commit applies them. Even an empty
 * one increments the version on commit, as the responses promised.
 */
export interface StagedAttachments {
  readonly cleared: boolean;
  /** Names of committed attachments to delete; none of them is also in `upserts`. */
  readonly deleted: readonly string[];
  /** Attachments to add, each replacing a committed one of the same name; sorted by name. */
  readonly upserts: readonly AttachmentEntry[];
}

export function stateObjects(state: StoredState | undefined): readonly string[] {
  return state?.location.kind === "object" ? [state.location.name] : [];
}

export function payloadObjects(entries: readonly AttachmentEntry[]): readonly string[] {
  return entries.map(({ object }) => object);
}

/** Objects that only the staged half of a record points at. */
export function stagedObjects(staged: StagedChanges | undefined): readonly string[] {
  if (staged === undefined) return [];
  const { attachments } = staged;
  const objects = stateObjects(staged.state);
  return attachments === undefined ? objects : [...objects, ...payloadObjects(attachments.upserts)];
}

/** The objects that the record references, which must not be deleted. */
export function referencedObjects(record: KeyRecord): readonly string[] {
  return [
    ...stateObjects(record.state),
    ...payloadObjects(record.attachments),
    ...stagedObjects(record.staged),
  ];
}

/** Sorts in byte order of the names, the order of listings. Names are unique. */
export function sortedByName(entries: Iterable<AttachmentEntry>): readonly AttachmentEntry[] {
  return [...entries].sort((one, other) => byBytes(one.name, other.name));
}

/** The committed attachments with the staged changes applied; empty if a removal is staged. */
export function holderAttachments(record: KeyRecord): readonly AttachmentEntry[] {
  const { staged } = record;
  if (staged?.removed === true) return noAttachments;
  const changes = staged?.attachments;
  if (changes === undefined) return record.attachments;
  const going = new Set(changes.deleted);
  for (const { name } of changes.upserts) going.add(name);
  const remaining = changes.cleared
    ? []
    : record.attachments.filter(({ name }) => !going.has(name));
  return sortedByName([...remaining, ...changes.upserts]);
}

/** The entry of a name, staged before committed; a new upload takes over its id. */
export function knownAttachment(record: KeyRecord, name: string): AttachmentEntry | undefined {
  return (
    record.staged?.attachments?.upserts.find((entry) => entry.name === name) ??
    record.attachments.find((entry) => entry.name === name)
  );
}

/** Objects of entries of `before` that `after` does not hold any more. */
export function droppedObjects(
  before: readonly AttachmentEntry[],
  after: readonly AttachmentEntry[],
): readonly string[] {
  if (before === after || before.length === 0) return [];
  const remaining = new Set(after.map(({ object }) => object));
  return before.map(({ object }) => object).filter((object) => !remaining.has(object));
}

/** The event fields that identify a lease. */
export function leaseEventFields(
  lease: Pick<Lease, "owner" | "id" | "txnId" | "fencingToken"> | undefined,
) {
  return {
    owner: lease?.owner,
    leaseId: lease?.id,
    txnId: lease?.txnId,
    fencingToken: lease?.fencingToken,
  };
}
