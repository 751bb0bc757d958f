/**
 * Restores a backup into the store of a running server. A restore replaces the engine, because
 * everything it has cached describes the old contents.
 */
import type { RestoreResult } from "../../../api/backups.ts";
import { failure } from "../../../api/errors.ts";
import type { LockdCall, ServedLockd } from "../../../api/lockd.ts";
import type { Engine } from "../../../engine/engine.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Random } from "../../../ports/random.ts";
import type { Store } from "../../../ports/store.ts";
import type { Telemetry } from "../../../ports/telemetry.ts";

export type Restore = (
  source: AsyncIterable<Uint8Array>,
  call: LockdCall,
) => Promise<RestoreResult>;

interface Dependencies<Opened> {
  readonly store: Store;
  readonly clock: Clock;
  readonly random: Random;
  readonly telemetry: Telemetry;
  /** Makes an engine on `store`, whose restore call runs `restore`. */
  open(restore: Restore): Promise<Opened>;
  /** Starts an engine whose store is complete, and returns the target of its requests. */
  serve(engine: Engine): Promise<ServedLockd>;
}

/** Opens the first engine. @throws store errors */
export async function openRestorable<Opened extends { readonly engine: Engine }>(
  deps: Dependencies<Opened>,
) {
  const { store, clock, random, telemetry } = deps;
  const { onlyRestorable, readRestoreMark, unfinished } = await import(
    "../../../engine/records/store-mark.ts"
  );
  let isRestoring = false;
  let isClosed = false;
  let opened = await deps.open(restore);
  let lockd = await targetOf(opened.engine).catch(async (error: unknown) => {
    await opened.engine.close();
    throw error;
  });

  /** The engine, or a stub that refuses requests if a restore is unfinished. */
  async function targetOf(engine: Engine): Promise<ServedLockd> {
    const mark = await readRestoreMark(store);
    if (mark === undefined || mark.isWhole) return await deps.serve(engine);
    const reason = (): Error => unfinished(store.label, mark);
    telemetry.error("server.lifecycle.core", "restore.unfinished", { error: reason().message });
    return onlyRestorable(engine, reason);
  }

  /** Other requests are refused while a restore runs, and until one has succeeded. */
  async function restore(
    source: AsyncIterable<Uint8Array>,
    call: LockdCall,
  ): Promise<RestoreResult> {
    const busy = (): Error =>
      failure("restore_unfinished", `${store.label} is being restored`, { retryAfterMs: 1_000 });
    if (isRestoring) throw busy();
    isRestoring = true;
    try {
      const { refuseFilled, restoreBackup } = await import("../engine/restore-backup.ts");
      // Check this before requests start being refused.
      await refuseFilled(store);
      lockd = onlyRestorable(opened.engine, busy);
      try {
        await opened.engine.close();
        return await restoreBackup({ store, clock, random }, source, call.signal);
      } finally {
        // If the ownership has ended meanwhile, nothing would close a new engine.
        if (!isClosed) {
          opened = await deps.open(restore);
          lockd = await targetOf(opened.engine);
        }
      }
    } finally {
      isRestoring = false;
    }
  }

  return {
    /** What `open` has returned last. */
    current: () => opened,
    /** The current target of requests. */
    lockd: () => lockd,
    isRestoring: () => isRestoring,
    close(): Promise<void> {
      isClosed = true;
      return opened.engine.close();
    },
  };
}
