import { createServer, type Server, type ServerResponse } from "node:http";
import { failure } from "../api/errors.ts";
import { type Clock, pause } from "../engine/ports/clock.ts";
import { headerBytesMax, headersTimeoutMs } from "./limits.ts";
import { type ListenerAddress, listen } from "./listener.ts";
import { Pipelines } from "./pipelines.ts";
import { answerRefusals } from "./refusals.ts";
import { Router, type RouterParts } from "./router.ts";

/** While closing, the interval at which connections that became idle are closed. */
const closePollMs = 20;

/** Minimum time for closing connections gracefully. */
const closeMsMin = 10;

/** Part of the shutdown budget that leases may use to drain; the rest closes connections. */
const drainShare = 0.8;

/** Milliseconds between two counts of running leases while draining. */
const drainPollMs = 250;

/** Milliseconds of TCP keep-alive, so that vanished peers are noticed. */
const tcpKeepAliveMs = 15_000;

/** How long an idle connection is kept; clients rely on at least 5 minutes. */
const keepAliveTimeoutMs = 6 * 60_000;

/** Limit of header lines: enough for 64 KiB of the shortest useful headers. */
const headerLinesMax = 16 * 1024;

export interface ServerOptions extends RouterParts {
  readonly clock: Clock;
  readonly listeners: readonly ListenerAddress[];
  /** Milliseconds running leases may drain; 0 skips the drain. */
  readonly drainGraceMs: number;
  /** Milliseconds of the whole shutdown; 0: no own cap. */
  readonly shutdownTimeoutMs: number;
  /** Milliseconds a request body may stall; 0: for ever. */
  readonly bodyIdleTimeoutMs: number;
  readonly onDrained?: ((drain: DrainSummary) => void) | undefined;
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
  /** Open requests that may have caused an uncaught error: method, path and correlation id. */
  suspects(): readonly string[];
  /** Drains, then closes the listeners and cuts what is left; idempotent. Leases stay. */
  stop(): Promise<void>;
}

/**
 * Serves a `Lockd` over HTTP/1.1 on all given listeners.
 * @throws listen_failed when an address cannot be listened on; nothing is left open then
 */
export async function startServer(options: ServerOptions): Promise<RunningServer> {
  const router = new Router(options);
  const servers: Server[] = [];
  const endpoints: string[] = [];
  try {
    for (const address of options.listeners) {
      const server = newHttpServer(router, options);
      servers.push(server);
      const endpoint = await listen(server, address);
      endpoints.push(endpoint);
      options.telemetry.info("server.lifecycle.core", "listening", {
        network: address.proto,
        address: endpoint,
        mtls: false,
      });
    }
  } catch (error) {
    await Promise.all(servers.map(closeNow));
    throw error;
  }
  let stopping: Promise<void> | undefined;
  return {
    endpoints,
    idleMs: () => performance.now() - router.lastActivityAt,
    suspects: () => router.suspects(),
    stop: () => {
      stopping ??= stopServer(options, router, servers);
      return stopping;
    },
  };
}

function newHttpServer(router: Router, options: ServerOptions): Server {
  const pipelines = new Pipelines();
  const server = createServer(
    {
      maxHeaderSize: headerBytesMax,
      headersTimeout: headersTimeoutMs,
      // No limit on a request's total time: acquires wait, and uploads can take long.
      requestTimeout: 0,
      keepAliveTimeout: keepAliveTimeoutMs,
      keepAlive: true,
      keepAliveInitialDelay: tcpKeepAliveMs,
      noDelay: true,
      // Host is optional, and any value is accepted: unix socket clients send arbitrary ones.
      requireHostHeader: false,
      connectionsCheckingInterval: 1_000,
    },
    (request, response) => {
      pipelines.inTurn(response, () => {
        limitStalls(router, response, options.bodyIdleTimeoutMs);
        void router.handle(request, response);
      });
    },
  );
  // `Upgrade: h2c` is answered as ordinary HTTP/1.1; without a listener Node does just that.
  server.timeout = 0;
  server.maxRequestsPerSocket = 0;
  server.maxHeadersCount = headerLinesMax;
  // Clients may half-close and wait for their response (`nc -N`). Without this untyped Node option,
  // the pending response would be discarded.
  Object.assign(server, { httpAllowHalfOpen: true });
  answerRefusals(server, router, pipelines);
  return server;
}

function limitStalls(router: Router, response: ServerResponse, idleMs: number): void {
  if (idleMs <= 0) return;
  const request = response.req;
  request.setTimeout(idleMs, () => {
    if (request.complete) return;
    const detail = `the request's body stood still for ${idleMs} ms`;
    const stalled = (): void => void request.destroy(new Error(detail));
    if (response.headersSent) return stalled();
    response.once("finish", stalled);
    router.refuse(request, response, failure("request_timeout", detail));
  });
  // The timeout covers only the body: waits and streams that follow may idle indefinitely.
  request.once("end", () => request.socket.setTimeout(0));
}

/** Rejects new acquires, lets active leases drain, then closes the connections. */
async function stopServer(
  options: ServerOptions,
  router: Router,
  servers: readonly Server[],
): Promise<void> {
  const { lockd, clock, telemetry } = options;
  const startedAt = clock.monotonicMs();
  const budgetMs = options.shutdownTimeoutMs === 0 ? Infinity : options.shutdownTimeoutMs;
  const graceMs = Math.min(options.drainGraceMs, drainShare * budgetMs);
  const sys = "server.shutdown.controller";
  router.draining = true;
  lockd.beginDrain(graceMs);
  if (graceMs <= 0) telemetry.info(sys, "shutdown.drain.skip", {});
  else {
    const activeLeases = lockd.liveLeases();
    telemetry.info(sys, "shutdown.drain.begin", {
      active_leases: activeLeases,
      grace_period: `${graceMs}ms`,
      force_release: false,
      notify_clients: true,
    });
    while (lockd.liveLeases() > 0 && clock.monotonicMs() - startedAt < graceMs) {
      telemetry.debug(sys, "shutdown.drain.wait", { active_leases: lockd.liveLeases() });
      await pause(clock, drainPollMs);
    }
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
  const leftMs = Math.max(closeMsMin, budgetMs - (clock.monotonicMs() - startedAt));
  const closed = Promise.all(servers.map(closeGracefully)).then(() => true);
  const inTime = await Promise.race([
    closed,
    pause(clock, Math.min(leftMs, 60_000)).then(() => false),
  ]);
  if (inTime) return;
  telemetry.warn(sys, "shutdown.http.timeout_force_close", {});
  await Promise.all(servers.map(closeNow));
}

/** Stops accepting, closes idle connections, waits for the others; the socket file goes with it. */
function closeGracefully(server: Server): Promise<void> {
  return new Promise((resolve) => {
    // A connection whose last answer went out after the listener closed would idle on for minutes.
    const looking = setInterval(() => server.closeIdleConnections(), closePollMs);
    server.close(() => {
      clearInterval(looking);
      resolve();
    });
    server.closeIdleConnections();
  });
}

function closeNow(server: Server): Promise<void> {
  const closed = closeGracefully(server);
  server.closeAllConnections();
  return closed;
}
