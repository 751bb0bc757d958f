/** OpenTelemetry's exporter for gRPC. Its library is large, so only this file loads it. */
import { setTimeout as sleep } from "node:timers/promises";
import { credentials, status } from "@grpc/grpc-js";
import type { ExportResult } from "@opentelemetry/core";
import { OTLPTraceExporter } from "@opentelemetry/exporter-trace-otlp-grpc";
import type { ReadableSpan, SpanExporter } from "@opentelemetry/sdk-trace";

/** The OTLP specification wants these retried, which the SDK does only over HTTP. */
const transient = new Set<unknown>([
  status.CANCELLED,
  status.ABORTED,
  status.OUT_OF_RANGE,
  status.UNAVAILABLE,
  status.DATA_LOSS,
]);

const firstPauseMs = 1_000;

/** @param stopping ends the retries, so that a collector that is down delays no shutdown */
export function grpcExporter(url: URL, timeoutMs: number, stopping: AbortSignal): SpanExporter {
  // As over HTTP, `https_proxy` is not meant for traces: it is usually set for a bucket.
  if (!process.env.grpc_proxy) process.env.no_grpc_proxy ||= url.hostname.replace(/[[\]]/g, "");
  // The SDK drops the port 80 from an http:// URL, and gRPC would then use 443.
  const target =
    url.protocol === "http:"
      ? { url: `${url.hostname}:${url.port || 80}`, credentials: credentials.createInsecure() }
      : { url: url.href };
  const inner = new OTLPTraceExporter({ ...target, timeoutMillis: timeoutMs });
  const send = async (spans: ReadableSpan[]): Promise<ExportResult> => {
    const endsMs = performance.now() + timeoutMs;
    for (let pauseMs = firstPauseMs; ; pauseMs *= 2) {
      const result = await new Promise<ExportResult>((resolve) => inner.export(spans, resolve));
      const isTransient = transient.has((result.error as { code?: unknown } | undefined)?.code);
      if (!isTransient || stopping.aborted || performance.now() + pauseMs > endsMs) return result;
      const jittered = pauseMs * (0.8 + 0.2 * Math.random());
      await sleep(jittered, undefined, { signal: stopping }).catch(() => {});
    }
  };
  return {
    export: (spans, resultCallback) => void send(spans).then(resultCallback),
    shutdown: () => inner.shutdown(),
  };
}
