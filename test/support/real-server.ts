import type { X509Certificate } from "node:crypto";
import { join } from "node:path";
import { Engine } from "../../src/engine/engine.ts";
import type { NamespaceIndex } from "../../src/features/query/engine/candidates.ts";
import { SystemClock } from "../../src/platform/clock.ts";
import { systemRandom } from "../../src/platform/random.ts";
import type { Clock } from "../../src/ports/clock.ts";
import type { Store } from "../../src/ports/store.ts";
import { silentTelemetry, type Telemetry } from "../../src/ports/telemetry.ts";
import { parseServerBundle } from "../../src/security/bundle.ts";
import type { AccessRules } from "../../src/server/access.ts";
import { type RunningServer, type ServerOptions, startServer } from "../../src/server/server.ts";
import type { TlsOptions } from "../../src/server/tls/tls-connections.ts";
import { backendHash, openStore } from "../../src/storage/open.ts";
import { featureRoutes } from "./routes.ts";

export interface RealServer {
  readonly url: string;
  readonly server: RunningServer;
  readonly lockd: Engine;
  /** Drains for at most `drainGraceMs`, then stops server and engine. */
  stop(): Promise<void>;
}

export interface TestTls {
  readonly server: { readonly pem: string };
  /** The content of the trust directory. */
  readonly trusted?: readonly X509Certificate[];
  /** Revoked serials, beside those in the bundle. */
  readonly denied?: readonly string[];
  readonly rules?: Partial<AccessRules>;
  readonly streamsMax?: number;
}

export function tlsOptionsFor(tls: TestTls): TlsOptions {
  const { trusted = [], denied = [], streamsMax = 1024 } = tls;
  const bundle = parseServerBundle(tls.server.pem, "server.pem");
  const switches = { tcAllowDefaultCa: false, tcRequireSpiffe: false, tcDisableAuth: false };
  return {
    material: { bundle, trusted, denied: new Set([...bundle.denylist, ...denied]) },
    rules: { defaultNamespace: "default", ...switches, ...tls.rules },
    streamsMax,
  };
}

/**
 * A server over an engine of its own: on a free loopback port, and for a directory also on the
 * socket inside it.
 */
export async function startRealServer(options: {
  readonly directory?: string;
  readonly clock?: Clock;
  readonly drainGraceMs?: number;
  readonly bodyIdleTimeoutMs?: number;
  readonly jsonBytesMax?: number;
  readonly index?: (store: Store) => NamespaceIndex;
  /** Wraps the store that the engine gets. */
  readonly around?: (store: Store) => Store;
  /** With it, the port speaks mutual TLS. */
  readonly tls?: TestTls;
  readonly telemetry?: Telemetry;
  /** Overrides options of the server, but not of its engine. */
  readonly serverOptions?: Partial<ServerOptions>;
}): Promise<RealServer> {
  const { directory, drainGraceMs = 0, bodyIdleTimeoutMs = 0 } = options;
  const { jsonBytesMax = 100 * 1024 * 1024 } = options;
  const url = directory === undefined ? "mem://" : `disk://${directory}`;
  const { clock = new SystemClock() } = options;
  const random = systemRandom();
  const opened = await openStore(url, { accessMode: "exclusive" });
  const store = options.around?.(opened) ?? opened;
  const { index } = options;
  const engine = new Engine({
    store,
    index: index && (() => index(store)),
    transactions: { backendHash: await backendHash({ store, storeUrl: url, random }) },
    clock,
    random,
    telemetry: silentTelemetry,
    defaultNamespace: "default",
    jsonBytesMax,
    defaultTtlSeconds: 30,
    maxTtlSeconds: 1_800,
    acquireBlockSeconds: 60,
  });
  const socket =
    directory === undefined
      ? []
      : [{ proto: "unix" as const, path: join(directory, "lockd.sock") }];
  const server = await startServer({
    version: "1.2.3",
    featureRoutes,
    lockd: engine,
    clock,
    random,
    telemetry: options.telemetry ?? silentTelemetry,
    tls: options.tls && tlsOptionsFor(options.tls),
    listeners: [{ proto: "tcp", host: "127.0.0.1", port: 0 }, ...socket],
    drainGraceMs,
    // The drain gets only a part of this time.
    shutdownTimeoutMs: 1_000 + 2 * drainGraceMs,
    bodyIdleTimeoutMs,
    onBug: (error) => {
      throw error;
    },
    ...options.serverOptions,
  });
  return {
    url: server.endpoints[0] ?? "",
    server,
    lockd: engine,
    async stop() {
      await server.stop();
      await engine.close();
    },
  };
}
