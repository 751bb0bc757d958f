/** Staging of uploads and deletions of attachments. Pure. */

import { failure } from "../../../api/errors.ts";
import { toSeconds } from "../../time/seconds.ts";
import {
  type AttachmentEntry,
  holderAttachments,
  type KeyRecord,
  knownAttachment,
  payloadObjects,
  type StagedAttachments,
  sortedByName,
} from "../key-record.ts";
import { cleanedIfExpired, holderView, type LeaseClaim } from "../leases/lease-rules.ts";
import { stagingError, withStaged } from "../state/stage.ts";
import { type KeyDecision, keep, refuse, write } from "../transition.ts";

/** Max attachments per key: all are listed in its record, which every write rewrites. */
export const attachmentsPerKeyMax = 1_000;

/** An upload as it is known before its first byte is read. */
interface UploadIntent {
  readonly claim: LeaseClaim;
  readonly name: string;
  readonly preventOverwrite: boolean;
}

interface StoredUpload extends UploadIntent {
  /** The id to use if the key has no attachment of this name yet. */
  readonly freshId: string;
  readonly contentType: string;
  readonly size: number;
  readonly sha256: string;
  readonly object: string;
}

export interface StagedUpload {
  readonly entry: AttachmentEntry;
  readonly version: number;
  readonly noop: boolean;
}

const nothingStaged: StagedAttachments = { cleared: false, deleted: [], upserts: [] };

/**
 * Checks an upload before its payload is read. The result is the existing attachment if the name is
 * taken and must not be overwritten, and undefined if the upload may proceed. Stages nothing; the
 * checks are repeated when the payload is recorded.
 */
export function admitUpload(
  record: KeyRecord,
  intent: UploadIntent,
  nowMs: number,
): KeyDecision<StagedUpload | undefined> {
  const error = stagingError(record, intent.claim, nowMs);
  if (error !== undefined) return refuse(error, cleanedIfExpired(record, nowMs));
  const isNamed = ({ name }: AttachmentEntry): boolean => name === intent.name;
  const view = holderAttachments(record);
  const seen = view.find(isNamed);
  // A committed attachment counts even if its deletion is staged.
  const entry = seen ?? record.attachments.find(isNamed);
  if (intent.preventOverwrite && entry !== undefined) {
    return keep({ entry, version: holderView(record).version, noop: true });
  }
  if (seen !== undefined || view.length < attachmentsPerKeyMax) return keep(undefined);
  const { namespace, key } = intent.claim;
  const detail = `${namespace}/${key} has ${attachmentsPerKeyMax} attachments already`;
  return refuse(failure("too_many_attachments", detail));
}

/**
 * Stages a stored payload under its name, replacing what this transaction staged there. If the
 * payload is staged already, an earlier attempt of this same call did it.
 */
export function stageUpload(
  record: KeyRecord,
  upload: StoredUpload,
  nowMs: number,
): KeyDecision<StagedUpload> {
  const admitted = admitUpload(record, upload, nowMs);
  if (admitted.kind === "refuse") return admitted;
  const own = record.staged?.attachments?.upserts.find(({ object }) => object === upload.object);
  if (own !== undefined) {
    return keep({ entry: own, version: holderView(record).version, noop: false });
  }
  if (admitted.result !== undefined) return keep(admitted.result);
  const { name, size, sha256, contentType, object } = upload;
  const known = knownAttachment(record, name);
  const entry: AttachmentEntry = {
    id: known?.id ?? upload.freshId,
    name,
    size,
    sha256,
    contentType,
    createdAtUnix: known?.createdAtUnix ?? toSeconds(nowMs),
    updatedAtUnix: toSeconds(nowMs),
    object,
  };
  const before = record.staged?.attachments ?? nothingStaged;
  const others = before.upserts.filter((upsert) => upsert.name !== name);
  const replaced = before.upserts.filter((upsert) => upsert.name === name);
  const attachments: StagedAttachments = {
    ...before,
    deleted: before.deleted.filter((gone) => gone !== name),
    upserts: sortedByName([...others, entry]),
  };
  const next = withStaged(record, upload.claim, { attachments }, nowMs);
  const result = { entry, version: next.staged.version, noop: false };
  return write(next, result, payloadObjects(replaced));
}

/** Selects an attachment; an undefined field matches every one. */
export interface EntrySelector {
  readonly id: string | undefined;
  readonly name: string | undefined;
}

export function isSelected({ id, name }: EntrySelector, entry: AttachmentEntry): boolean {
  return (id === undefined || entry.id === id) && (name === undefined || entry.name === name);
}

interface StagedDeletion {
  readonly deleted: number;
  readonly version: number;
}

/** Drops a staged upload of the name, and stages the deletion of a committed one. */
export function stageDeletion(
  record: KeyRecord,
  claim: LeaseClaim,
  selector: EntrySelector,
  nowMs: number,
): KeyDecision<StagedDeletion> {
  const error = stagingError(record, claim, nowMs);
  if (error !== undefined) return refuse(error, cleanedIfExpired(record, nowMs));
  const entry = holderAttachments(record).find((one) => isSelected(selector, one));
  if (entry === undefined) return keep({ deleted: 0, version: holderView(record).version });
  const before = record.staged?.attachments ?? nothingStaged;
  const isCommitted = record.attachments.some(({ name }) => name === entry.name);
  const dropped = before.upserts.filter(({ name }) => name === entry.name);
  const attachments: StagedAttachments = {
    ...before,
    deleted: isCommitted && !before.cleared ? [...before.deleted, entry.name] : before.deleted,
    upserts: before.upserts.filter(({ name }) => name !== entry.name),
  };
  const next = withStaged(record, claim, { attachments }, nowMs);
  return write(next, { deleted: 1, version: next.staged.version }, payloadObjects(dropped));
}

/**
 * Stages the deletion of all attachments. That counts as a change even if there are none, unless
 * the removal of the key is staged already.
 */
export function stageClearing(
  record: KeyRecord,
  claim: LeaseClaim,
  nowMs: number,
): KeyDecision<StagedDeletion> {
  const error = stagingError(record, claim, nowMs);
  if (error !== undefined) return refuse(error, cleanedIfExpired(record, nowMs));
  if (record.staged?.removed === true) {
    return keep({ deleted: 0, version: holderView(record).version });
  }
  const deleted = holderAttachments(record).length;
  const dropped = record.staged?.attachments?.upserts ?? [];
  const attachments = { ...nothingStaged, cleared: true };
  // A caller cannot tell an empty clearing from the case above, so neither side counts it.
  const count = record.staged === undefined ? 0 : record.staged.count;
  const changes = deleted === 0 ? { attachments, count } : { attachments };
  const next = withStaged(record, claim, changes, nowMs);
  return write(next, { deleted, version: next.staged.version }, payloadObjects(dropped));
}

/** The attachments as the lease holder sees them; clears an expired lease. */
export function findLeased(
  record: KeyRecord,
  claim: LeaseClaim,
  nowMs: number,
): KeyDecision<readonly AttachmentEntry[]> {
  const error = stagingError(record, claim, nowMs);
  if (error !== undefined) return refuse(error, cleanedIfExpired(record, nowMs));
  return keep(holderAttachments(record));
}
