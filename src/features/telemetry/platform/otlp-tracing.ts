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
import { OTLPTraceExporter as JsonExporter } from "@opentelemetry/exporter-trace-otlp-http";
import { OTLPTraceExporter as ProtobufExporter } from "@opentelemetry/exporter-trace-otlp-proto";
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
import { type Telemetry, telemetryOf } from "../../../ports/telemetry.ts";
import type { RunningSpan, SpanStart, Tracing } from "../../../ports/tracing.ts";
import type { OtlpEndpoint, Sampling } from "../../../ports/tracing-settings.ts";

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
  readonly timeoutMs: number;
  readonly version: string;
  readonly telemetry: Telemetry;
}

const sys = "observability.telemetry.exporter";

/** Undefined, after a warning, if the headers in the environment would make every export fail. */
export async function openTracing(options: TracingOptions): Promise<OtlpTracing | undefined> {
  const { endpoint, telemetry } = options;
  const { protocol, url } = endpoint;
  const ignore = (variable: string, reason: string): undefined =>
    void telemetry.warn(sys, "telemetry.variable.ignored", { variable, reason });
  const form = "it must be name=value,name=value";
  const off = ", so tracing is off";
  const headerValues: string[] = [];
  for (const variable of ["OTEL_EXPORTER_OTLP_HEADERS", "OTEL_EXPORTER_OTLP_TRACES_HEADERS"]) {
    const text = process.env[variable]?.trim() ?? "";
    const pairs = Object.entries(parseKeyPairsIntoRecord(text));
    // The SDK reads the variables itself, and cannot be told to leave a header out.
    if (!pairs.every(isHeader)) return ignore(variable, form + off);
    if (text !== "" && pairs.length === 0) ignore(variable, form);
    if (protocol === "grpc" && !pairs.every(isMetadata)) return ignore(variable, notForGrpc + off);
    headerValues.push(...pairs.map(([, value]) => value));
  }
  const stopping = new AbortController();
  const exporter = await exporterOf(options, stopping.signal);
  telemetry.info(sys, "telemetry.tracing.enabled", { protocol, collector: URL.parse(url)?.origin });
  return new OtlpTracing(options, loggingExporter(exporter, telemetry, headerValues), stopping);
}

const notForGrpc = "gRPC takes only ASCII values, and names of [a-z0-9_.-] that do not end in -bin";

function isMetadata([name, value]: readonly [string, string]): boolean {
  return /^[\w.-]+(?<!-bin)$/i.test(name) && /^[ -~]*$/.test(value);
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
  readonly #stopping: AbortController;
  readonly #tracer: ReturnType<TracerProvider["getTracer"]>;
  readonly #contexts = new AsyncLocalStorageContextManager().enable();
  readonly #propagator = new CompositePropagator({
    propagators: [new W3CTraceContextPropagator(), new W3CBaggagePropagator()],
  });

  constructor(options: TracingOptions, exporter: SpanExporter, stopping: AbortController) {
    const { sampling, version, timeoutMs } = options;
    this.#stopping = stopping;
    const own = resourceFromAttributes({ "service.name": "lockd", "service.version": version });
    this.#provider = new TracerProvider({
      resource: own.merge(detectResources({ detectors })),
      sampler: samplerOf(sampling),
      spanProcessors: [
        new BatchSpanProcessor({
          exporter,
          exportTimeoutMillis: timeoutMs,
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
    this.#stopping.abort();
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

/** The SDK's exporters read headers, certificates and compression from the environment. */
async function exporterOf(
  { endpoint: { protocol, url }, timeoutMs }: TracingOptions,
  stopping: AbortSignal,
): Promise<SpanExporter> {
  if (protocol === "grpc") {
    const { grpcExporter } = await import("./otlp-grpc.ts");
    return grpcExporter(new URL(url), timeoutMs, stopping);
  }
  const Exporter = protocol === "http" ? JsonExporter : ProtobufExporter;
  return new Exporter({ url, timeoutMillis: timeoutMs });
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
    if (/ECONNREFUSED|ENOTFOUND|EAI_AGAIN|Name resolution failed/.test(text)) {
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
