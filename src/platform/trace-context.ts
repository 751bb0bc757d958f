/** The trace headers of a request (W3C Trace Context and Baggage). */
export interface TraceContext {
  readonly traceparent: string;
  readonly tracestate?: string | undefined;
  readonly baggage?: string | undefined;
}

/** Called before every call; returns undefined if the call belongs to no trace. */
export type TraceContextSource = () => TraceContext | undefined | Promise<TraceContext | undefined>;

/** Maximum length of each of these headers; servers reject longer ones. */
const headerLengthMax = 8_192;

/** The global under which the OpenTelemetry API keeps what an application registered. */
const registryKey = Symbol.for("opentelemetry.js.api.1");

/**
 * The current trace, if the application uses OpenTelemetry. Its API is loaded only in that case;
 * other applications pay for one lookup of a global.
 */
export function activeTraceContext(): Promise<TraceContext | undefined> | undefined {
  return usesOpenTelemetry() ? injectedContext() : undefined;
}

export function usesOpenTelemetry(): boolean {
  return (globalThis as Readonly<Record<symbol, unknown>>)[registryKey] !== undefined;
}

async function injectedContext(): Promise<TraceContext | undefined> {
  const { context, propagation } = await import("@opentelemetry/api");
  const carrier: Record<string, string> = {};
  propagation.inject(context.active(), carrier);
  return checkedContext(carrier);
}

/** The trace that the parent process passed in the environment (`TRACEPARENT`). */
export function inheritedTraceContext(
  env: Readonly<Record<string, string | undefined>>,
): TraceContextSource | undefined {
  const { TRACEPARENT: traceparent, TRACESTATE: tracestate, BAGGAGE: baggage } = env;
  const inherited = checkedContext({ traceparent, tracestate, baggage });
  return inherited === undefined ? undefined : () => inherited;
}

/** The trace headers as a flat list of names and values. */
export function traceHeaders(context: TraceContext | undefined): string[] {
  const { traceparent, tracestate, baggage } = context ?? { traceparent: "" };
  if (!isTraceparent(traceparent)) return [];
  const headers = ["traceparent", traceparent];
  if (isHeader(tracestate)) headers.push("tracestate", tracestate);
  if (isHeader(baggage)) headers.push("baggage", baggage);
  return headers;
}

function checkedContext(
  headers: Readonly<Record<string, string | undefined>>,
): TraceContext | undefined {
  const { traceparent = "", tracestate, baggage } = headers;
  return isTraceparent(traceparent) ? { traceparent, tracestate, baggage } : undefined;
}

function isTraceparent(text: string): boolean {
  return /^(?!ff)[0-9a-f]{2}-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-[0-9a-f]{2}$/.test(text);
}

function isHeader(text: string | undefined): text is string {
  return text !== undefined && text.length <= headerLengthMax && /^[\x20-\x7e]+$/.test(text);
}
