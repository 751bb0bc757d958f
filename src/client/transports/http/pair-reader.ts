import { chunksOf } from "../../../api/bodies.ts";
import { LockdProtocolError, LockdTransportError } from "../../../api/errors.ts";
import type { BodyOut } from "../../../api/lockd.ts";
import { spoolBody } from "../../../platform/files/body-spool.ts";
import {
  MultipartDecoder,
  type MultipartEvent,
  MultipartReader,
} from "../../../platform/multipart/multipart-decoder.ts";
import {
  MalformedMultipart,
  parseHeaderValue,
  TruncatedMultipart,
} from "../../../platform/multipart/part-headers.ts";
import { headerText, type RawResponse } from "../attempt.ts";
import { PartStream, ResponseStream } from "./response-stream.ts";

/** Bytes of a delivery's metadata; servers bound them far below. */
const deliveryMetaBytesMax = 1024 * 1024;

/** Payloads of a batch up to this size stay in memory, longer ones go to temporary files. */
const batchPayloadBytesMax = 256 * 1024;

export interface Pair {
  /** JSON text. */
  readonly meta: Uint8Array;
  readonly payload: BodyOut;
}

/** A multipart reader that converts parse errors to the client's error classes. */
class ResponseMultipartReader extends MultipartReader {
  override async next(): Promise<MultipartEvent> {
    try {
      return await super.next();
    } catch (cause) {
      if (cause instanceof TruncatedMultipart) {
        throw new LockdTransportError("truncated", cause.message, { cause });
      }
      if (!(cause instanceof MalformedMultipart)) throw cause;
      throw new LockdProtocolError("protocol", cause.message, { cause });
    }
  }
}

/**
 * Reads the meta and payload pairs of a `multipart/related` response. A payload ends at its
 * announced length, so that a complete message never waits for the bytes that follow it.
 */
export class PairReader {
  /** The metadata of the pair that `next` is reading, or in whose payload it has failed. */
  unfinishedMeta: Uint8Array | undefined;
  readonly #body: BodyOut;
  readonly #decoder: MultipartDecoder;
  readonly #parts: ResponseMultipartReader;
  /** The payload that was returned as a stream and is not yet read to its end. */
  #open: PartStream | undefined;

  /** @throws LockdProtocolError if the response is not multipart */
  constructor({ headers, body }: RawResponse) {
    this.#body = body;
    const type = parseHeaderValue(headerText(headers, "content-type") ?? "");
    const boundary = type?.parameters.get("boundary") ?? "";
    if (type?.main.startsWith("multipart/") !== true || boundary === "") {
      throw new LockdProtocolError("protocol", "the response's content type is not multipart");
    }
    this.#decoder = new MultipartDecoder(boundary, { counted: true });
    this.#parts = new ResponseMultipartReader(chunksOf(body), this.#decoder);
  }

  /**
   * Skips the rest of the previous payload and returns the next pair; undefined at the end.
   * @throws LockdTransportError when the response breaks off, LockdProtocolError
   */
  async next(): Promise<Pair | undefined> {
    const open = this.#open;
    this.#open = undefined;
    await open?.finish();
    const first = await this.#parts.next();
    if (first.kind === "end") return undefined;
    expectPart(first, "meta");
    const { whole, bytes: meta } = await this.#parts.collect(deliveryMetaBytesMax);
    if (!whole) {
      const message = `a delivery's metadata are longer than ${deliveryMetaBytesMax} bytes`;
      throw new LockdProtocolError("protocol", message);
    }
    this.unfinishedMeta = meta;
    expectPart(await this.#parts.next(), "payload");
    const payload = await this.#parts.collect(collectedPayloadBytesMax);
    this.unfinishedMeta = undefined;
    if (payload.whole) return { meta, payload: payload.bytes };
    this.#open = new PartStream(this.#longPayload(payload.bytes));
    return { meta, payload: this.#open };
  }

  async *#longPayload(first: Buffer): AsyncGenerator<Buffer> {
    yield first;
    yield* this.#parts.rest();
  }

  /** Frees the connection; cuts it when the response was not read to its end. */
  async close(): Promise<void> {
    if (!(this.#body instanceof Uint8Array)) await this.#body.close();
  }

  /** Metadata of the pairs that are buffered but unread. */
  unreadMetadata(): Uint8Array[] {
    if (!(this.#body instanceof ResponseStream)) return [];
    const metas: Buffer[] = [];
    let meta: Buffer[] | undefined;
    const take = (): void => {
      for (let event = this.#decoder.next(); event !== undefined; event = this.#decoder.next()) {
        if (event.kind === "end") return;
        if (event.kind === "part") meta = event.headers.name === "meta" ? [] : undefined;
        if (event.kind === "data") meta?.push(event.bytes);
        if (event.kind === "part-end" && meta !== undefined) metas.push(Buffer.concat(meta));
      }
    };
    take();
    for (const chunk of this.#body.takeArrived()) {
      this.#decoder.push(chunk);
      take();
    }
    return metas;
  }
}

/** All pairs. Long payloads go to files, as each must be read before the next pair can be. */
export async function allPairs(reader: PairReader): Promise<Pair[]> {
  const pairs: Pair[] = [];
  try {
    for (let pair = await reader.next(); pair !== undefined; pair = await reader.next()) {
      pairs.push({ meta: pair.meta, payload: await spool(pair.payload) });
    }
  } catch (error) {
    for (const { payload } of pairs) if (!(payload instanceof Uint8Array)) await payload.close();
    throw error;
  } finally {
    await reader.close();
  }
  return pairs;
}

async function spool(payload: BodyOut): Promise<BodyOut> {
  if (payload instanceof Uint8Array) return payload;
  const { body, dispose } = await spoolBody(payload, batchPayloadBytesMax);
  if (body instanceof Uint8Array) return body;
  return {
    async *[Symbol.asyncIterator]() {
      try {
        yield* body;
      } finally {
        await dispose();
      }
    },
    close: dispose,
  };
}

/** The only pair of a response: reading or closing its payload frees the connection. */
export async function onlyPair(reader: PairReader): Promise<Pair | undefined> {
  let pair: Pair | undefined;
  try {
    pair = await reader.next();
  } catch (error) {
    await reader.close();
    throw error;
  }
  if (pair === undefined || pair.payload instanceof Uint8Array) {
    await reader.close();
    return pair;
  }
  const { meta, payload } = pair;
  return {
    meta,
    payload: {
      async *[Symbol.asyncIterator]() {
        try {
          yield* payload;
          await reader.next();
        } finally {
          await reader.close();
        }
      },
      close: () => reader.close(),
    },
  };
}

function expectPart(event: MultipartEvent, wanted: string): void {
  const name = event.kind === "part" ? event.headers.name : undefined;
  if (name === wanted) return;
  const found = name === undefined ? "no part" : `a part "${name.slice(0, 40)}"`;
  throw new LockdProtocolError("protocol", `the response has ${found} where "${wanted}" belongs`);
}

/** Payloads up to this size are read whole; longer ones are streamed. */
export const collectedPayloadBytesMax = 64 * 1024;
