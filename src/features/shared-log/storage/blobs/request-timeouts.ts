/**
 * Timeouts for a request to a bucket. A request fails when it makes no progress, which the vendors'
 * SDKs cannot detect.
 */
import { addAbortSignal, Readable } from "node:stream";
import { StoreFailure } from "../../../../ports/store.ts";
import { type BlobBody, sizeOfBody } from "./blobs.ts";

/** Shorter than the lease time of a log, so that an owner can try twice. */
export const stallMsDefault = 4_000;

/**
 * The log's garbage collection relies on this limit: some stores date an upload from its beginning.
 */
const requestMsMax = 10 * 60_000;

/** Socket buffers hide an upload's progress, and the store needs time to make it durable. */
export const uploadStallMs = (size: number): number =>
  stallMsDefault + Math.min(size / 256, 60_000);

/** Large buffers are written in pieces, so that progress shows. */
export const pieceBytes = 256 * 1024;

/** The request may have landed, or may still land. */
export class NoResponseError extends Error {
  override readonly name = "NoResponse";
  /** The address or its certificate is wrong, unless the host has responded before. */
  isMisaddressed = false;
}

/** The body of an upload cannot be read, or has another size. Nothing lands. */
export class BodyError extends Error {}

/** For an error of this process before anything was sent, which a retry would only repeat. */
export function notSent(label: string, error: unknown): StoreFailure {
  const [why] = String((error as Error).message).split("\n");
  return new StoreFailure("failed", `${label}: the request could not be made: ${why}`);
}

/** Explains an error of the connection. `caVariable` names a file with further CAs. */
export function noResponseErrorOf(
  cause: unknown,
  hostname: string,
  caVariable: string,
): NoResponseError {
  const { code = "", message } = cause as NodeJS.ErrnoException;
  const wrong = (why: string) => Object.assign(new NoResponseError(why), { isMisaddressed: true });
  if (code === "ENOTFOUND") return wrong(`the host ${hostname} is unknown`);
  if (/wrong version number|packet length too long/.test(message)) {
    return wrong(`${hostname} does not speak TLS on this port`);
  }
  if (!/CERT|UNABLE_TO_VERIFY/.test(code)) return new NoResponseError(message || code, { cause });
  const fix = `${caVariable} names a file with further CAs`;
  return wrong(`its certificate is not trusted (${message}); ${fix}`);
}

export interface RequestProgress {
  /** For the SDK. It is aborted when the request is given up, and when it is over. */
  readonly signal: AbortSignal;
  /** If the body cannot be read or has another size, the request fails and nothing lands. */
  upload(body: BlobBody): Readable;
  download(stream: AsyncIterable<Uint8Array>): Promise<Buffer>;
  /** Counts all that arrives on a connection as progress, until the request is over. */
  watch(connection: Readable): void;
}

/**
 * Runs a request, and rejects at once on a timeout or an abort.
 * @throws NoResponseError, the signal's reason, or what `send` threw
 */
export function withTimeouts<T>(
  { stallMs = stallMsDefault, signal }: { stallMs?: number; signal?: AbortSignal | undefined },
  send: (progress: RequestProgress) => Promise<T>,
): Promise<T> {
  const ended = new AbortController();
  const { promise, resolve, reject } = Promise.withResolvers<T>();
  const abort = (): void => reject(signal?.reason);
  const endsMs = performance.now() + requestMsMax - stallMs;
  let timeoutCheck: NodeJS.Immediate | undefined;
  // After this process was paused, timers fire before a waiting response is read. So wait for one
  // more round of I/O.
  const timer = setTimeout(() => {
    const why = `no response for ${Math.round(stallMs / 100) / 10} s`;
    timeoutCheck = setImmediate(() => reject(new NoResponseError(why)));
  }, stallMs);
  const onProgress = (): void => {
    clearImmediate(timeoutCheck);
    if (performance.now() < endsMs) timer.refresh();
    else reject(new NoResponseError(`not finished after ${requestMsMax / 60_000} minutes`));
  };
  const upload = (body: BlobBody): Readable =>
    addAbortSignal(ended.signal, Readable.from(piecesOf(body, onProgress)).on("error", reject));
  const download = async (stream: AsyncIterable<Uint8Array>): Promise<Buffer> => {
    const chunks: Uint8Array[] = [];
    onProgress();
    for await (const chunk of stream) {
      chunks.push(chunk);
      onProgress();
    }
    return Buffer.concat(chunks);
  };
  const watch = (connection: Readable): void => {
    connection.on("data", onProgress);
    ended.signal.addEventListener("abort", () => connection.off("data", onProgress));
  };
  signal?.addEventListener("abort", abort);
  if (signal?.aborted) abort();
  else send({ signal: ended.signal, upload, download, watch }).then(resolve, reject);
  return promise.finally(() => {
    clearTimeout(timer);
    signal?.removeEventListener("abort", abort);
    ended.abort(null);
  });
}

async function* chunksOf(body: BlobBody): AsyncGenerator<Uint8Array> {
  try {
    yield* body instanceof Uint8Array ? [body] : body.open();
  } catch (cause) {
    throw new BodyError((cause as Error).message, { cause });
  }
}

/** Holds the last piece back until the length has proved right. A source may reuse its buffer. */
async function* piecesOf(body: BlobBody, onProgress: () => void): AsyncGenerator<Buffer> {
  const size = sizeOfBody(body);
  let count = 0;
  let last: Buffer | undefined;
  for await (const chunk of chunksOf(body)) {
    for (let at = 0; at < chunk.length; at += pieceBytes) {
      last = Buffer.from(chunk.subarray(at, at + pieceBytes));
      count += last.length;
      if (count > size) throw new BodyError(`a body of ${size} bytes has more`);
      if (count < size) yield last;
      onProgress();
    }
  }
  if (count < size) throw new BodyError(`a body of ${size} bytes ended after ${count}`);
  if (last !== undefined) yield last;
}
