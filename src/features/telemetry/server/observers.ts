/**
 * The metrics and the tracing of a server, each loaded only when enabled. A server that has neither
 * does not load this file, and its store, engine and routes are not wrapped.
 */

import type { Store } from "../../../ports/store.ts";
import type { NodeContext } from "../../../server/node/context.ts";
import type { ObserverOptions } from "../../../server/node/options.ts";
import type { RequestObserver } from "../../../server/request-observer.ts";
import type { DrainSummary } from "../../../server/server.ts";
import type { AroundStoreCall } from "../../../storage/decorators/observed-store.ts";
import type { MetricsOptions, RunningMetrics } from "./metrics-server.ts";

interface ObserversInput
  extends Pick<NodeContext, "version" | "defaultNamespace" | "telemetry" | "clock"> {
  readonly options: ObserverOptions;
}

export type Observers = Awaited<ReturnType<typeof openObservers>>;

export async function openObservers(input: ObserversInput) {
  const { metricsListen: listener } = input.options;
  const measures = await openMetrics(input);
  const metered = measures && (await import("./metered-calls.ts"));
  const tracing = await openTraces(input);
  const stores = await import("../../../storage/decorators/observed-store.ts");
  const aroundStore: AroundStoreCall[] = [];
  let requests: RequestObserver | undefined;
  let { telemetry } = input;
  let listening: RunningMetrics | undefined;
  if (tracing !== undefined) {
    const { tracedRequests } = await import("./traced-requests.ts");
    const { tracedTelemetry } = await import("../platform/otlp-tracing.ts");
    requests = tracedRequests(tracing);
    aroundStore.push(stores.tracedStoreCalls(tracing));
    telemetry = tracedTelemetry(telemetry, tracing);
  }
  if (measures && metered) {
    requests = metered.meteredRequests(measures, requests);
    aroundStore.push(metered.meteredStoreCalls(measures));
  }
  return {
    /** With tracing, adds the current span's ids to each log line. */
    telemetry,
    /** Undefined when metrics are off, as is `meters`. */
    measures,
    meters: measures && metered?.callMeters(measures),
    /** Wraps every request. */
    requests,
    /** The same store, with its calls counted and traced. */
    store: (inner: Store): Store =>
      aroundStore.reduce((store, around) => stores.observedStore(store, around), inner),
    onStoreRetry: (verb: string): void =>
      measures?.count("lockd.storage.retries", 1, { lockd_storage_operation: verb }),
    onRoleChange: (isActive: boolean): void =>
      measures?.count("lockd.ha.changes", 1, { lockd_ha_state: isActive ? "active" : "passive" }),
    /** Only a scrape during the shutdown sees these histograms. */
    onDrained(drain: DrainSummary): void {
      measures?.observe("lockd.shutdown.drain.active_leases", drain.activeLeases, {});
      measures?.observe("lockd.shutdown.drain.remaining_leases", drain.remainingLeases, {});
      measures?.observe("lockd.shutdown.drain.elapsed_seconds", drain.elapsedMs / 1000, {});
    },
    /** Starts the metrics listener, if there is one. @throws listen_failed */
    async listen(sources: Omit<MetricsOptions, "metrics" | "listener" | "telemetry">) {
      if (measures === undefined || listener === undefined) return;
      const { startMetrics } = await import("./metrics-server.ts");
      listening = await startMetrics({ ...sources, metrics: measures, listener, telemetry });
    },
    /** Stops the metrics listener; call before closing the engine that it reads. */
    unlisten: async () => listening?.stop(),
    /** Flushes the remaining spans; call last. */
    stop: async () => tracing?.stop(),
  };
}

async function openMetrics({ options, ...settings }: ObserversInput) {
  if (options.metricsListen === undefined) return undefined;
  const { LockdMetrics } = await import("./lockd-metrics.ts");
  return new LockdMetrics({ ...settings, profiling: options.profilingMetrics });
}

async function openTraces({ options, ...settings }: ObserversInput) {
  const { endpoint, sampling, timeoutMs } = options.tracing;
  if (endpoint === undefined) return undefined;
  const { openTracing } = await import("../platform/otlp-tracing.ts");
  return openTracing({ ...settings, endpoint, sampling, timeoutMs });
}
