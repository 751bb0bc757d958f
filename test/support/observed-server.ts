import { Engine } from "../../src/engine/engine.ts";
import { EveryKey } from "../../src/features/query/storage/open-index.ts";
import { StoreIndex } from "../../src/features/query/storage/store-index.ts";
import { parseOtlpEndpoint } from "../../src/features/telemetry/platform/otlp-endpoint.ts";
import { tracingSettingsOf } from "../../src/features/telemetry/platform/tracing-settings.ts";
import { openObservers } from "../../src/features/telemetry/server/observers.ts";
import { SystemClock } from "../../src/platform/clock.ts";
import { systemRandom } from "../../src/platform/random.ts";
import { silentTelemetry, type Telemetry } from "../../src/ports/telemetry.ts";
import { watchLoad } from "../../src/server/protection/watched-calls.ts";
import { startServer } from "../../src/server/server.ts";
import { MemoryStore } from "../../src/storage/memory/memory-store.ts";
import { protectionOf, type SettingFlags } from "./protection-settings.ts";
import { featureRoutes } from "./routes.ts";

export interface ObservedServer {
  readonly url: string;
  /** The whole page of metrics. */
  scrape(): Promise<string>;
  stop(): Promise<void>;
}

/** A server as `lockd serve` puts it together, with metrics and, if asked for, traces. */
export async function startObservedServer(
  options: {
    readonly otlp?: string;
    readonly telemetry?: Telemetry;
    readonly flags?: SettingFlags;
  } = {},
): Promise<ObservedServer> {
  const clock = new SystemClock();
  const random = systemRandom();
  const addresses: string[] = [];
  const told = options.telemetry ?? silentTelemetry;
  const observers = await openObservers({
    options: {
      metricsListen: { proto: "tcp", host: "127.0.0.1", port: 0 },
      profilingMetrics: false,
      tracing: tracingSettingsOf(parseOtlpEndpoint(options.otlp ?? ""), {}),
    },
    clock,
    version: "1.2.3",
    defaultNamespace: "default",
    telemetry: {
      ...told,
      info: (sys, event, fields) => {
        if (event === "metrics.listening") addresses.push(String(fields?.address));
        told.info(sys, event, fields);
      },
    },
  });
  const { telemetry, measures, meters } = observers;
  const { shedding } = protectionOf(options.flags);
  const load = watchLoad({ shedding, clock, telemetry, measures, meters });
  const store = observers.store(new MemoryStore());
  const ports = { store, clock, random, telemetry };
  const terms = new EveryKey();
  const index = new StoreIndex({ ...ports, measures, terms, publishes: true });
  const engine = new Engine({
    ...ports,
    index: () => index,
    meter: measures?.engineMeter,
    qrfState: () => load.shedder?.state ?? "disengaged",
    defaultNamespace: "default",
    jsonBytesMax: 1024 * 1024,
    defaultTtlSeconds: 30,
    maxTtlSeconds: 1_800,
    acquireBlockSeconds: 60,
  });
  load.shedder?.start();
  await observers.listen({
    ...load,
    lockd: () => engine,
    indexBacklog: () => index.backlog(),
    ready: () => true,
  });
  const server = await startServer({
    version: "1.2.3",
    featureRoutes,
    lockd: load.watch(engine),
    clock,
    random,
    telemetry,
    observer: observers.requests,
    listeners: [{ proto: "tcp", host: "127.0.0.1", port: 0 }],
    drainGraceMs: 0,
    shutdownTimeoutMs: 1_000,
    bodyIdleTimeoutMs: 0,
    onBug: (error) => {
      throw error;
    },
  });
  return {
    url: server.endpoints[0] ?? "",
    scrape: async () => (await fetch(`${addresses[0]}/metrics`)).text(),
    async stop() {
      await server.stop();
      await observers.unlisten();
      await engine.close();
      load.shedder?.stop();
      await observers.stop();
    },
  };
}
