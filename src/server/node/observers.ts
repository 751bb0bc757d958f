/**
 * Metrics, tracing and load shedding of a server, each loaded only when enabled. When disabled they
 * cost nothing: the store, the engine and the routes are not wrapped.
 */

import type { ServedLockd } from "../../api/lockd.ts";
import type { LockdMetrics } from "../../features/telemetry/server/lockd-metrics.ts";
import type {
  MetricsOptions,
  RunningMetrics,
} from "../../features/telemetry/server/metrics-server.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Store } from "../../ports/store.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { AroundStoreCall } from "../../storage/decorators/observed-store.ts";
import type { RequestObserver } from "../request-observer.ts";
import type { ObserverOptions } from "./options.ts";

export interface ObserversInput {
  readonly options: ObserverOptions;
  readonly version: string;
  readonly defaultNamespace: string;
  readonly telemetry: Telemetry;
  readonly clock: Clock;
}

type Scraped = Pick<
  MetricsOptions,
  "lockd" | "ha" | "indexBacklog" | "ready" | "certificates" | "encryption" | "space"
>;

export type Observers = Awaited<ReturnType<typeof openObservers>>;

export async function openObservers(input: ObserversInput) {
  const { metricsListen: listener } = input.options;
  const measures = await openMetrics(input);
  const tracing = await openTraces(input);
  const load = await openLoad(input, measures);
  let requests: RequestObserver | undefined;
  const aroundStore: AroundStoreCall[] = [];
  let { telemetry } = input;
  let listening: RunningMetrics | undefined;
  if (tracing !== undefined) {
    const { tracedRequests } = await import("../request-observer.ts");
    const { tracedStoreCalls } = await import("../../storage/decorators/observed-store.ts");
    const { tracedTelemetry } = await import("../../features/telemetry/platform/otlp-tracing.ts");
    requests = tracedRequests(tracing);
    aroundStore.push(tracedStoreCalls(tracing));
    telemetry = tracedTelemetry(telemetry, tracing);
  }
  if (measures !== undefined) {
    const { meteredRequests, meteredStoreCalls } = await import(
      "../../features/telemetry/server/metered-calls.ts"
    );
    requests = meteredRequests(measures, requests);
    aroundStore.push(meteredStoreCalls(measures));
  }
  return {
    /** With tracing, adds the current span's ids to each log line. */
    telemetry,
    measures,
    /** Wraps every request; undefined when metrics and tracing are off. */
    requests,
    qrfState: () => load?.shedder?.state ?? "disengaged",
    /** Instruments a store; returns it unchanged when metrics and tracing are off. */
    async store(inner: Store): Promise<Store> {
      if (aroundStore.length === 0) return inner;
      const { observedStore } = await import("../../storage/decorators/observed-store.ts");
      return aroundStore.reduce((store, around) => observedStore(store, around), inner);
    },
    /** Adds metrics and load shedding to a lockd; returns it unchanged when both are off. */
    lockd: async (inner: ServedLockd): Promise<ServedLockd> => load?.watch(inner) ?? inner,
    /** Starts load shedding and the metrics listener, if configured. @throws listen_failed */
    async listen(scraped: Scraped): Promise<void> {
      load?.shedder?.start();
      if (load === undefined || measures === undefined || listener === undefined) return;
      const { startMetrics } = await import("../../features/telemetry/server/metrics-server.ts");
      const deps = { metrics: measures, listener, telemetry };
      listening = await startMetrics({ ...scraped, ...load, ...deps });
    },
    /** Stops the metrics listener; call before closing the engine that it reads. */
    unlisten: async () => listening?.stop(),
    /** Stops sampling and flushes the remaining spans; call last. */
    async stop(): Promise<void> {
      load?.shedder?.stop();
      await tracing?.stop();
    },
  };
}

/** Creates what metrics and load shedding share: the count of calls and the machine's sampler. */
async function openLoad(input: ObserversInput, measures: LockdMetrics | undefined) {
  const { clock, telemetry } = input;
  const { shedding } = input.options;
  if (shedding === undefined && measures === undefined) return undefined;
  const [{ CallsInFlight }, { watchedLockd }, { LoadShedder }, { MachineLoadSampler }] =
    await Promise.all([
      import("../protection/calls-in-flight.ts"),
      import("../protection/watched-calls.ts"),
      import("../protection/load-shedder.ts"),
      import("../../platform/machine-load.ts"),
    ]);
  const machine = new MachineLoadSampler();
  const shared = { inFlight: new CallsInFlight(), sampleMachine: () => machine.sample() };
  const shedder =
    shedding && new LoadShedder({ ...shared, options: shedding, clock, telemetry, measures });
  const meters =
    measures &&
    (await import("../../features/telemetry/server/metered-calls.ts")).callMeters(measures);
  const watch = (inner: ServedLockd) => watchedLockd(inner, { ...shared, shedder, meters });
  return { ...shared, shedder, watch };
}

async function openMetrics({ options, ...settings }: ObserversInput) {
  if (options.metricsListen === undefined) return undefined;
  const { LockdMetrics } = await import("../../features/telemetry/server/lockd-metrics.ts");
  return new LockdMetrics({ ...settings, profiling: options.profilingMetrics });
}

async function openTraces({ options, ...settings }: ObserversInput) {
  const { endpoint, ignored, ...exporting } = options.tracing;
  for (const fields of ignored) {
    settings.telemetry.warn(
      "observability.telemetry.exporter",
      "telemetry.variable.ignored",
      fields,
    );
  }
  if (endpoint === undefined) return undefined;
  const { openTracing } = await import("../../features/telemetry/platform/otlp-tracing.ts");
  return openTracing({ ...settings, ...exporting, endpoint });
}
