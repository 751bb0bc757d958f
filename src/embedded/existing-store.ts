/** A store that a maintenance task opens directly, and must not create by opening it. */
import { failure } from "../api/errors.ts";
import type { EncryptionOptions } from "../ports/encryption-options.ts";
import type { LogOptions } from "../ports/persistent-store.ts";

export interface StoreTarget {
  /** Store URL. */
  readonly store: string;
  readonly encryption: EncryptionOptions;
  readonly log?: LogOptions | undefined;
}

/** For commands that must not create the store by opening it. @throws not_found, store errors */
export async function requireStore(store: string, log: LogOptions | undefined): Promise<void> {
  const { isMissing } = await import("../storage/open.ts");
  const { parseStoreUrl, storeLabel } = await import("../storage/store-url.ts");
  const url = parseStoreUrl(store);
  if (url.kind !== "memory" && !(await isMissing(store, log))) return;
  const problem =
    url.kind === "memory"
      ? "the store exists only in its server's memory; name that server with --server"
      : "there is no store yet; name an existing one with --store";
  throw failure("not_found", `${storeLabel(store)}: ${problem}`);
}
