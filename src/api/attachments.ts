/**
 * Attachments are files of any length that are stored, staged and committed with the state of a
 * key. Other clients see them after the commit; rollback and expiry discard uncommitted ones.
 *
 * As everywhere in `Lockd`, the engine validates requests. Timestamps are Unix seconds.
 */
import type { BodyIn, BodyOut } from "./bodies.ts";
import type { Decimal, LockdCall } from "./call.ts";
import type { LeaseAddress } from "./keys.ts";

export interface AttachmentInfo {
  /** UUIDv7; unchanged when the attachment is overwritten. */
  readonly id: string;
  readonly name: string;
  /** The size in bytes. */
  readonly size: number;
  /** Lower-case hex SHA-256 of the uploaded bytes; undefined if the server does not report it. */
  readonly sha256: string | undefined;
  readonly contentType: string;
  readonly createdAtUnix: number;
  readonly updatedAtUnix: number;
}

export interface AttachRequest extends LeaseAddress {
  /** Any UTF-8 text; unique within the key, compared byte by byte. */
  readonly name?: string | undefined;
  /** `application/octet-stream` when absent. */
  readonly contentType?: string | undefined;
  /** Size limit in bytes; 0: no limit; default 1 TiB. */
  readonly maxBytes?: Decimal | undefined;
  /** If the name is taken, return the existing attachment instead of replacing it. */
  readonly preventOverwrite?: boolean | undefined;
}

export interface AttachResult {
  /** The staged attachment, or with `noop` the existing one. */
  readonly attachment: AttachmentInfo;
  /** True when `preventOverwrite` found the name taken; then nothing was staged. */
  readonly noop: boolean;
  /** Staged version; with `noop` the version the holder sees, 0 if nothing was ever committed. */
  readonly version: number;
  readonly fencingToken: number;
}

export interface ListAttachmentsRequest extends LeaseAddress {
  /** Read committed attachments without a lease; ignored if a lease id is given. */
  readonly public?: boolean | undefined;
}

export interface AttachmentList {
  readonly namespace: string;
  /** The key as requested, trimmed. */
  readonly key: string;
  /** Sorted by name, in byte order. */
  readonly attachments: readonly AttachmentInfo[];
}

/** Selects an attachment by id or name; if both are given, both must match. */
export interface AttachmentSelector {
  readonly id?: string | undefined;
  readonly name?: string | undefined;
}

export interface RetrieveAttachmentRequest extends ListAttachmentsRequest, AttachmentSelector {}

export interface RetrievedAttachment {
  readonly attachment: AttachmentInfo;
  /** The uploaded bytes. A transfer can be cut short: verify length and SHA-256 at the end. */
  readonly body: BodyOut;
}

export interface DeleteAttachmentRequest extends LeaseAddress, AttachmentSelector {}

export interface DeleteAttachmentResult {
  /** False if the holder sees no such attachment; nothing is staged then. */
  readonly deleted: boolean;
  /** Staged version, or the version the holder sees if nothing was staged; may be 0. */
  readonly version: number;
  readonly fencingToken: number;
}

export interface DeleteAllAttachmentsResult {
  /** Number of attachments that the holder saw before the call. */
  readonly deleted: number;
  readonly version: number;
  readonly fencingToken: number;
}

export interface Attachments {
  /**
   * Stages an attachment, replacing one of the same name. The body is read once, as fast as it can
   * be stored; an interrupted upload leaves nothing behind.
   * @throws attachment_too_large, too_many_attachments, invalid_attachment, lease errors
   */
  attach(request: AttachRequest, body: BodyIn, call?: LockdCall): Promise<AttachResult>;
  /** Lists attachments: staged changes included with a lease, committed ones with `public`. */
  list(request: ListAttachmentsRequest, call?: LockdCall): Promise<AttachmentList>;
  /** Opens one attachment; its body must be read or closed. @throws attachment_not_found */
  retrieve(request: RetrieveAttachmentRequest, call?: LockdCall): Promise<RetrievedAttachment>;
  /** Stages the deletion of one attachment. */
  delete(request: DeleteAttachmentRequest, call?: LockdCall): Promise<DeleteAttachmentResult>;
  /** Stages the deletion of all attachments. */
  deleteAll(request: LeaseAddress, call?: LockdCall): Promise<DeleteAllAttachmentsResult>;
}
