/**
 * The tracing port. A `Tracing` exists only when a collector is configured; otherwise no spans are
 * created and no tracing code is loaded.
 */

type SpanValue = string | number | boolean;
type SpanAttributes = Readonly<Record<string, SpanValue>>;

export interface RunningSpan {
  set(attributes: SpanAttributes): void;
  event(name: string, attributes?: SpanAttributes): void;
  fail(): void;
}

export interface SpanStart {
  readonly name: string;
  readonly kind: "server" | "internal" | "client";
  readonly attributes: SpanAttributes;
  /** Request headers: the span continues the trace that they name. */
  readonly headers?: Readonly<Record<string, string | readonly string[] | undefined>>;
  /** Inherited by all child spans. */
  readonly correlationId?: string;
}

/** The span that the calling code runs in. */
interface ActiveSpan {
  readonly traceId: string;
  readonly spanId: string;
  readonly correlationId: string | undefined;
}

export interface Tracing {
  /** Runs `work` inside a new span that ends with it; returns or throws what `work` does. */
  within<T>(start: SpanStart, work: (span: RunningSpan) => Promise<T>): Promise<T>;
  /** Undefined outside of every span. */
  active(): ActiveSpan | undefined;
  /** Flushes pending spans, for a few seconds at most. Never rejects. */
  stop(): Promise<void>;
}
