/**
 * The server's engine, on the store that the server owns. A restore replaces the engine, because
 * everything it has cached describes the old contents.
 */

import type { RestoreResult } from "../../api/backups.ts";
import { failure } from "../../api/errors.ts";
import type { LockdCall, ServedLockd } from "../../api/lockd.ts";
import type { Engine } from "../../engine/engine.ts";
import type { RevokingCluster } from "../../engine/revocations/revoked-serials.ts";
import { watchKeys } from "../../features/encryption/server/key-watch.ts";
import type { IslandOptions } from "../../features/islands/ports/peers.ts";
import type { Blobs } from "../../features/shared-log/storage/blobs/blobs.ts";
import { isPostgresUrl } from "../../platform/postgres-url.ts";
import type { BlobSettings } from "../../ports/blob-settings.ts";
import type { MachineClock } from "../../ports/clock.ts";
import type { EncryptionOptions } from "../../ports/encryption-options.ts";
import type { Random } from "../../ports/random.ts";
import type { Store } from "../../ports/store.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { ServerCertificates } from "./certificates.ts";
import type { Observers } from "./observers.ts";
import type { NodeOptions } from "./options.ts";
import { ServerRevocations } from "./stored-revocations.ts";

/** What the parts of one node share. */
export interface NodeContext {
  readonly options: NodeOptions;
  readonly version: string;
  readonly defaultNamespace: string;
  readonly observers: Observers;
  readonly clock: MachineClock;
  readonly random: Random;
  /** Undefined without TLS. */
  readonly certificates?: ServerCertificates | undefined;
  /** Undefined without TLS. */
  readonly sharedRevocations?: RevokingCluster | undefined;
  /** Replaces the bucket that the store's URL names. */
  readonly blobs?: Blobs | undefined;
  /** Present if the store is an island of a cluster. */
  readonly island?: { options(): Promise<IslandOptions>; started(): void } | undefined;
}

export type ServedEngine = Awaited<ReturnType<typeof openServedEngine>>;

export function noticesTo(telemetry: Telemetry) {
  return (event: string, fields: Readonly<Record<string, string | number>>): void =>
    telemetry.warn("storage.backend.core", event, fields);
}

export function loggedSettings(settings: BlobSettings, telemetry: Telemetry) {
  const onEndpoint = (message: string) => noticesTo(telemetry)("storage.s3.endpoint", { message });
  return { ...settings, onEndpoint };
}

/** @throws invalid_store, invalid_bundle */
export async function openServedStandby(context: NodeContext) {
  const { options, observers, clock, blobs } = context;
  const { telemetry, measures } = observers;
  const { encryption } = options;
  await bundleHasKey(encryption);
  const onRetry = (verb: string): void =>
    measures?.count("lockd.storage.retries", 1, { lockd_storage_operation: verb });
  const ports = { telemetry, onRetry, machine: clock, ...(blobs && { blobs }) };
  const log = { settings: loggedSettings(options.blobs, telemetry), ports };
  const { openStandby } = await import("../../storage/open.ts");
  const onNotice = noticesTo(telemetry);
  const standby = await openStandby(options.storeUrl, { onNotice, encryption, log });
  return revocationsOf(context)?.following(standby) ?? standby;
}

function revocationsOf({ options, certificates, observers, sharedRevocations }: NodeContext) {
  return (
    certificates &&
    new ServerRevocations(options.ha.self, certificates, observers.telemetry, sharedRevocations)
  );
}

/** Instruments the store, and opens its clock. */
async function prepareStore(
  { options, observers, clock: machine, random }: NodeContext,
  rawStore: Store,
) {
  const { telemetry } = observers;
  const { openClock } = await import("../../engine/store-clock/store-clock.ts");
  const { backendHash } = await import("../../storage/open.ts");
  // The bundle may be unreadable by the time of a takeover; a plaintext store does not need it.
  logEncryption(rawStore, await bundleHasKey(options.encryption).catch(() => false), telemetry);
  const store = await observers.store(rawStore);
  await (await import("../../features/shared-log/engine/raise-tokens.ts")).raiseTokensAfterLoss(
    store,
  );
  const onStep = (ms: number): void =>
    telemetry.warn("server.lifecycle.core", "clock.step", { ahead_ms: ms });
  const clock = await openClock({ store, machine, onStep });
  const onNotice = noticesTo(telemetry);
  const hash = await backendHash({ store, storeUrl: options.storeUrl, random, onNotice });
  if (isPostgresUrl(options.storeUrl)) void warnOfPooler(options, telemetry);
  return { store, clock, hash };
}

/** A program cannot see how its server reaches the store, so the server must say it. */
async function warnOfPooler({ storeUrl, blobs }: NodeOptions, telemetry: Telemetry): Promise<void> {
  const pooler = await import("../../features/sql/client/postgres/pooler.ts");
  if ((await pooler.poolOfStore({ store: storeUrl, env: blobs.env })) === undefined) return;
  noticesTo(telemetry)("storage.postgres.pooler", { message: pooler.servedPoolerWarning });
}

/** @throws invalid_bundle for a bundle without a storage key, unless encryption is off */
async function bundleHasKey(options: EncryptionOptions): Promise<boolean> {
  if ((options.keyFile ?? options.bundle) === undefined || options.disabled === true) return false;
  const { keysForNewStore } = await import("../../features/encryption/storage/find-keys.ts");
  return (await keysForNewStore(options)) !== undefined;
}

function logEncryption({ label, encryption }: Store, hasKey: boolean, telemetry: Telemetry): void {
  if (encryption !== undefined) {
    const { active, retired } = encryption.keys;
    const fields = { key_id: active.id, retired_keys_in_use: retired.length };
    telemetry.info("storage.backend.core", "storage.encrypted", fields);
  } else if (hasKey && !label.startsWith("mem:")) {
    const advice = "the store is not encrypted; stop the server and run `lockd encrypt`";
    telemetry.warn("storage.backend.core", "storage.plaintext", { store: label, advice });
  }
}

async function newEngine(
  context: NodeContext,
  { store, clock, hash }: Awaited<ReturnType<typeof prepareStore>>,
  restore: (source: AsyncIterable<Uint8Array>, call: LockdCall) => Promise<RestoreResult>,
) {
  const { options, version, defaultNamespace, observers, random, island } = context;
  const { telemetry, measures } = observers;
  const revokingServer = revocationsOf(context);
  await revokingServer?.load("owner", async (name) => (await store.get(name))?.bytes);
  const [{ Engine }, { openIndex, queryEngineDefault }, { keptOpen }] = await Promise.all([
    import("../../engine/engine.ts"),
    import("../../features/query/storage/open-index.ts"),
    import("../../storage/decorators/store-with.ts"),
  ]);
  const islandOptions = await island?.options();
  const ports = { store: keptOpen(store), clock, random, telemetry };
  const { storeUrl } = options;
  const index = openIndex({ ...ports, measures, storeUrl, publishes: true });
  const engineDefault = queryEngineDefault(storeUrl);
  telemetry.info("search.index", "indexer.config", { engine_default: engineDefault });
  const engine = new Engine({
    ...options.engine,
    ...ports,
    version,
    meter: measures?.engineMeter,
    qrfState: observers.qrfState,
    transactions: { ...options.engine.transactions, backendHash: hash },
    island: islandOptions && { ...islandOptions, version },
    index: () => index,
    queryEngineDefault: engineDefault,
    defaultNamespace,
    restore,
    revokingServer,
  });
  return { engine, indexBacklog: () => index.backlog() };
}

/** The target of requests: the engine, or a stub that refuses them if a restore is unfinished. */
async function targetOf(engine: Engine, store: Store, context: NodeContext): Promise<ServedLockd> {
  const { observers, island } = context;
  const { onlyRestorable, readRestoreMark, unfinished } = await import(
    "../../engine/records/store-mark.ts"
  );
  const mark = await readRestoreMark(store);
  if (mark === undefined || mark.isWhole) {
    if (island === undefined) await warnIfIsland(engine, observers.telemetry);
    else {
      const { islandCode } = await import("../../features/islands/engine/commit/island-code.ts");
      await engine.startIsland(islandCode).then(island.started);
    }
    return await observers.lockd(engine);
  }
  const reason = (): Error => unfinished(store.label, mark);
  const fields = { error: reason().message };
  observers.telemetry.error("server.lifecycle.core", "restore.unfinished", fields);
  return onlyRestorable(engine, reason);
}

/** Warns if a server without `--self` serves an island. A damaged record is reported elsewhere. */
async function warnIfIsland(engine: Engine, telemetry: Telemetry): Promise<void> {
  const { config } = (await engine.islands.status({}).catch(() => undefined)) ?? {};
  if (config === undefined || config.islands.length < 2) return;
  const advice =
    "this store is one of several islands; transactions over islands fail here until it is " +
    "served with --self and --join again";
  telemetry.warn("tc.cluster", "tc.self.missing", { cluster_id: config.clusterId, advice });
}

/** Closing the result closes the store. @throws store errors */
export async function openServedEngine(context: NodeContext, taken: Store) {
  const { random } = context;
  const prepared = await prepareStore(context, taken);
  const { store, clock } = prepared;
  const { onlyRestorable } = await import("../../engine/records/store-mark.ts");
  let isRestoring = false;
  let isClosed = false;
  let open = await newEngine(context, prepared, restore);
  let lockd = await targetOf(open.engine, store, context).catch(async (error: unknown) => {
    await open.engine.close();
    throw error;
  });
  const keys = store.encryption && (await watchKeys(store.encryption, context.options.encryption));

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
      const { refuseFilled, restoreBackup } = await import(
        "../../features/backup/engine/restore-backup.ts"
      );
      // Check this before requests start being refused.
      await refuseFilled(store);
      lockd = onlyRestorable(open.engine, busy);
      try {
        await open.engine.close();
        return await restoreBackup({ store, clock, random }, source, call.signal);
      } finally {
        // If the ownership has ended meanwhile, nothing would close a new engine.
        if (!isClosed) {
          open = await newEngine(context, prepared, restore);
          lockd = await targetOf(open.engine, store, context);
        }
      }
    } finally {
      isRestoring = false;
    }
  }

  return {
    /** Forwards to the current engine, for callers that keep a reference across restores. */
    engine: forwarding<Engine>(() => open.engine),
    log: store.log,
    /** The current target of requests. */
    lockd: () => lockd,
    indexBacklog: () => open.indexBacklog(),
    /** Undefined for a plaintext store. */
    keys,
    /** True while only the restore may touch the store. */
    isRestoring: () => isRestoring,
    async close(): Promise<void> {
      isClosed = true;
      await open.engine.close().finally(() => store.close());
    },
  };
}

/** A proxy that resolves every property access against the latest result of `current`. */
export function forwarding<Target extends object>(current: () => Target): Target {
  return new Proxy({} as Target, {
    get(_nothing, name) {
      const target = current();
      const value: unknown = Reflect.get(target, name, target);
      if (typeof value === "function") return value.bind(target);
      if (typeof value !== "object" || value === null) return value;
      return forwarding(() => Reflect.get(current(), name) as object);
    },
  });
}
