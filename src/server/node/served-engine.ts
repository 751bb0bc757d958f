/**
 * Puts core and features together around a server's store: opens it as a standby, and builds the
 * engine that serves it while this server is the owner.
 */

import type { Engine } from "../../engine/engine.ts";
import { openRestorable, type Restore } from "../../features/backup/server/restorable-engine.ts";
import {
  hasStorageKey,
  logEncryption,
  watchKeys,
} from "../../features/encryption/server/key-watch.ts";
import type { IslandServices } from "../../features/islands/server/island-services.ts";
import type { Blobs } from "../../features/shared-log/storage/blobs/blobs.ts";
import type { Observers } from "../../features/telemetry/server/observers.ts";
import { isPostgresUrl } from "../../platform/postgres-url.ts";
import type { BlobSettings } from "../../ports/blob-settings.ts";
import type { Store } from "../../ports/store.ts";
import type { StoreLocation } from "../../storage/store-location.ts";
import type { WatchedLoad } from "../protection/watched-calls.ts";
import type { NodeContext } from "./context.ts";
import { ServerRevocations } from "./stored-revocations.ts";

/** The parts of a node that outlive its engines. */
export interface EngineContext extends NodeContext {
  /** Undefined when metrics and tracing are off. */
  readonly observers: Observers | undefined;
  /** Undefined when metrics and load shedding are off. */
  readonly load: WatchedLoad | undefined;
  readonly islands: IslandServices;
  /** Replaces the bucket that the store's URL names. */
  readonly blobs?: Blobs | undefined;
}

export type ServedEngine = Awaited<ReturnType<typeof openServedEngine>>;

/** @throws invalid_store, invalid_bundle */
export async function openServedStandby(context: EngineContext) {
  const { options, telemetry, observers, clock, blobs, onNotice } = context;
  const { encryption } = options;
  await hasStorageKey(encryption);
  const onRetry = (verb: string): void => observers?.onStoreRetry(verb);
  const ports = { telemetry, onRetry, machine: clock, ...(blobs && { blobs }) };
  const log = { settings: context.blobSettings, ports };
  const { openStandby } = await import("../../storage/open.ts");
  const standby = await openStandby(options.storeUrl, { onNotice, encryption, log });
  return revocationsOf(context)?.following(standby) ?? standby;
}

/** Closing the result closes the store. @throws store errors */
export async function openServedEngine(
  context: EngineContext,
  taken: Store,
  location: StoreLocation,
) {
  const { options, random, telemetry, islands, load } = context;
  const prepared = await prepareStore(context, taken);
  const { store, clock } = prepared;
  const restorable = await openRestorable({
    store,
    clock,
    random,
    telemetry,
    open: (restore) => newEngine(context, prepared, location, restore),
    async serve(engine) {
      await islands.startEngine(engine);
      return load?.watch(engine) ?? engine;
    },
  });
  return {
    /** Forwards to the current engine, for callers that keep a reference across restores. */
    engine: forwarding<Engine>(() => restorable.current().engine),
    log: store.log,
    /** The current target of requests. */
    lockd: restorable.lockd,
    indexBacklog: () => restorable.current().index.backlog(),
    /** Undefined for a plaintext store. */
    keys: store.encryption && (await watchKeys(store.encryption, options.encryption)),
    isRestoring: restorable.isRestoring,
    close: () => restorable.close().finally(() => store.close()),
  };
}

function revocationsOf({ options, certificates, telemetry, islands }: EngineContext) {
  return (
    certificates &&
    new ServerRevocations(options.ha.self, certificates, telemetry, islands.revocations)
  );
}

/** Instruments the store, and opens its clock. */
async function prepareStore(context: EngineContext, rawStore: Store) {
  const { options, telemetry, observers, clock: machine, random, onNotice } = context;
  const { openClock } = await import("../../engine/store-clock/store-clock.ts");
  const { backendHash } = await import("../../storage/open.ts");
  await logEncryption(rawStore, options.encryption, telemetry);
  const store = observers?.store(rawStore) ?? rawStore;
  await (await import("../../features/shared-log/engine/raise-tokens.ts")).raiseTokensAfterLoss(
    store,
  );
  const onStep = (ms: number): void =>
    telemetry.warn("server.lifecycle.core", "clock.step", { ahead_ms: ms });
  const clock = await openClock({ store, machine, onStep });
  const hash = await backendHash({ store, storeUrl: options.storeUrl, random, onNotice });
  if (isPostgresUrl(options.storeUrl)) void warnOfPooler(context);
  return { store, clock, hash };
}

/** A program cannot see how its server reaches the store, so the server must say it. */
async function warnOfPooler({ options, onNotice }: NodeContext): Promise<void> {
  const pooler = await import("../../features/sql/client/postgres/pooler.ts");
  const pool = await pooler.poolOfStore({ store: options.storeUrl, env: options.blobs.env });
  if (pool === undefined) return;
  onNotice("storage.postgres.pooler", { message: pooler.servedPoolerWarning });
}

async function newEngine(
  context: EngineContext,
  { store, clock, hash }: Awaited<ReturnType<typeof prepareStore>>,
  location: StoreLocation,
  restore: Restore,
) {
  const { options, version, defaultNamespace, telemetry, random, islands, load } = context;
  const measures = context.observers?.measures;
  const revokingServer = revocationsOf(context);
  await revokingServer?.load("owner", async (name) => (await store.get(name))?.bytes);
  const [{ Engine }, { openIndex, queryEngineDefault }, { keptOpen }] = await Promise.all([
    import("../../engine/engine.ts"),
    import("../../features/query/storage/open-index.ts"),
    import("../../storage/decorators/store-with.ts"),
  ]);
  const island = await islands.engineOptions(location);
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
    qrfState: () => load?.shedder?.state ?? "disengaged",
    transactions: { ...options.engine.transactions, backendHash: hash },
    island,
    index: () => index,
    queryEngineDefault: engineDefault,
    defaultNamespace,
    restore,
    revokingServer,
  });
  return { engine, index };
}

/** Why the store seems to belong to some CA already; undefined if nothing shows that. */
export async function signOfOtherCa(
  url: string,
  { label, blobs }: { readonly label: string; readonly blobs: BlobSettings },
): Promise<string | undefined> {
  const { storeEncryption } = await import("../../storage/open.ts");
  const keyIds = (await storeEncryption(url, { settings: blobs }))?.keyIds.join(" and ");
  if (keyIds) return `${label} is encrypted with the storage key ${keyIds}, which a new CA lacks`;
  const location = await (await import("../../storage/store-location.ts")).locationOf(url);
  if (location.kind !== "log") return undefined;
  const { readLogOwner, openError } = await import(
    "../../features/shared-log/storage/log/open-log.ts"
  );
  const owner = await readLogOwner(location.url, { settings: blobs }).catch((error: unknown) => {
    throw openError(error);
  });
  return owner?.cas?.length ? `${label} is served by ${owner.node}, which has a CA` : undefined;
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
