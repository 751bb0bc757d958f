/**
 * Metrics and tracing of a server, each loaded only when enabled. When disabled they cost nothing:
 * the store, the engine and the routes are not wrapped.
 */
import type { ServedLockd } from "../../api/lockd.ts";
import type { Store } from "../../engine/ports/store.ts";
import type { Telemetry } from "../../engine/ports/telemetry.ts";
import type { MetricsOptions, RunningMetrics } from "../../server/metrics/metrics-server.ts";
import type { RequestObserver } from "../../server/observe/request-observer.ts";
import type { AroundStoreCall } from "../../storage/decorators/observed-store.ts";
import type { ServePlan } from "./serve-plan.ts";

export interface ObserversInput {
  readonly plan: Pick<ServePlan, "metricsListen" | "profilingMetrics" | "otlpEndpoint">;
  readonly version: string;
  readonly defaultNamespace: string;
  readonly telemetry: Telemetry;
}

export type Observers = Awaited<ReturnType<typeof openObservers>>;

export async function openObservers(input: ObserversInput) {
  const { metricsListen: listener } = input.plan;
  const measures = await openMetrics(input);
  const tracing = await openTraces(input);
  let requests: RequestObserver | undefined;
  const aroundStore: AroundStoreCall[] = [];
  let { telemetry } = input;
  let listening: RunningMetrics | undefined;
  if (tracing !== undefined) {
    const { tracedRequests } = await import("../../server/observe/traced-requests.ts");
    const { tracedStoreCalls } = await import("../../storage/decorators/observed-store.ts");
    const { tracedTelemetry } = await import("../../host/otlp/otlp-tracing.ts");
    requests = tracedRequests(tracing);
    aroundStore.push(tracedStoreCalls(tracing));
    telemetry = tracedTelemetry(telemetry, tracing);
  }
  if (measures !== undefined) {
    const { meteredRequests, meteredStoreCalls } = await import(
      "../../server/metrics/metered-calls.ts"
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
    /** Instruments a store; returns it unchanged when metrics and tracing are off. */
    async store(inner: Store): Promise<Store> {
      if (aroundStore.length === 0) return inner;
      const { observedStore } = await import("../../storage/decorators/observed-store.ts");
      return aroundStore.reduce((store, around) => observedStore(store, around), inner);
    },
    /** Adds metrics to a lockd; returns it unchanged when metrics are off. */
    async lockd(inner: ServedLockd): Promise<ServedLockd> {
      if (measures === undefined) return inner;
      const { meteredLockd } = await import("../../server/metrics/metered-calls.ts");
      return meteredLockd(inner, measures);
    },
    /** Starts the metrics listener, if configured. @throws listen_failed */
    async listen(scraped: Pick<MetricsOptions, "lockd" | "indexBacklog" | "ready">): Promise<void> {
      if (measures === undefined || listener === undefined) return;
      const { startMetrics } = await import("../../server/metrics/metrics-server.ts");
      const { MachineLoadSampler } = await import("../../host/machine-load.ts");
      const machine = new MachineLoadSampler();
      const sampleMachine = () => machine.sample();
      const parts = { metrics: measures, listener, telemetry, sampleMachine };
      listening = await startMetrics({ ...scraped, ...parts });
    },
    /** Stops the metrics listener; call before closing the engine that it reads. */
    unlisten: async () => listening?.stop(),
    /** Flushes the remaining spans; call last. */
    stop: async () => tracing?.stop(),
  };
}

async function openMetrics({ plan, ...settings }: ObserversInput) {
  if (plan.metricsListen === undefined) return undefined;
  const { LockdMetrics } = await import("../../server/metrics/lockd-metrics.ts");
  return new LockdMetrics({ ...settings, profiling: plan.profilingMetrics });
}

async function openTraces({ plan, ...settings }: ObserversInput) {
  if (plan.otlpEndpoint === undefined) return undefined;
  const { OtlpTracing } = await import("../../host/otlp/otlp-tracing.ts");
  return new OtlpTracing({ ...settings, endpoint: plan.otlpEndpoint });
}
