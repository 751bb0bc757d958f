/** `lockd encrypt`: runs the conversion and formats its result. */
import { failure, LockdApiError } from "../../../api/errors.ts";
import { UsageError } from "../../../api/usage-error.ts";
import { asLines } from "../../../cli/output/plain-text.ts";
import { Progress, type ProgressMode, sizeText } from "../../../cli/output/progress.ts";
import { refuseDamage } from "../../../cli/store/refuse-damage.ts";
import type { StoreTarget } from "../../../embedded/existing-store.ts";
import { plural } from "../../../platform/text.ts";
import type { Encrypted } from "../storage/encrypt-store.ts";

/** @throws invalid_store, invalid_bundle, store_encrypted, UsageError, store errors */
export async function encryptTarget(
  { store, encryption: settings, log }: StoreTarget,
  options: { readonly progress: ProgressMode; readonly signal: AbortSignal },
): Promise<Encrypted> {
  // If a bundle is named, never fall back to the key of another bundle.
  const [bundle] = [settings.bundle ?? []].flat();
  const encryption =
    bundle === undefined ? settings : { ...settings, bundle, defaultBundle: undefined };
  if (encryption.disabled === true) {
    throw new UsageError("storage encryption is turned off; remove disable-storage-encryption");
  }
  const [{ encryptStore }, { storeExists }, { parseStoreUrl, storeLabel }, { callStore }] =
    await Promise.all([
      import("../storage/encrypt-store.ts"),
      import("../../../storage/open.ts"),
      import("../../../storage/store-url.ts"),
      import("../../../engine/store-failure.ts"),
    ]);
  // A mistyped path must not look like success.
  if (parseStoreUrl(store).kind !== "memory" && !(await storeExists(store, log))) {
    throw failure("invalid_store", `${storeLabel(store)}: there is no store yet`);
  }
  const work = { label: "encrypting", total: undefined, counted: "objects" };
  const progress = new Progress(work, options.progress);
  const onProgress = (done: number): void => progress.reach(done);
  progress.start();
  try {
    return await callStore(() => encryptStore(store, { ...options, encryption, log, onProgress }));
  } catch (error) {
    if (!(error instanceof LockdApiError) || error.code !== "store_owned") throw error;
    throw new UsageError(`${error.detail}; stop it, then run \`lockd encrypt\` again`, error);
  } finally {
    progress.stop();
  }
}

const oldDataText = {
  kept:
    "old frames, checkpoints and bodies are still there, in plaintext or under the old key, for " +
    "at least an hour after the first run. Then a running server deletes them, but commands do " +
    "so only now and then; to be sure, run `lockd encrypt` again at that time",
  gone:
    "the old frames, checkpoints and bodies are deleted; lockd cannot reach the provider's " +
    "versions and snapshots of them, or the caches of other machines",
};

export function encryptedText(result: Encrypted): string {
  const { store, keyId, records, bodies, bodyBytes, retiredKeyIds, oldData } = result;
  const large = `${plural(bodies, "large body", "large bodies")} (${sizeText(bodyBytes)})`;
  const lines = [
    result.changed && (oldData === undefined || records + bodies > 0)
      ? `${store}: encrypted ${plural(records, "record")} and ${large} with storage key ${keyId}`
      : `${store} is encrypted with storage key ${keyId} already`,
    ...(oldData === undefined ? [] : [oldDataText[oldData]]),
    ...retiredKeyIds.map(
      (id) => `this store no longer needs the retired key ${id}; backups made with it still do`,
    ),
  ];
  return asLines(lines);
}

export function encryptedJson(result: Encrypted): Record<string, unknown> {
  const { store, keyId, retiredKeyIds, changed, records, bodies, bodyBytes, damage } = result;
  const counts = { records, bodies, body_bytes: bodyBytes, old_data: result.oldData };
  return { store, key_id: keyId, changed, ...counts, unused_key_ids: retiredKeyIds, damage };
}

/** @throws store_corrupt */
export function refuseUndecrypted({ damage }: Encrypted): void {
  refuseDamage("everything else is done, but these stay unreadable", damage);
}
