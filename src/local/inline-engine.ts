import { LockdApiError } from "../api/errors.ts";
import type { Engine } from "../engine/engine.ts";
import type { StoreFailure } from "../engine/ports/store.ts";
import { silentTelemetry } from "../engine/ports/telemetry.ts";
import { SystemClock } from "../host/clock.ts";
import type { EncryptionOptions } from "../storage/encryption/encryption-options.ts";

/** Settings of an in-process engine; all have defaults. */
export interface InlineOptions {
  readonly jsonBytesMax?: number | undefined;
  readonly defaultTtlSeconds?: number | undefined;
  readonly maxTtlSeconds?: number | undefined;
  readonly encryption?: EncryptionOptions | undefined;
}

/**
 * Opens a store in shared mode and an engine over it. Engine and store code is loaded only here, so
 * that a program that talks to a server never pays for it.
 * @throws invalid_store, store_unusable, store_version_unknown
 */
export async function openInlineEngine(store: string, options: InlineOptions): Promise<Engine> {
  const [
    engine,
    { openClock },
    limits,
    { openStore, backendHash },
    { systemRandom },
    indexing,
    { onlyRestorable, readRestoreMark, unfinished },
  ] = await Promise.all([
    import("../engine/engine.ts"),
    import("../engine/time/store-clock.ts"),
    import("../engine/limits.ts"),
    import("../storage/open.ts"),
    import("../host/random.ts"),
    import("../indexing/open-index.ts"),
    import("../engine/backup/restore-mark.ts"),
  ]);
  const { encryption } = options;
  const opened = await openStore(store, { gear: "shared", encryption });
  const clock = await openClock({ store: opened, machine: new SystemClock() });
  const random = systemRandom();
  const island = await backendHash({ store: opened, storeUrl: store, random });
  // The index is updated only on demand, as most inline processes are short-lived.
  const index = {
    store: opened,
    storeUrl: store,
    clock,
    telemetry: silentTelemetry,
    publishes: false,
  };
  const made = new engine.Engine({
    store: opened,
    clock,
    random,
    telemetry: silentTelemetry,
    index: () => indexing.openIndex(index),
    queryEngineDefault: indexing.queryEngineDefault(store),
    transactions: { backendHash: island },
    defaultNamespace: "default",
    jsonBytesMax: options.jsonBytesMax ?? limits.jsonBytesMaxDefault,
    defaultTtlSeconds: options.defaultTtlSeconds ?? limits.leaseTtlSecondsDefault,
    maxTtlSeconds: options.maxTtlSeconds ?? limits.leaseTtlSecondsMaxDefault,
    acquireBlockSeconds: limits.acquireBlockSecondsDefault,
    async restore(source, call) {
      const { restoreInline } = await import("./restore-inline.ts");
      try {
        return await restoreInline({ storeUrl: store, encryption }, source, call);
      } finally {
        // If the restore has encrypted the store, this engine's next call gets it replaced.
        mark = await readRestoreMark(opened).catch((error: unknown) => {
          if (!isRekeyed(error)) throw error;
          return undefined;
        });
      }
    },
  });
  let mark = await readRestoreMark(opened);
  return onlyRestorable(made, () =>
    mark?.isWhole === false ? unfinished(opened.label, mark) : undefined,
  );
}

/**
 * Replays the journal of an owner that died. Opening a store does that; an engine that is already
 * open would miss those writes until its own next write.
 */
export async function finishForDeadOwner(store: string): Promise<void> {
  const { openLastingStore } = await import("../storage/open.ts");
  const opened = await openLastingStore(store, { gear: "shared" });
  await opened.close();
}

/** The store was encrypted, or got other keys, after an engine had opened it. */
export function isRekeyed(error: unknown): error is LockdApiError {
  if (!(error instanceof LockdApiError)) return false;
  return (error.cause as Partial<StoreFailure> | undefined)?.kind === "rekeyed";
}
