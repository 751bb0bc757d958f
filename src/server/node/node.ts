/**
 * Assembles one lockd server from its observers, listeners, island and ownership of the store.
 * Signals and exit codes are left to `life-cycle.ts`.
 */

import { rmSync } from "node:fs";
import { hostname } from "node:os";
import type { Lockd } from "../../api/lockd.ts";
import { normalizeNamespace } from "../../api/names.ts";
import type { StoreFault } from "../../api/observation.ts";
import { type Health, healthOf } from "../../api/server-health.ts";
import { reasonOf } from "../../api/usage-error.ts";
import { isLinkedSocket, socketName } from "../../embedded/owner-socket.ts";
import type { KeyWatch } from "../../features/encryption/server/key-watch.ts";
import { servedEnrolment } from "../../features/islands/server/enrolment.ts";
import type { ServedIsland } from "../../features/islands/server/served-island.ts";
import type { SharedRevocations } from "../../features/islands/server/shared-revocations.ts";
import type { LockdMetrics } from "../../features/telemetry/server/lockd-metrics.ts";
import { systemRandom } from "../../platform/random.ts";
import { usableSocketPath } from "../../platform/socket-path.ts";
import { type MachineClock, pause, within } from "../../ports/clock.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { Standby } from "../../storage/standby.ts";
import type { StoreFaults } from "../../storage/store-faults.ts";
import type { StoreLocation } from "../../storage/store-location.ts";
import type { ListenerAddress } from "../listener.ts";
import type { GuardDependencies } from "../protection/connection-guard.ts";
import type { DrainSummary, HandOver, RunningServer, ServerOptions } from "../server.ts";
import type { ServerCertificates } from "./certificates.ts";
import { openObservers } from "./observers.ts";
import type { HaOptions, NodeOptions } from "./options.ts";
import { Ownership } from "./ownership.ts";
import {
  forwarding,
  type NodeContext,
  openServedEngine,
  openServedStandby,
} from "./served-engine.ts";
import { sweepLoop } from "./sweep-loop.ts";

/** How long a handover waits while the other islands are notified that this server leaves. */
const leaveBeforeHandOverMs = 250;

const failurePollMs = 1_000;

export interface NodeDependencies extends Pick<NodeContext, "version" | "blobs"> {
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
  keys(): KeyWatch | undefined;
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
  const shared = { ...dependencies, options, defaultNamespace };
  const node = new Node({
    ...shared,
    observers: await openObservers(shared),
    random: systemRandom(),
  });
  try {
    return await node.start();
  } catch (error) {
    await node.stop();
    if (dependencies.signal?.aborted !== true) throw error;
    return undefined;
  }
}

class Node {
  readonly #deps: NodeDependencies & NodeContext;
  readonly #stopping = new AbortController();
  #ownership: Ownership | undefined;
  #server: RunningServer | undefined;
  #island: ServedIsland | undefined;
  #drains = true;

  constructor(deps: NodeDependencies & NodeContext) {
    this.#deps = deps;
  }

  async start(): Promise<ServingNode> {
    const deps = this.#deps;
    const { options, clock, random, observers, certificates, signal } = deps;
    const { telemetry, measures } = observers;
    const servedIsland =
      options.island &&
      (await (
        await import("../../features/islands/server/served-island.ts")
      ).openIsland(deps, options.island));
    this.#island = servedIsland;
    const sharedRevocations = await this.#shareRevocations();
    const standby = await openServedStandby(deps);
    const location = standby.place;
    const island = servedIsland && {
      options: () => servedIsland.options(location),
      started: () => servedIsland.started(),
    };
    // Leases survive in a shared log, so a drain would only keep a standby waiting.
    this.#drains = location.kind !== "log" || options.ha.mode === "single";
    const { StoreFaults } = await import("../../storage/store-faults.ts");
    const faults = new StoreFaults({ standby, clock, telemetry });
    const ownership = new Ownership({
      ...deps,
      standby,
      faults,
      telemetry,
      ha: effectiveHaOptions(location, options, telemetry),
      // A server may take the store at once from an owner with its own name. Process ids repeat in
      // containers, so the default name has a random part; only `--self` gives a stable one.
      node: options.ha.self ?? `${hostname()}/${process.pid}-${random.uuid().slice(-6)}`,
      cas: () => certificates?.caFingerprints() ?? [],
      openEngine: (store) => openServedEngine({ ...deps, island, sharedRevocations }, store),
      onChange: (isActive) => {
        measures?.count("lockd.ha.changes", 1, { lockd_ha_state: isActive ? "active" : "passive" });
        if (isActive) void this.#listenOnOwnerSocket(location);
      },
    });
    this.#ownership = ownership;
    signal?.addEventListener("abort", standby.interrupt);
    await ownership.prepare();
    signal?.removeEventListener("abort", standby.interrupt);
    const enrolment = servedEnrolment(deps, servedIsland?.file, sharedRevocations);
    const server = await this.#listen(ownership, standby, enrolment?.enrol);
    this.#server = server;
    const { signal: ended } = this.#stopping;
    certificates?.serve(server, clock, ended);
    // Join before claiming the store: a server that cannot join must not displace its predecessor.
    await servedIsland?.start();
    await ownership.start([options.ha.self ?? reachableAt(server.endpoints[0] ?? "")]);
    void enrolment?.maintain(ended);
    void sharedRevocations?.run();
    void sweepLoop(
      { sweep: options.sweep, clock, telemetry, ownership, idleMs: server.idleMs },
      ended,
    );
    return {
      server,
      lockd: forwarding(() => ownership.owned().engine),
      keys: () => ownership.served?.keys,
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
    const { observers } = this.#deps;
    const ownership = this.#ownership;
    this.#stopping.abort();
    try {
      const drains = this.#drains && ownership?.served !== undefined;
      // A failure is thrown below, once the listeners are closed.
      const handOver: HandOver = async (quiet) =>
        ownership?.stop(() => quiet().then(() => this.#leaveBriefly())).catch(() => {});
      if (ownership?.yieldToStandby() === true) await this.#server?.stop(async () => {});
      else await this.#server?.stop(drains ? undefined : handOver);
    } finally {
      await observers.unlisten();
      await ownership?.stop().finally(() => this.#island?.close());
      await observers.stop();
    }
  }

  /** Learns, before this server listens, what was revoked while it was down. */
  async #shareRevocations(): Promise<SharedRevocations | undefined> {
    const { certificates, clock, observers } = this.#deps;
    if (certificates === undefined) return undefined;
    const shared = new (
      await import("../../features/islands/server/shared-revocations.ts")
    ).SharedRevocations({
      ...{ certificates, clock, observers, island: this.#island, ended: this.#stopping.signal },
      ownership: () => this.#ownership,
    });
    await shared.catchUp();
    return shared;
  }

  /** Leaves the cluster under a time limit: that needs the store, which a successor waits for. */
  async #leaveBriefly(): Promise<void> {
    const left = this.#island?.leave();
    if (left !== undefined) await within(this.#deps.clock, leaveBeforeHandOverMs, left);
  }

  async #listen(
    ownership: Ownership,
    standby: Standby,
    enrol: ServerOptions["enrol"],
  ): Promise<RunningServer> {
    const { place: location, writer } = standby;
    const { options, clock, random, observers, certificates, defaultNamespace, onBug } = this.#deps;
    const { telemetry, measures } = observers;
    await observers.listen({
      lockd: () => ownership.served?.engine,
      ha: () => ownership.status(),
      indexBacklog: () => ownership.served?.indexBacklog() ?? [],
      ready: () => this.#server !== undefined && !this.#stopping.signal.aborted,
      certificates: certificates && (() => certificates.summary()),
      encryption: () => ownership.served?.keys,
      space: () => ownership.space(),
    });
    const ownerSockets =
      ownership.served === undefined ? [] : await ownerSocket(location, telemetry);
    const { startServer } = await import("../server.ts");
    const { noCluster } = await import("../../features/islands/engine/consensus/no-island.ts");
    return await startServer({
      sparesLoopback: options.sparesLoopback,
      bodyIdleTimeoutMs: options.bodyIdleTimeoutMs,
      drainGraceMs: options.drainGraceMs,
      shutdownTimeoutMs: options.shutdownTimeoutMs,
      lockd: () => ownership.owned().lockd(),
      gate: ownership,
      cluster: this.#island?.node ?? noCluster,
      leaveCluster: async () => this.#island?.leave(),
      forwards: ownership.status().mode === "concurrent",
      ...(writer && { writer }),
      tls: certificates?.tlsOptions(defaultNamespace),
      defaultNamespace,
      enrol,
      guard: await openGuard(options, { clock, telemetry, measures }),
      observer: observers.requests,
      onDrained: (drain) => recordDrain(measures, drain),
      clock,
      random,
      telemetry,
      listeners: [options.listen, ...ownerSockets],
      onBug,
    });
  }

  /** After a takeover, listens on the socket in the store directory, which only the owner binds. */
  async #listenOnOwnerSocket(location: StoreLocation): Promise<void> {
    const { telemetry } = this.#deps.observers;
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
  const { accessIn } = await import("../../platform/files/inherited-access.ts");
  const path = `${location.directory}/${socketName}`;
  if (isLinkedSocket(path)) rmSync(path, { force: true });
  const via = usableSocketPath(path);
  if (via !== undefined) return [{ proto: "unix", path, via, ...accessIn(location.directory) }];
  telemetry.warn("server.lifecycle.init", "owner_socket.path_too_long", { path });
  return [];
}

async function openGuard({ guard: limits }: NodeOptions, deps: Omit<GuardDependencies, "limits">) {
  if (limits === undefined) return undefined;
  const { ConnectionGuard } = await import("../protection/connection-guard.ts");
  return new ConnectionGuard({ ...deps, limits });
}

/** Records the drain histograms; only a scrape during shutdown sees them. */
function recordDrain(measures: LockdMetrics | undefined, drain: DrainSummary): void {
  if (measures === undefined) return;
  measures.observe("lockd.shutdown.drain.active_leases", drain.activeLeases, {});
  measures.observe("lockd.shutdown.drain.remaining_leases", drain.remainingLeases, {});
  measures.observe("lockd.shutdown.drain.elapsed_seconds", drain.elapsedMs / 1000, {});
}

/** The URL at which others reach a server: a wildcard address is replaced by the host name. */
export function reachableAt(endpoint: string): string {
  return endpoint.replace(/^(https?:\/\/)(0\.0\.0\.0|\[::\])(?=:)/, `$1${hostname()}`);
}
