/** Opens a store, and an engine over it, in this process. */
import { failure, LockdApiError, LockdError } from "../api/errors.ts";
import type { Engine } from "../engine/engine.ts";
import type { EngineOptions } from "../engine/options.ts";
import type { ClientClock } from "../platform/client-ports.ts";
import { SystemClock } from "../platform/clock.ts";
import type { Clock } from "../ports/clock.ts";
import type { EncryptionOptions } from "../ports/encryption-options.ts";
import type { SharedLog } from "../ports/shared-log.ts";
import type { Store, StoreFailure } from "../ports/store.ts";
import { silentTelemetry } from "../ports/telemetry.ts";
import type { LogOptions } from "../storage/persistent-store.ts";
import type { StoreUrl } from "../storage/store-url.ts";
import { InlineSweep } from "./inline-sweep.ts";

/** Settings of an in-process engine; all have defaults. */
export interface InlineOptions {
  /** The client's clock. The engine uses it only if it is manual. */
  readonly clock?: ClientClock | undefined;
  readonly jsonBytesMax?: number | undefined;
  readonly defaultTtlSeconds?: number | undefined;
  readonly maxTtlSeconds?: number | undefined;
  readonly encryption?: EncryptionOptions | undefined;
  /** For a store that is a shared log. */
  readonly log?: Pick<LogOptions, "settings" | "ports" | "stopsAtOwner" | "isCrowded"> | undefined;
  /** Called with what the user should know, as a sentence. */
  readonly onNotice?: ((text: string, isWarning?: boolean) => void) | undefined;
  /** Called with the store's name if it did not exist until now. */
  readonly onNewStore?: ((label: string) => void) | undefined;
  /** Called when this process's share of the sweep has failed, which fails no call. */
  readonly onSweepFailure?: ((error: unknown) => void) | undefined;
}

export interface InlineEngine {
  readonly lockd: Engine;
  readonly log: SharedLog | undefined;
  readonly sweep: InlineSweep;
  /** Reads to the end of a shared log; to be awaited before each call. @throws store errors */
  catchUp(): Promise<void>;
  /**
   * Runs a call that may change something, and waits until all that its answer rests on is durable.
   * It may have written nothing, as when another process has already enqueued its message.
   */
  confirmed<T>(call: () => Promise<T>): Promise<T>;
}

const neverSwept = { record: { dueMs: 0 } };

/**
 * Opens a store in shared mode and an engine over it. Engine and store code is loaded only here, so
 * that a program that talks to a server never pays for it.
 * @throws invalid_store, store_unusable, store_version_unknown
 */
export async function openInlineEngine(
  store: string,
  options: InlineOptions,
): Promise<InlineEngine> {
  const code = await loadEngineCode();
  const { openStore, networkNotice } = code.stores;
  const { onNotice } = options;
  const notice = await networkNotice(store);
  if (notice !== undefined && onNotice !== undefined) onNotice(notice.message, notice.isUnsafe);
  else if (notice?.isUnsafe === true) process.emitWarning(notice.message);
  const opened = await openStore(store, {
    accessMode: "shared",
    encryption: options.encryption,
    log: { ...options.log, catchesUp: true },
    ...(onNotice && { onNotice: (_event, { message }) => message && onNotice(String(message)) }),
  });
  try {
    await code.tokens.raiseTokensAfterLoss(opened);
    const clock =
      manualClockOf(options) ??
      (await code.clocks.openClock({ store: opened, machine: new SystemClock() }));
    const lockd = await createEngine({ store, opened, clock }, options, code);
    // Read now, while the copy of a shared log is up to date and a read costs no request.
    const { record } = await code.sweeps.readSweepRecord(opened).catch(() => neverSwept);
    const dueInMs = code.sweeps.msUntilDue(record.dueMs, clock.wallMs());
    const onFailure = options.onSweepFailure;
    const { log } = opened;
    const sweep = new InlineSweep({ engine: lockd, clock, log, dueInMs, onFailure });
    const catchUp = () => code.failures.callStore(async () => log?.catchUp());
    const confirmed = <T>(call: () => Promise<T>) => (log ? confirmedIn(log, call) : call());
    return { lockd, log, sweep, catchUp, confirmed };
  } catch (error) {
    await opened.close();
    throw error;
  }
}

async function confirmedIn<T>(log: SharedLog, call: () => Promise<T>): Promise<T> {
  const before = log.lastOwnFrame();
  const outcome = call();
  if (await outcome.then(() => true, isRefusal)) {
    await log.confirm()?.catch((cause: StoreFailure) => {
      const outcomeUnknown = log.lastOwnFrame() !== before;
      throw failure("store_unavailable", cause.message, { cause, outcomeUnknown });
    });
  }
  return await outcome;
}

/** True for an error that a caller may rely on, such as `already_exists`. Busy promises nothing. */
function isRefusal(error: unknown): boolean {
  if (!(error instanceof LockdApiError) || storeFailureIn(error) !== undefined) return false;
  return error.status > 400 && error.status < 500 && error.code !== "waiting";
}

function manualClockOf({ clock }: InlineOptions): Clock | undefined {
  return clock?.isManual === true ? (clock as Clock) : undefined;
}

/** Loaded before the store is opened, as what is read from a shared log is soon out of date. */
async function loadEngineCode() {
  const urls = await import("../storage/store-url.ts");
  const sweeps = await import("../engine/sweep/shared-sweep.ts");
  const tokens = await import("../features/backup/engine/raise-tokens.ts");
  const [engine, clocks, limits, stores, random, indexing, marks, failures] = await Promise.all([
    import("../engine/engine.ts"),
    import("../engine/store-clock/store-clock.ts"),
    import("../engine/limits.ts"),
    import("../storage/open.ts"),
    import("../platform/random.ts"),
    import("../features/query/storage/open-index.ts"),
    import("../engine/records/store-mark.ts"),
    import("../engine/store-failure.ts"),
  ]);
  return {
    engine,
    clocks,
    limits,
    stores,
    random,
    indexing,
    marks,
    failures,
    urls,
    sweeps,
    tokens,
  };
}

async function createEngine(
  {
    store,
    opened,
    clock,
  }: { readonly store: string; readonly opened: Store; readonly clock: Clock },
  options: InlineOptions,
  code: Awaited<ReturnType<typeof loadEngineCode>>,
): Promise<Engine> {
  const { engine, limits, indexing } = code;
  const { onlyRestorable, readRestoreMark, unfinished } = code.marks;
  const { encryption } = options;
  const random = code.random.systemRandom(manualClockOf(options) && (() => clock.wallMs()));
  const isNew = (await opened.get(code.stores.backendIdName).catch(() => null)) === undefined;
  if (isNew) options.onNewStore?.(code.urls.storeLabel(store));
  const firstSteps = isNew ? [code.sweeps.firstSweepStep(clock.wallMs())] : [];
  const island = await code.stores.backendHash({
    store: opened,
    storeUrl: store,
    random,
    firstSteps,
  });
  // The index is updated only on demand, as most inline processes are short-lived.
  const index = {
    store: opened,
    storeUrl: store,
    clock,
    telemetry: silentTelemetry,
    publishes: false,
  };
  const created = new engine.Engine({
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
    waiterRegistry: await waiterRegistryOf(code.urls.parseStoreUrl(store), {
      store: opened,
      clock,
      random,
    }),
    async restore(source, call) {
      const { restoreInline } = await import("../features/backup/embedded/restore-inline.ts");
      try {
        const target = { storeUrl: store, encryption, log: options.log, isNew };
        return await restoreInline(target, source, call);
      } finally {
        // If the restore has encrypted the store, the next call replaces this engine.
        mark = await readRestoreMark(opened).catch((error: unknown) => {
          if (!isRekeyed(error)) throw error;
          return undefined;
        });
      }
    },
  });
  let mark = await readRestoreMark(opened);
  return onlyRestorable(created, () =>
    mark?.isWhole === false ? unfinished(opened.label, mark) : undefined,
  );
}

/**
 * The waiter registry, by which processes take turns. Only a directory has one: in a bucket each
 * entry would cost a request.
 */
async function waiterRegistryOf(
  url: StoreUrl,
  { store, clock, random }: Pick<EngineOptions, "store" | "clock" | "random">,
): Promise<EngineOptions["waiterRegistry"]> {
  if (url.kind !== "disk") return undefined;
  const { WaitFiles } = await import("../storage/disk/wait-files.ts");
  const hidesOwners = store.encryption !== undefined;
  return (woken) => new WaitFiles({ root: url.directory, clock, random, hidesOwners, woken });
}

/**
 * Replays the journal of an owner that died. Opening a store does that; an engine that is already
 * open would miss those writes until its own next write.
 */
export async function finishForDeadOwner(store: string): Promise<void> {
  const { openPersistentStore } = await import("../storage/open.ts");
  const opened = await openPersistentStore(store, { accessMode: "shared" });
  await opened.close();
}

/** The store was encrypted, or got other keys, after an engine had opened it. */
export function isRekeyed(error: unknown): error is LockdApiError {
  return storeFailureIn(error)?.kind === "rekeyed";
}

/** The failure of the store that an engine's error reports, if it does. */
export function storeFailureIn(error: unknown): StoreFailure | undefined {
  if (!(error instanceof LockdError) || !(error.cause instanceof Error)) return undefined;
  return error.cause.name === "StoreFailure" ? (error.cause as StoreFailure) : undefined;
}
