/**
 * Puts core and features together into one lockd server: its listeners, its ownership of the store,
 * its island and its observers. Signals and exit codes are left to `life-cycle.ts`.
 */

import { rmSync } from "node:fs";
import { hostname } from "node:os";
import type { Lockd } from "../../api/lockd.ts";
import { normalizeNamespace } from "../../api/names.ts";
import type { StoreFault } from "../../api/observation.ts";
import { type Health, healthOf } from "../../api/server-health.ts";
import { reasonOf } from "../../api/usage-error.ts";
import { isLinkedSocket, socketName } from "../../embedded/owner-socket.ts";
import {
  type IslandServices,
  openIslandServices,
} from "../../features/islands/server/island-services.ts";
import { warnOfIgnoredVariables } from "../../features/telemetry/platform/tracing-settings.ts";
import { systemRandom } from "../../platform/random.ts";
import { usableSocketPath } from "../../platform/socket-path.ts";
import { type MachineClock, pause } from "../../ports/clock.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { Standby } from "../../storage/standby.ts";
import type { StoreFaults } from "../../storage/store-faults.ts";
import type { StoreLocation } from "../../storage/store-location.ts";
import type { Route } from "../endpoints/route.ts";
import type { ListenerAddress } from "../listener.ts";
import type { HandOver, RunningServer, ServerOptions } from "../server.ts";
import type { ServerCertificates } from "./certificates.ts";
import type { NodeContext } from "./context.ts";
import { listenerId } from "./listener-id.ts";
import { warnIfLocalOnly, warnIfNameIsLoopback } from "./loopback-warnings.ts";
import type { HaOptions, NodeOptions } from "./options.ts";
import { Ownership } from "./ownership.ts";
import {
  type EngineContext,
  forwarding,
  openServedEngine,
  openServedStandby,
  type ServedEngine,
} from "./served-engine.ts";
import { sweepLoop } from "./sweep-loop.ts";

const failurePollMs = 1_000;

export interface NodeDependencies extends Pick<EngineContext, "version" | "blobs"> {
  /** Required if the options have `tls`. */
  readonly certificates?: ServerCertificates | undefined;
  readonly telemetry: Telemetry;
  readonly clock: MachineClock;
  /** Called when an assertion has failed; the caller should then stop the node. */
  readonly onBug: () => void;
  /** Aborts a start that is waiting for a shared log. */
  readonly signal?: AbortSignal | undefined;
}

export interface ServingNode {
  readonly server: RunningServer;
  /** The engine of the current ownership. */
  readonly lockd: Lockd;
  /** Follows the client certificates that expire soon; undefined without TLS. */
  readonly expiring: IslandServices["expiring"];
  /** Logs if the key files have changed so that the next start would use other keys, or fail. */
  checkStorageKeys(): void;
  health(): Health;
  /** Resolves with a fault of the store that only a restart ends, or without one at `ended`. */
  failure(ended: AbortSignal): Promise<StoreFault | undefined>;
  stop(): Promise<void>;
}

/**
 * Resolves once the server listens, as owner or as standby; undefined if the start was aborted.
 * @throws if it cannot listen, or could never use the store
 */
export async function startNode(
  options: NodeOptions,
  dependencies: NodeDependencies,
): Promise<ServingNode | undefined> {
  const defaultNamespace = normalizeNamespace(options.defaultNamespace, "default");
  const context = { ...dependencies, options, defaultNamespace, random: systemRandom() };
  const observers = await openObservers(context);
  const load = await openLoad(context, observers);
  const { telemetry } = observers ?? context;
  const onNotice: NodeContext["onNotice"] = (event, fields) =>
    telemetry.warn("storage.backend.core", event, fields);
  const onEndpoint = (message: string) => onNotice("storage.s3.endpoint", { message });
  const blobSettings = { ...options.blobs, onEndpoint };
  const node = new Node({ ...context, observers, load, telemetry, onNotice, blobSettings });
  try {
    return await node.start();
  } catch (error) {
    await node.stop();
    if (dependencies.signal?.aborted !== true) throw error;
    return undefined;
  }
}

/** The endpoints that the features add to those of the core. */
export async function loadFeatureRoutes(): Promise<readonly Route[]> {
  const [{ backupRoutes }, { islandRoutes }, { queryRoutes }, { observationRoutes }] =
    await Promise.all([
      import("../../features/backup/server/endpoints.ts"),
      import("../../features/islands/server/endpoints.ts"),
      import("../../features/query/server/endpoints.ts"),
      import("../../features/watch/server/endpoints.ts"),
    ]);
  return [...backupRoutes, ...islandRoutes, ...queryRoutes, ...observationRoutes];
}

type NodeParts = NodeDependencies & Omit<EngineContext, "islands">;

class Node {
  readonly #deps: NodeParts;
  readonly #stopping = new AbortController();
  #ownership: Ownership<ServedEngine> | undefined;
  #server: RunningServer | undefined;
  #islands: IslandServices | undefined;
  #drains = true;

  constructor(deps: NodeParts) {
    this.#deps = deps;
  }

  async start(): Promise<ServingNode> {
    const deps = this.#deps;
    const { options, clock, random, telemetry, observers, certificates, signal } = deps;
    const { signal: ended } = this.#stopping;
    const islands = await openIslandServices({ ...deps, ownership: () => this.#ownership, ended });
    this.#islands = islands;
    const standby = await openServedStandby({ ...deps, islands });
    const location = standby.place;
    // Leases survive in a shared log, so a drain would only keep a standby waiting.
    this.#drains = location.kind !== "log" || options.ha.mode === "single";
    const { StoreFaults } = await import("../../storage/store-faults.ts");
    const faults = new StoreFaults({ standby, clock, telemetry });
    const ownership = new Ownership({
      ...deps,
      standby,
      faults,
      ha: effectiveHaOptions(location, options, telemetry),
      // A server may take the store at once from an owner with its own name. Process ids repeat in
      // containers, so the default name has a random part; only `--self` gives a stable one.
      node: options.ha.self ?? `${hostname()}/${process.pid}-${random.uuid().slice(-6)}`,
      cas: () => certificates?.caFingerprints() ?? [],
      openEngine: (store) => openServedEngine({ ...deps, islands }, store, location),
      onChange: (isActive) => {
        observers?.onRoleChange(isActive);
        if (isActive) void this.#listenOnOwnerSocket(location);
      },
    });
    this.#ownership = ownership;
    signal?.addEventListener("abort", standby.interrupt);
    await ownership.prepare();
    signal?.removeEventListener("abort", standby.interrupt);
    await this.#startObserving(ownership, islands);
    const server = await this.#listen(ownership, standby, islands);
    this.#server = server;
    certificates?.serve(server, clock, ended);
    if (location.kind === "log") warnIfLocalOnly([server.endpoints[0], options.ha.self], telemetry);
    warnIfNameIsLoopback(options.listen, server.endpoints[0], telemetry);
    // Join before claiming the store: a server that cannot join must not displace its predecessor.
    await islands.join();
    const [bound = ""] = server.endpoints;
    await ownership.start([options.ha.self ?? reachableAt(bound)], listenerId(bound));
    islands.maintain();
    void sweepLoop(
      { sweep: options.sweep, clock, telemetry, ownership, idleMs: server.idleMs },
      ended,
    );
    return {
      server,
      lockd: forwarding(() => ownership.owned().engine),
      expiring: islands.expiring,
      checkStorageKeys: () => ownership.served?.keys?.logChanges(telemetry),
      health: () => healthOf({ ha: ownership.status(), draining: ended.aborted }),
      failure: (over) => this.#awaitFailure(faults, over),
      stop: () => this.stop(),
    };
  }

  /** It polls, because the journal's thread can fail while no call is running. */
  async #awaitFailure(faults: StoreFaults, ended: AbortSignal): Promise<StoreFault | undefined> {
    while (!ended.aborted) {
      const fault = faults.incurable();
      // No holder can release its lease any more, so a drain would only prolong the outage.
      this.#drains &&= fault === undefined;
      if (fault !== undefined) return fault;
      await pause(this.#deps.clock, failurePollMs, ended);
    }
    return undefined;
  }

  async stop(): Promise<void> {
    const { observers, load } = this.#deps;
    const ownership = this.#ownership;
    this.#stopping.abort();
    try {
      const drains = this.#drains && ownership?.served !== undefined;
      // A failure is thrown below, once the listeners are closed.
      const handOver: HandOver = async (quiet) =>
        ownership?.stop(() => quiet().then(() => this.#islands?.leaveBriefly())).catch(() => {});
      if (ownership?.yieldToStandby() === true) await this.#server?.stop(async () => {});
      else await this.#server?.stop(drains ? undefined : handOver);
    } finally {
      await observers?.unlisten();
      await ownership?.stop().finally(() => this.#islands?.close());
      load?.shedder?.stop();
      await observers?.stop();
    }
  }

  /** Starts load shedding and the metrics listener, if they are on. @throws listen_failed */
  async #startObserving(ownership: Ownership<ServedEngine>, islands: IslandServices) {
    const { observers, load, certificates } = this.#deps;
    if (load === undefined) return;
    load.shedder?.start();
    await observers?.listen({
      ...load,
      lockd: () => ownership.served?.engine,
      ha: () => ownership.status(),
      indexBacklog: () => ownership.served?.indexBacklog() ?? [],
      ready: () => this.#server !== undefined && !this.#stopping.signal.aborted,
      certificates: certificates && (() => certificates.summary()),
      expiringClients: () => islands.expiring?.count ?? 0,
      encryption: () => ownership.served?.keys,
      space: () => ownership.space(),
    });
  }

  async #listen(
    ownership: Ownership<ServedEngine>,
    { place: location, writer }: Standby,
    islands: IslandServices,
  ): Promise<RunningServer> {
    const deps = this.#deps;
    const { options, clock, random, telemetry, observers, certificates, defaultNamespace } = deps;
    const ownerSockets =
      ownership.served === undefined ? [] : await ownerSocket(location, telemetry);
    const { startServer } = await import("../server.ts");
    const featureRoutes = await loadFeatureRoutes();
    return await startServer({
      version: deps.version,
      sparesLoopback: options.sparesLoopback,
      bodyIdleTimeoutMs: options.bodyIdleTimeoutMs,
      drainGraceMs: options.drainGraceMs,
      keepsLeases: location.kind !== "memory",
      shutdownTimeoutMs: options.shutdownTimeoutMs,
      lockd: () => ownership.owned().lockd(),
      featureRoutes,
      gate: ownership,
      cluster: islands.cluster,
      leaveCluster: islands.leave,
      beforeClose: () => ownership.giveUpListener(),
      openForwarder: await forwarderFor(deps, ownership),
      ...(writer && { writer }),
      tls: certificates && { ...certificates.tlsOptions(defaultNamespace), ...islands.tls },
      defaultNamespace,
      enrol: islands.enrol,
      guard: await openGuard(deps),
      observer: observers?.requests,
      onDrained: observers?.onDrained,
      clock,
      random,
      telemetry,
      self: options.ha.self,
      listeners: [options.listen, ...ownerSockets],
      onBug: deps.onBug,
    });
  }

  /** After a takeover, listens on the socket in the store directory, which only the owner binds. */
  async #listenOnOwnerSocket(location: StoreLocation): Promise<void> {
    const { telemetry } = this.#deps;
    const server = this.#server;
    if (server === undefined) return;
    for (const address of await ownerSocket(location, telemetry)) {
      server.listenOn(address).catch((error: unknown) => {
        telemetry.warn("server.lifecycle.core", "owner_socket.failed", { error: reasonOf(error) });
      });
    }
  }
}

/** A local store does not record its owner's address, so `concurrent` becomes `failover`. */
function effectiveHaOptions(
  location: StoreLocation,
  { ha }: NodeOptions,
  telemetry: Telemetry,
): HaOptions {
  if (location.kind === "log" || ha.mode !== "concurrent") return ha;
  const fields = { requested: ha.mode, mode: "failover", reason: "the store is local" };
  telemetry.warn("server.lifecycle.init", "ha.mode.override", fields);
  return { ...ha, mode: "failover" };
}

async function ownerSocket(
  location: StoreLocation,
  telemetry: Telemetry,
): Promise<ListenerAddress[]> {
  if (location.kind !== "sqlite") return [];
  const { accessInSync } = await import("../../platform/files/inherited-access.ts");
  const path = `${location.directory}/${socketName}`;
  if (isLinkedSocket(path)) rmSync(path, { force: true });
  const via = usableSocketPath(path);
  if (via !== undefined) return [{ proto: "unix", path, via, ...accessInSync(location.directory) }];
  telemetry.warn("server.lifecycle.init", "owner_socket.path_too_long", { path });
  return [];
}

type StartContext = Omit<NodeContext, "onNotice" | "blobSettings">;

/** Undefined when metrics and tracing are off; none of their code is loaded then. */
async function openObservers(context: StartContext) {
  const { metricsListen, tracing } = context.options;
  warnOfIgnoredVariables(tracing, context.telemetry);
  if (metricsListen === undefined && tracing.endpoint === undefined) return undefined;
  const observers = await import("../../features/telemetry/server/observers.ts");
  return await observers.openObservers(context);
}

async function openLoad(context: StartContext, observers: EngineContext["observers"]) {
  const { options, clock, telemetry } = context;
  const { measures, meters } = observers ?? {};
  if (options.shedding === undefined && measures === undefined) return undefined;
  const { watchLoad } = await import("../protection/watched-calls.ts");
  return watchLoad({ shedding: options.shedding, clock, telemetry, measures, meters });
}

async function openGuard({ options, clock, telemetry, observers }: NodeParts) {
  const { guard: limits } = options;
  if (limits === undefined) return undefined;
  const { ConnectionGuard } = await import("../protection/connection-guard.ts");
  return new ConnectionGuard({ limits, clock, telemetry, measures: observers?.measures });
}

/** Only in the mode `concurrent`, which needs a shared log, does a standby forward requests. */
async function forwarderFor(
  { clock, certificates }: NodeContext,
  gate: Ownership<ServedEngine>,
): Promise<ServerOptions["openForwarder"]> {
  if (gate.status().mode !== "concurrent") return undefined;
  const { OwnerForwarder } = await import("../../features/shared-log/server/forwarder.ts");
  return (peerOn) => new OwnerForwarder({ clock, gate, material: certificates?.material, peerOn });
}

/** The URL at which others reach a server: a wildcard address is replaced by the host name. */
export function reachableAt(endpoint: string): string {
  return endpoint.replace(/^(https?:\/\/)(0\.0\.0\.0|\[::\])(?=:)/, `$1${hostname()}`);
}
