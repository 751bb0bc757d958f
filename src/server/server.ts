/** Starts the listeners of a server, and stops them after a drain or a handover. */

import assert from "node:assert";
import type { X509Certificate } from "node:crypto";
import type { Socket } from "node:net";
import type { Caller } from "../api/access.ts";
import type { Enrolment, EnrolRequest } from "../api/enrolment.ts";
import { pause, within } from "../ports/clock.ts";
import { isForwarded } from "./gate.ts";
import { http1Server } from "./http/http1-server.ts";
import type { HttpRequest, HttpResponse } from "./http/messages.ts";
import { foreignHost } from "./http/origin-check.ts";
import { limitStalls, type StallOptions } from "./http/stalled-bodies.ts";
import {
  type Connections,
  Listener,
  type ListenerAddress,
  listen,
  withProbeTimeout,
} from "./listener.ts";
import type { ConnectionGuard } from "./protection/connection-guard.ts";
import { type Forwarder, Router, type RouterDependencies } from "./router.ts";
import type { TlsMaterial } from "./tls/client-trust.ts";
import type { TlsConnections, TlsOptions } from "./tls/tls-connections.ts";

/** Minimum time for closing connections gracefully. */
const closeMsMin = 10;

/** Part of the shutdown budget that leases may use to drain; the rest closes connections. */
const drainShare = 0.8;

/** Milliseconds between two counts of running leases while draining. */
const drainPollMs = 250;

/** Before a handover, calls in flight get this long to finish. */
const quietMsMax = 750;
const quietPollMs = 5;

/** How long the listeners stay open for a handover. */
const handOverMsMax = 2_000;

const sys = "server.shutdown.controller";

/** Releases the store after `quiet` has resolved, which it does once running calls have ended. */
export type HandOver = (quiet: () => Promise<void>) => Promise<void>;

export interface ServerOptions
  extends Omit<RouterDependencies, "callerOf" | "foreignHost" | "forwarder" | "enrol">,
    StallOptions {
  readonly listeners: readonly ListenerAddress[];
  /** The URL by which others know this server. */
  readonly self?: string | undefined;
  /** With it, TCP listeners speak mutual TLS; unix sockets never do. */
  readonly tls?: TlsOptions | undefined;
  /** Issues certificates to the peer that has proved the key of `leaf`. */
  readonly enrol?: ((body: EnrolRequest, leaf: X509Certificate) => Promise<Enrolment>) | undefined;
  /** With it, a standby forwards requests. `peerOn` gives a TLS connection's certificates. */
  readonly openForwarder?: ((peerOn: TlsConnections["peerOn"]) => ServerForwarder) | undefined;
  /** Protects the TCP listeners. */
  readonly guard?: ConnectionGuard | undefined;
  /** On a listener without TLS, the guard ignores clients on this machine. */
  readonly sparesLoopback?: boolean | undefined;
  /** How long holders get to finish at shutdown; 0 skips the drain. */
  readonly drainGraceMs: number;
  /** True if the store outlasts this process, so that holders can go on after a restart. */
  readonly keepsLeases?: boolean | undefined;
  /** Limit of the whole shutdown; 0 for none. */
  readonly shutdownTimeoutMs: number;
  /** Runs after the drain, when holders no longer need the cluster, and before listeners close. */
  readonly leaveCluster?: (() => Promise<void>) | undefined;
  /** Called just before the listeners close. Open connections are still served afterwards. */
  readonly beforeClose?: (() => void) | undefined;
  readonly onDrained?: ((drain: DrainSummary) => void) | undefined;
}

export interface ServerForwarder extends Forwarder {
  /** New requests present these certificates; those in flight keep their connections. */
  use(material: TlsMaterial): void;
  close(): void;
}

export interface DrainSummary {
  readonly activeLeases: number;
  readonly remainingLeases: number;
  readonly elapsedMs: number;
}

export interface RunningServer {
  /** Endpoints in the order of the listeners. */
  readonly endpoints: readonly string[];
  /** Milliseconds since the last request that was not a health check. */
  idleMs(): number;
  /** Open calls that may have caused an uncaught error, with their correlation ids. */
  suspects(): readonly string[];
  /** Switches to these certificates, and closes the connections that they no longer admit. */
  useTls(material: TlsMaterial, graceMs?: number): void;
  /** Adds a listener. @throws listen_failed */
  listenOn(address: ListenerAddress): Promise<void>;
  /**
   * Drains, or runs `handOver` instead; then closes the listeners and cuts the remaining
   * connections. Idempotent. Leases are not released.
   */
  stop(handOver?: HandOver): Promise<void>;
}

/**
 * Serves a `Lockd` on all given listeners: over HTTP/1.1, and with TLS also over HTTP/2.
 * @throws listen_failed when an address cannot be listened on; nothing is left open then
 */
export async function startServer(options: ServerOptions): Promise<RunningServer> {
  const secure: TlsConnections[] = [];
  const peerOn = (socket: Socket) => secure.map((one) => one.peerOn(socket)).find(Boolean);
  const forwarder = options.openForwarder?.(peerOn);
  const router = new Router({
    ...options,
    callerOf: (request) => callerOf(request, secure),
    foreignHost: (request) =>
      options.listeners.map((one) => foreignHost(request, one, options.self)).find(Boolean),
    enrol(body, request) {
      const peer = isForwarded(request) ? undefined : peerOn(request.socket);
      return peer && options.enrol?.(body, peer.leaf);
    },
    forwarder,
  });
  const listeners: Listener[] = [];
  const endpoints: string[] = [];
  const listenOn = async (address: ListenerAddress): Promise<void> => {
    const { connections, tls } = await connectionsFor(address, router, options);
    const listener = new Listener(connections);
    listeners.push(listener);
    if (tls !== undefined) secure.push(tls);
    const endpoint = await listen(listener.server, address, tls === undefined ? "http" : "https");
    endpoints.push(endpoint);
    options.telemetry.info("server.lifecycle.core", "listening", {
      network: address.proto,
      address: endpoint,
      mtls: tls !== undefined,
    });
  };
  try {
    for (const address of options.listeners) await listenOn(address);
  } catch (error) {
    await Promise.all(listeners.map((one) => one.closeNow()));
    throw error;
  }
  let stopping: Promise<void> | undefined;
  return {
    endpoints,
    idleMs: () => performance.now() - router.lastActivityAt,
    suspects: () => router.suspects(),
    useTls(material, graceMs) {
      for (const tls of secure) tls.use(material, graceMs);
      forwarder?.use(material);
    },
    listenOn,
    stop: (handOver) => {
      stopping ??= stopServer(options, router, listeners, handOver).finally(() => {
        forwarder?.close();
        router.log.audit.flush();
      });
      return stopping;
    },
  };
}

/** Undefined only without TLS, where everything is allowed. */
function callerOf(request: HttpRequest, secure: readonly TlsConnections[]): Caller | undefined {
  if (!("encrypted" in request.socket)) return undefined;
  for (const tls of secure) {
    const caller = tls.callerOf(request);
    if (caller !== undefined) return caller;
  }
  return assert.fail("a request came over TLS without an accepted certificate");
}

async function connectionsFor(
  address: ListenerAddress,
  router: Router,
  options: ServerOptions,
): Promise<{ readonly connections: Connections; readonly tls?: TlsConnections }> {
  const { clock, telemetry, guard } = options;
  const handle = (request: HttpRequest, response: HttpResponse): void => {
    limitStalls(router, request, response, options);
    void router.handle(request, response);
  };
  const http1 = http1Server(router, handle, options.tls?.streamsMax);
  if (address.proto === "unix") return { connections: http1 };
  if (options.tls === undefined) {
    return { connections: guard ? withProbeTimeout(http1, guard, options) : http1 };
  }
  const { TlsConnections } = await import("./tls/tls-connections.ts");
  const tls = new TlsConnections(options.tls, { clock, telemetry, guard, router, handle, http1 });
  return { connections: tls, tls };
}

/** Hands the store over or lets its leases drain, then closes the connections. */
async function stopServer(
  options: ServerOptions,
  router: Router,
  listeners: readonly Listener[],
  handOver: HandOver | undefined,
): Promise<void> {
  const { clock, telemetry } = options;
  const startedAt = clock.monotonicMs();
  const budgetMs = options.shutdownTimeoutMs === 0 ? Infinity : options.shutdownTimeoutMs;
  router.draining = handOver === undefined;
  // At an announcement, some clients commit whatever they have staged so far.
  router.announcesDrain = router.draining && options.keepsLeases !== true;
  if (handOver === undefined) await drain(options, router, budgetMs);
  else {
    const quiet = async (): Promise<void> => {
      while (router.running > 0 && clock.monotonicMs() - startedAt < quietMsMax) {
        await pause(clock, quietPollMs);
      }
    };
    await within(clock, Math.min(handOverMsMax, budgetMs), handOver(quiet));
  }
  await options.leaveCluster?.();
  options.beforeClose?.();
  const leftMs = Math.max(closeMsMin, budgetMs - (clock.monotonicMs() - startedAt));
  const closed = Promise.all(listeners.map((one) => one.close())).then(() => true);
  const inTime = await Promise.race([
    closed,
    pause(clock, Math.min(leftMs, 60_000)).then(() => false),
  ]);
  if (inTime) return;
  telemetry.warn(sys, "shutdown.http.timeout_force_close", {});
  await Promise.all(listeners.map((one) => one.closeNow()));
}

/** Rejects new acquires, and waits for active leases to end. */
async function drain(options: ServerOptions, router: Router, budgetMs: number): Promise<void> {
  const { lockd } = router;
  const { clock, telemetry } = options;
  const startedAt = clock.monotonicMs();
  const graceMs = Math.min(options.drainGraceMs, drainShare * budgetMs);
  lockd.beginDrain(graceMs);
  if (graceMs <= 0) telemetry.info(sys, "shutdown.drain.skip", {});
  else {
    const activeLeases = lockd.liveLeases();
    telemetry.info(sys, "shutdown.drain.begin", {
      active_leases: activeLeases,
      grace_period: `${graceMs}ms`,
      force_release: false,
      notify_clients: router.announcesDrain,
    });
    while (lockd.liveLeases() > 0 && clock.monotonicMs() - startedAt < graceMs) {
      telemetry.debug(sys, "shutdown.drain.wait", { active_leases: lockd.liveLeases() });
      await pause(clock, drainPollMs);
    }
    // A transaction that still waits for a key would keep its connection open.
    lockd.beginDrain(0);
    const remainingLeases = lockd.liveLeases();
    const elapsedMs = Math.round(clock.monotonicMs() - startedAt);
    options.onDrained?.({ activeLeases, remainingLeases, elapsedMs });
    telemetry.info(sys, "shutdown.drain.complete", {
      active_leases: activeLeases,
      released: Math.max(0, activeLeases - remainingLeases),
      remaining: remainingLeases,
      forced_releases: 0,
      elapsed: `${elapsedMs}ms`,
    });
  }
}
