/** The public types that every call of the library shares: its options and its bodies. */

/** Common to every call. A plain AbortSignal may be passed instead. */
export interface CallOptions {
  /** Aborting cancels the request; the call rejects with `signal.reason`. */
  signal?: AbortSignal | undefined;
  /** Limit for the whole call including retries, ms. Replaces built-in limits. */
  timeoutMs?: number | undefined;
  /** 1 to 128 printable ASCII characters; anything else is a LockdConfigError. */
  correlationId?: string | undefined;
}
/** The last argument of a call: its options, or only a signal. */
export type Call<T = unknown> = (T & CallOptions) | AbortSignal;
/** Options of a call that may name a namespace other than the client's. */
export type InNamespace = Call<{ namespace?: string | undefined }>;

/** The forms in which a program can pass a state, payload or attachment. */
export type BodySource =
  | string
  | Uint8Array
  | Blob
  | ReadableStream<Uint8Array>
  | NodeJS.ReadableStream
  | AsyncIterable<Uint8Array>;
/** A function is called once per attempt, so its body can be resent without buffering. */
export type BodyInput = BodySource | (() => BodySource | Promise<BodySource>);

/** Body that can be consumed once. If unread, `close` or garbage collection frees its connection. */
export interface OnceBody extends AsyncDisposable {
  /** Length in bytes, if the server reported it. */
  readonly size?: number;
  stream(): ReadableStream<Uint8Array>;
  nodeStream(): NodeJS.ReadableStream;
  bytes(): Promise<Uint8Array>;
  text(): Promise<string>;
  json<T = unknown>(): Promise<T>;
  /** @returns bytes written */
  pipeTo(destination: WritableStream<Uint8Array> | NodeJS.WritableStream): Promise<number>;
  close(): Promise<void>;
}
