/** Where a server sends its traces, and how it samples them. */

export interface OtlpEndpoint {
  /** `http` sends JSON. */
  readonly protocol: "grpc" | "http" | "http/protobuf";
  readonly url: string;
}

export interface Sampling {
  /** The share of traces that is recorded, from 0 to 1. */
  readonly ratio: number;
  /** Whether a caller's `traceparent` header decides instead of the ratio. */
  readonly followsParent: boolean;
}

export interface TracingSettings {
  /** Undefined: tracing is off. */
  readonly endpoint: OtlpEndpoint | undefined;
  readonly sampling: Sampling;
  /** The time for sending one batch, with its retries. */
  readonly timeoutMs: number;
  /** The variables that are ignored, and why. */
  readonly ignored: readonly { readonly variable: string; readonly reason: string }[];
}
