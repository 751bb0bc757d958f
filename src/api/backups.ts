/** Backup and restore of a whole store or of selected namespaces. */
import type { BodyIn, BodyOutStream } from "./bodies.ts";
import type { LockdCall } from "./call.ts";

export interface BackupRequest {
  /** Namespaces to back up; absent or empty: all. */
  readonly namespaces?: readonly string[] | undefined;
}

/** Counts of what a backup contains. */
export interface BackupCounts {
  readonly keys: number;
  readonly messages: number;
  readonly deadLetters: number;
  /** Number of states, payloads and attachments that are stored outside their records. */
  readonly bodies: number;
  readonly bodyBytes: number;
  /** Names of records and bodies that were unreadable or gone, and that the backup lacks. */
  readonly damaged: readonly string[];
  /**
   * Ids of distributed transactions whose outcome the store did not know. A restore rolls them back
   * in its own store only, so one that the other islands commit is no longer atomic.
   */
  readonly undecided: readonly string[];
}

export interface RestoreResult extends BackupCounts {
  /** When the restored backup was taken, in Unix milliseconds. */
  readonly createdAtMs: number;
}

export interface Backups {
  /**
   * Streams a consistent snapshot of the store as a backup file. The store stays in use meanwhile.
   * The backup is valid only if the stream is read to its end. It is encrypted if the store is.
   * @throws not_found for an empty namespace, or a store that does not exist
   */
  save(request: BackupRequest, call?: LockdCall): Promise<BodyOutStream>;
  /**
   * Restores a backup file into an empty store. The store is unusable during the restore and, if
   * that fails, until a later one succeeds.
   * @throws store_not_empty, backup_damaged, backup_version_unknown, store_encrypted
   */
  restore(request: Record<never, never>, body: BodyIn, call?: LockdCall): Promise<RestoreResult>;
}
