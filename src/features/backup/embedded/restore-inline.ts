/** Restores into a store that no server owns, holding it exclusively so that others are refused. */

import type { RestoreResult } from "../../../api/backups.ts";
import { failure } from "../../../api/errors.ts";
import type { LockdCall } from "../../../api/lockd.ts";
import { SystemClock } from "../../../platform/clock.ts";
import { systemRandom } from "../../../platform/random.ts";
import type { EncryptionOptions } from "../../../ports/encryption-options.ts";
import type { LogOptions } from "../../../ports/persistent-store.ts";
import type { Store } from "../../../ports/store.ts";
import type { Cipher } from "../../../ports/store-encryption.ts";
import { cipherOfKey, encryptEmptyStore } from "../../encryption/entry.ts";
import type { BackupHeader } from "../engine/backup-format.ts";

interface RestoreTarget {
  readonly storeUrl: string;
  readonly encryption: EncryptionOptions | undefined;
  readonly log?: LogOptions | undefined;
  /** True if the caller's own opening has made the store. */
  readonly isNew?: boolean;
}

/** @throws invalid_store, store_owned, store_not_empty, backup_damaged, store_encrypted */
export async function restoreInline(
  target: RestoreTarget,
  source: AsyncIterable<Uint8Array>,
  { signal }: LockdCall,
): Promise<RestoreResult> {
  const { storeUrl, encryption = {}, log } = target;
  const [{ parseStoreUrl }, { openStore }, restore, format, { openClock }] = await Promise.all([
    import("../../../storage/store-url.ts"),
    import("../../../storage/open.ts"),
    import("../engine/restore-backup.ts"),
    import("../engine/backup-format.ts"),
    import("../../../engine/store-clock/store-clock.ts"),
  ]);
  if (parseStoreUrl(storeUrl).kind === "memory") {
    const detail = "what is in memory ends with this process; restore into that of a server";
    throw failure("invalid_store", detail);
  }
  const open = () => openStore(storeUrl, { accessMode: "exclusive", encryption, log });
  let store = await open();
  let frames: InstanceType<typeof format.FrameReader> | undefined;
  try {
    await restore.refuseFilled(store);
    frames = new format.FrameReader(source);
    const header = await restore.readRestorableHeader(frames);
    try {
      if (header.keyId !== undefined) frames.cipher = await backupCipher(header.keyId, encryption);
    } catch (error) {
      if (target.isNew === true && store.encryption === undefined)
        await markUnfinished(store, header);
      throw error;
    }
    const remainsPlain = header.keyId === undefined || encryption.decryptsBackups === true;
    if (store.encryption === undefined && !remainsPlain) {
      // The store is empty, and was probably created by this very command.
      await store.close();
      await encryptEmpty(target);
      store = await open();
      await restore.refuseFilled(store);
    }
    const clock = await openClock({ store, machine: new SystemClock() });
    const ports = { store, clock, random: systemRandom() };
    return await restore.restoreParts(ports, { frames, header }, signal);
  } finally {
    await frames?.close();
    await store.close();
  }
}

/**
 * Marks the store as an unfinished restore, so that it accepts nothing but another restore.
 * Otherwise a store that was created only for an encrypted backup would be served empty and in
 * plaintext.
 */
async function markUnfinished(store: Store, { createdAtMs }: BackupHeader): Promise<void> {
  const { markSteps } = await import("../../../engine/records/store-mark.ts");
  const mark = { isWhole: false, tokenFloor: 0, createdAtMs, restoredAtMs: Date.now() };
  // The missing key is the error to report.
  await store.apply(markSteps(mark)).catch(() => {});
}

/** @throws store_encrypted, also if encryption is turned off; invalid_bundle */
export async function backupCipher(keyId: string, encryption: EncryptionOptions): Promise<Cipher> {
  if (encryption.disabled === true && encryption.decryptsBackups !== true) {
    const detail = "the backup was written with encryption, which the settings turn off";
    const wayOut = "to restore it in plaintext, say --disable-storage-encryption";
    throw failure("store_encrypted", `${detail}; ${wayOut}`);
  }
  return cipherOfKey("the backup", keyId, encryption);
}

/** @throws store errors */
async function encryptEmpty({ storeUrl, encryption = {}, log }: RestoreTarget): Promise<void> {
  const { callStore } = await import("../../../engine/store-failure.ts");
  await callStore(() => encryptEmptyStore(storeUrl, { encryption, log }));
}
