import { failure } from "../../api/errors.ts";
import type { BodyIn } from "../../api/lockd.ts";
import { MultipartDecoder } from "../../platform/multipart/multipart-decoder.ts";
import { MultipartReader } from "../../platform/multipart/multipart-reader.ts";
import { MalformedMultipart, parseHeaderValue } from "../../platform/multipart/part-headers.ts";
import { isPlainCoding, unsupportedEncoding } from "../content-coding.ts";
import { bodyBytesMaxDefault, collectedBodyBytesMax } from "../limits.ts";
import { bodyText } from "../request-body.ts";

/** Limit of parts before the payload; only `meta` is used, but other clients may add a few. */
const enqueuePartsMax = 100;

/** Limit of the bytes of those that are skipped; they are read before rights can be checked. */
const skippedBytesMax = 4 * 1024 * 1024;

/** Characters of a boundary (RFC 2046). */
const boundaryLengthMax = 70;

/** The body of an enqueue, read up to the start of its payload. */
export interface EnqueueForm {
  /** JSON text of the part `meta`; undefined when there was none before the payload. */
  readonly meta: string | undefined;
  /** A stream that fails with `multipart_error` when the body breaks off. */
  readonly payload: BodyIn;
}

/**
 * The boundary of a `multipart/*` content type.
 * @throws invalid_content_type, multipart_error
 */
export function boundaryOf(contentType: string | undefined): string {
  const type = parseHeaderValue(contentType ?? "");
  if (type === undefined || !/^multipart\/[^\s/]+$/.test(type.main)) {
    const shown = JSON.stringify((contentType ?? "").slice(0, 100));
    throw failure("invalid_content_type", `content type ${shown} is not multipart/related`);
  }
  const boundary = type.parameters.get("boundary") ?? "";
  if (/^[\x20-\x7e]*[\x21-\x7e]$/.test(boundary) && boundary.length <= boundaryLengthMax) {
    return boundary;
  }
  throw failure(
    "multipart_error",
    `the content type needs a boundary of 1 to ${boundaryLengthMax} printable characters`,
  );
}

/**
 * Reads up to the payload; anything after the payload is ignored.
 * @throws multipart_error, invalid_body
 */
export async function readEnqueueForm(
  source: AsyncIterator<Uint8Array>,
  boundary: string,
): Promise<EnqueueForm> {
  const reader = new MultipartReader(source, new MultipartDecoder(boundary));
  try {
    return await readParts(reader);
  } catch (error) {
    throw asRefusal(error);
  }
}

async function readParts(reader: MultipartReader): Promise<EnqueueForm> {
  let meta: string | undefined;
  let skippedBytes = 0;
  for (let parts = 0; parts < enqueuePartsMax; parts += 1) {
    const event = await reader.next();
    if (event.kind === "end") return { meta, payload: new Uint8Array(0) };
    const name = event.kind === "part" ? event.headers.name : undefined;
    const coding = event.kind === "part" ? event.headers.contentEncoding : "";
    if (!isPlainCoding(coding)) throw unsupportedEncoding("a part's Content-Encoding", coding);
    if (name === "payload") return { meta, payload: await payloadOf(reader) };
    if (name === "meta" && meta === undefined) meta = await metaOf(reader);
    else {
      for await (const { length } of reader.rest()) {
        skippedBytes += length;
        if (skippedBytes <= skippedBytesMax) continue;
        throw new MalformedMultipart(`the unknown parts have more than ${skippedBytesMax} bytes`);
      }
    }
  }
  throw new MalformedMultipart(`more than ${enqueuePartsMax} parts come before the payload`);
}

async function metaOf(reader: MultipartReader): Promise<string> {
  const { whole, bytes } = await reader.collect(bodyBytesMaxDefault);
  if (whole) return bodyText(bytes, "invalid_body", true);
  throw failure("invalid_body", `the meta part is larger than ${bodyBytesMaxDefault} bytes`);
}

/** Reads a small payload whole, so that it is known to be complete; streams a larger one. */
async function payloadOf(reader: MultipartReader): Promise<BodyIn> {
  const { whole, bytes } = await reader.collect(collectedBodyBytesMax);
  return whole ? bytes : following(bytes, reader);
}

async function* following(first: Uint8Array, reader: MultipartReader): AsyncGenerator<Uint8Array> {
  yield first;
  try {
    yield* reader.rest();
  } catch (error) {
    throw asRefusal(error);
  }
}

function asRefusal(error: unknown): unknown {
  return error instanceof MalformedMultipart ? failure("multipart_error", error.message) : error;
}
