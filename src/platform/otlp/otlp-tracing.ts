/** Exports spans to an OTLP collector. Loaded only if one is configured. */
import { validateHeaderName, validateHeaderValue } from "node:http";
import {
  type Attributes,
  type Context,
  createContextKey,
  ROOT_CONTEXT,
  type Span,
  SpanKind,
  SpanStatusCode,
  type TextMapGetter,
  trace,
} from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import {
  CompositePropagator,
  ExportResultCode,
  parseKeyPairsIntoRecord,
  W3CBaggagePropagator,
  W3CTraceContextPropagator,
} from "@opentelemetry/core";
import { OTLPTraceExporter } from "@opentelemetry/exporter-trace-otlp-http";
import {
  detectResources,
  resourceAttributesEnvDetector,
  resourceFromAttributes,
  serviceInstanceIdDetector,
  serviceNameEnvDetector,
} from "@opentelemetry/resources";
import {
  AlwaysOnSampler,
  BatchSpanProcessor,
  ParentBasedSampler,
  type Sampler,
  type SpanExporter,
  TraceIdRatioBasedSampler,
  TracerProvider,
} from "@opentelemetry/sdk-trace";
import { type Telemetry, telemetryOf } from "../../engine/ports/telemetry.ts";
import type { RunningSpan, SpanStart, Tracing } from "../../engine/ports/tracing.ts";
import { GrpcSpanExporter } from "./grpc-exporter.ts";
import type { OtlpEndpoint } from "./otlp-endpoint.ts";
import type { Sampling } from "./tracing-settings.ts";

const exportTimeoutMs = 10_000;

/** Time for flushing spans at shutdown; a dead collector must not delay it further. */
const stopMsMax = 5_000;

/** Milliseconds between two batches, unless one is full before. */
const batchMs = 2_000;

const kinds = {
  server: SpanKind.SERVER,
  internal: SpanKind.INTERNAL,
  client: SpanKind.CLIENT,
} as const;

const correlationKey = createContextKey("lockd correlation id");

type Headers = NonNullable<SpanStart["headers"]>;

const fromHeaders: TextMapGetter<Headers> = {
  keys: (headers) => Object.keys(headers),
  get: (headers, name) => {
    const value = headers[name];
    return typeof value === "string" || value === undefined ? value : [...value];
  },
};

interface TracingOptions {
  readonly endpoint: OtlpEndpoint;
  readonly sampling: Sampling;
  readonly version: string;
  readonly telemetry: Telemetry;
}

const sys = "observability.telemetry.exporter";

/** Undefined, after a warning, if the headers in the environment would make every export fail. */
export function openTracing(options: TracingOptions): OtlpTracing | undefined {
  const { endpoint, telemetry } = options;
  const { protocol, url } = endpoint;
  const headers: Record<string, string> = {};
  for (const variable of ["OTEL_EXPORTER_OTLP_HEADERS", "OTEL_EXPORTER_OTLP_TRACES_HEADERS"]) {
    const text = process.env[variable]?.trim() ?? "";
    const pairs = Object.entries(parseKeyPairsIntoRecord(text));
    const valid = pairs.filter(isHeader);
    // The SDK's exporter for HTTP would send the invalid ones too.
    const isFatal = valid.length < pairs.length && protocol === "http";
    if (text !== "" && valid.length < Math.max(1, pairs.length)) {
      const reason = `it must be name=value,name=value${isFatal ? ", so tracing is off" : ""}`;
      telemetry.warn(sys, "telemetry.variable.ignored", { variable, reason });
    }
    if (isFatal) return undefined;
    for (const [name, value] of valid) headers[name.toLowerCase()] = value;
  }
  telemetry.info(sys, "telemetry.tracing.enabled", { protocol, collector: URL.parse(url)?.origin });
  const exporter = exporterOf(endpoint, headers);
  return new OtlpTracing(options, loggingExporter(exporter, telemetry, Object.values(headers)));
}

function isHeader([name, value]: readonly [string, string]): boolean {
  try {
    validateHeaderName(name);
    validateHeaderValue(name, value);
    return true;
  } catch {
    return false;
  }
}

function samplerOf({ ratio, followsParent }: Sampling): Sampler {
  const root = ratio === 1 ? new AlwaysOnSampler() : new TraceIdRatioBasedSampler(ratio);
  return followsParent ? new ParentBasedSampler({ root }) : root;
}

/** Of two that give the same attribute, the later one wins. */
const detectors = [
  serviceInstanceIdDetector,
  resourceAttributesEnvDetector,
  serviceNameEnvDetector,
];

class OtlpTracing implements Tracing {
  readonly #provider: TracerProvider;
  readonly #tracer: ReturnType<TracerProvider["getTracer"]>;
  readonly #contexts = new AsyncLocalStorageContextManager().enable();
  readonly #propagator = new CompositePropagator({
    propagators: [new W3CTraceContextPropagator(), new W3CBaggagePropagator()],
  });

  constructor({ sampling, version }: TracingOptions, exporter: SpanExporter) {
    const own = resourceFromAttributes({ "service.name": "lockd", "service.version": version });
    this.#provider = new TracerProvider({
      resource: own.merge(detectResources({ detectors })),
      sampler: samplerOf(sampling),
      spanProcessors: [
        new BatchSpanProcessor({
          exporter,
          exportTimeoutMillis: exportTimeoutMs,
          scheduledDelayMillis: batchMs,
        }),
      ],
    });
    this.#tracer = this.#provider.getTracer("lockd", version);
  }

  async within<T>(start: SpanStart, work: (span: RunningSpan) => Promise<T>): Promise<T> {
    const { name, headers, correlationId } = start;
    const parent =
      headers === undefined
        ? this.#contexts.active()
        : this.#propagator.extract(ROOT_CONTEXT, headers, fromHeaders);
    const attributes: Attributes = { ...start.attributes };
    const span = this.#tracer.startSpan(name, { kind: kinds[start.kind], attributes }, parent);
    let context: Context = trace.setSpan(parent, span);
    if (correlationId !== undefined) context = context.setValue(correlationKey, correlationId);
    try {
      return await this.#contexts.with(context, () => work(runningSpan(span)));
    } catch (error) {
      span.setStatus({ code: SpanStatusCode.ERROR });
      throw error;
    } finally {
      span.end();
    }
  }

  active() {
    const context = this.#contexts.active();
    const running = trace.getSpan(context);
    // Timers and the like keep the context they were made in, beyond the end of its span.
    if (running?.isRecording() !== true) return undefined;
    const span = running.spanContext();
    const correlationId = context.getValue(correlationKey);
    return {
      traceId: span.traceId,
      spanId: span.spanId,
      correlationId: typeof correlationId === "string" ? correlationId : undefined,
    };
  }

  async stop(): Promise<void> {
    const enough = Promise.withResolvers<void>();
    const timer = setTimeout(enough.resolve, stopMsMax);
    const sent = this.#provider.shutdown().catch(() => {});
    await Promise.race([sent, enough.promise]);
    clearTimeout(timer);
    this.#contexts.disable();
  }
}

function runningSpan(span: Span): RunningSpan {
  return {
    set: (attributes) => {
      span.setAttributes({ ...attributes });
    },
    event: (name, attributes) => {
      span.addEvent(name, { ...attributes });
    },
    fail: () => {
      span.setStatus({ code: SpanStatusCode.ERROR });
    },
  };
}

/** The SDK's exporter reads the headers from the environment itself. */
function exporterOf(
  { protocol, url }: OtlpEndpoint,
  headers: Record<string, string>,
): SpanExporter {
  if (protocol === "grpc")
    return new GrpcSpanExporter({ url, headers, timeoutMs: exportTimeoutMs });
  return new OTLPTraceExporter({ url, timeoutMillis: exportTimeoutMs });
}

/** Export failures are only logged; an unreachable collector just at debug level. */
function loggingExporter(
  inner: SpanExporter,
  telemetry: Telemetry,
  headerValues: readonly string[],
): SpanExporter {
  // A collector may quote the token that it refuses. Very short words are no tokens.
  const secrets = headerValues.flatMap((value) => value.match(/\S{4,}/g) ?? []);
  const log = (error: Error | undefined, spans: number): void => {
    const message = String(error?.message ?? "no reason given");
    const text = secrets.reduce((masked, secret) => masked.replaceAll(secret, "***"), message);
    if (/ECONNREFUSED|ENOTFOUND|EAI_AGAIN/.test(text)) {
      telemetry.debug(sys, "waiting for connection", { error: text, spans });
    } else telemetry.warn(sys, "telemetry.exporter.error", { error: text, spans });
  };
  return {
    export: (spans, resultCallback) =>
      inner.export(spans, (result) => {
        if (result.code === ExportResultCode.FAILED) log(result.error, spans.length);
        resultCallback(result);
      }),
    shutdown: () => inner.shutdown(),
  };
}

/** Adds `trace_id` and `span_id` to lines that are written while a span is active. */
export function tracedTelemetry(telemetry: Telemetry, tracing: Tracing): Telemetry {
  return telemetryOf((level) => (sys, event, fields) => {
    const span = tracing.active();
    const ids = span === undefined ? {} : { trace_id: span.traceId, span_id: span.spanId };
    telemetry[level](sys, event, { ...fields, ...ids });
  });
}
