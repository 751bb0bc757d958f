/**
 * What a process needs to use a store without a server of its own: the link to the store's owner,
 * and an engine in this process. This file puts core and features together.
 */
import type { LockdApiError } from "../api/errors.ts";
import type { MutateRequest } from "../api/lockd.ts";
import type { Engine } from "../engine/engine.ts";
import type { ClientClock } from "../platform/client-ports.ts";
import { SystemClock } from "../platform/clock.ts";
import type { Clock } from "../ports/clock.ts";
import type { Random } from "../ports/random.ts";
import { type Store, storeFailureIn } from "../ports/store.ts";
import { silentTelemetry, type Telemetry } from "../ports/telemetry.ts";
import type { OpenWaiterRegistry } from "../ports/waiter-registry.ts";
import type { StoreUrl } from "../storage/store-url.ts";
import { InlineSweep } from "./inline-sweep.ts";
import type { InlineEngine, InlineOptions, LocalLockdOptions, StoreLink } from "./local-options.ts";
import { OwnerSocket } from "./owner-socket.ts";

/** Sends no request. @throws invalid_store */
export async function openLink(
  options: LocalLockdOptions,
  clock: ClientClock,
  onDied: () => void,
): Promise<StoreLink> {
  const { store } = options;
  const { locationOf } = await import("../storage/store-location.ts");
  const location = await locationOf(store);
  if (location.kind === "log") {
    const { linkToLog } = await import("../features/shared-log/embedded/log-link.ts");
    return linkToLog(location.url, options, clock, (log) =>
      openInlineEngine(store, { ...options, log }),
    );
  }
  const owner = { ...options.owner, clock };
  const link =
    location.kind === "sqlite" ? new OwnerSocket(location.directory, owner, onDied) : undefined;
  return { link, isLog: false, openEngine: () => openInlineEngine(store, options) };
}

/** Tells whether a mutate may be resent after a lost response, which its expressions decide. */
export async function repeatCheckOf(request: MutateRequest): Promise<() => boolean> {
  const { isRepeatableMutate } = await import("../features/query/lql/mutation/repeatable.ts");
  return () => isRepeatableMutate(request);
}

const neverSwept = { record: { dueMs: 0 } };

/**
 * Opens a store in multi-process mode and an engine over it. Engine and store code is loaded only
 * here, so that a program that talks to a server never pays for it.
 * @throws invalid_store, store_unusable, store_version_unknown
 */
export async function openInlineEngine(
  store: string,
  options: InlineOptions,
): Promise<InlineEngine> {
  const code = await loadEngineCode();
  const { openStore, networkNotice, storeVanishedEvent } = code.stores;
  const { onNotice } = options;
  const notice = await networkNotice(store);
  const opened = await openStore(store, {
    accessMode: "multi-process",
    mustExist: options.mustExist,
    encryption: options.encryption,
    log: { ...options.log, catchesUp: true },
    ...(onNotice && {
      onNotice: (event, { message }) =>
        message && onNotice(String(message), event === storeVanishedEvent),
    }),
  });
  try {
    if (notice !== undefined && onNotice !== undefined) onNotice(notice.message, notice.isUnsafe);
    else if (notice?.isUnsafe === true) process.emitWarning(notice.message);
    if (opened.log !== undefined) {
      const tokens = await import("../features/shared-log/engine/raise-tokens.ts");
      await tokens.raiseTokensAfterLoss(opened);
    }
    const clock =
      manualClockOf(options) ??
      (await code.clocks.openClock({ store: opened, machine: new SystemClock() }));
    const random = code.random.systemRandom(manualClockOf(options) && (() => clock.wallMs()));
    const parts = { store, opened, clock, random };
    const registry = await waiterRegistryOf(code.urls.parseStoreUrl(store), parts);
    const lockd = await createEngine(parts, registry, options, code);
    // Read now, while the copy of a shared log is up to date and a read costs no request.
    const { record } = await code.sweeps.readSweepRecord(opened).catch(() => neverSwept);
    const dueInMs = code.sweeps.msUntilDue(record.dueMs, clock.wallMs());
    const onFailure = options.onSweepFailure;
    const { log } = opened;
    const sweep = new InlineSweep({ engine: lockd, clock, log, dueInMs, onFailure });
    const catchUp = (writesFirst = false) =>
      code.failures.callStore(async () => {
        const isDeferred = writesFirst && log?.deferCatchUp();
        await Promise.all([isDeferred || log?.catchUp(), registry?.refresh?.()]);
      });
    return { lockd, log, sweep, catchUp };
  } catch (error) {
    await opened.close();
    throw error;
  }
}

function manualClockOf({ clock }: InlineOptions): Clock | undefined {
  return clock?.isManual === true ? (clock as Clock) : undefined;
}

/** Loaded before the store is opened, as what is read from a shared log is soon out of date. */
async function loadEngineCode() {
  const urls = await import("../storage/store-url.ts");
  const sweeps = await import("../engine/sweep/sweep-turns.ts");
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
  };
}

interface EngineParts {
  readonly store: string;
  readonly opened: Store;
  readonly clock: Clock;
  readonly random: Random;
}

interface InlineRegistry {
  readonly open: OpenWaiterRegistry;
  /** For a registry that reads in the background. */
  refresh?(): Promise<void>;
}

async function createEngine(
  { store, opened, clock, random }: EngineParts,
  registry: InlineRegistry | undefined,
  options: InlineOptions,
  code: Awaited<ReturnType<typeof loadEngineCode>>,
): Promise<Engine> {
  const { engine, limits, indexing } = code;
  const { onlyRestorable, readRestoreMark, unfinished } = code.marks;
  const { encryption } = options;
  const isNew = (await opened.get(code.stores.backendIdName).catch(() => null)) === undefined;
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
    telemetry: inlineTelemetry(options),
    index: () => indexing.openIndex(index),
    queryEngineDefault: indexing.queryEngineDefault(store),
    transactions: { backendHash: island },
    defaultNamespace: "default",
    jsonBytesMax: options.jsonBytesMax ?? limits.jsonBytesMaxDefault,
    defaultTtlSeconds: options.defaultTtlSeconds ?? limits.leaseTtlSecondsDefault,
    maxTtlSeconds: options.maxTtlSeconds ?? limits.leaseTtlSecondsMaxDefault,
    acquireBlockSeconds: limits.acquireBlockSecondsDefault,
    waiterRegistry: registry?.open,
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
  { opened, clock, random }: EngineParts,
): Promise<InlineRegistry | undefined> {
  if (url.kind !== "disk") return undefined;
  const hidesOwners = opened.encryption !== undefined;
  const options = { root: url.directory, clock, random, hidesOwners };
  if (opened.log === undefined) {
    const { WaitFiles } = await import("../storage/disk/wait-files.ts");
    return { open: (woken) => new WaitFiles(options, woken) };
  }
  const { LogWaitFiles } = await import("../features/shared-log/storage/log-wait-files.ts");
  const registry = new LogWaitFiles(options);
  await registry.refresh();
  return registry;
}

/**
 * Replays the journal of an owner that died. Opening a store does that; an engine that is already
 * open would miss those writes until its own next write.
 */
export async function finishForDeadOwner(store: string): Promise<void> {
  const { openPersistentStore } = await import("../storage/open.ts");
  const opened = await openPersistentStore(store, { accessMode: "multi-process" });
  await opened.close();
}

/** The store was encrypted, or got other keys, after an engine had opened it. */
export function isRekeyed(error: unknown): error is LockdApiError {
  return storeFailureIn(error)?.kind === "rekeyed";
}

/** A program has no log of the engine, but must hear that its jobs run in the wrong order. */
function inlineTelemetry({ onNotice }: InlineOptions): Telemetry {
  const warn: Telemetry["warn"] = (_sys, event, fields = {}) => {
    if (event !== "queue.replace_late") return;
    const job = `message ${fields.message_id} of queue ${fields.namespace}/${fields.queue}`;
    const text = `${job} comes from a late commit, and runs after a newer replace of its key`;
    if (onNotice === undefined) process.emitWarning(text, "LockdWarning");
    else onNotice(text, true);
  };
  return { ...silentTelemetry, warn };
}
