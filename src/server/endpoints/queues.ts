/** The queue endpoints that stream; the others are derived from the operation table. */
import { setImmediate } from "node:timers/promises";
import { failure } from "../../api/errors.ts";
import { printJson } from "../../api/json-text.ts";
import type { BodyIn } from "../../api/lockd.ts";
import { writeFields } from "../../api/operations/fields.ts";
import { queueCalls, uniqueFormType } from "../../api/operations/queues.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import type { EnqueueRequest } from "../../api/queues.ts";
import { MultipartDecoder, MultipartReader } from "../../platform/multipart/multipart-decoder.ts";
import { MalformedMultipart, parseHeaderValue } from "../../platform/multipart/part-headers.ts";
import { isPlainCoding, unsupportedEncoding } from "../http/content-coding.ts";
import { ClientGone, type Exchange, StreamBroken } from "../http/exchange.ts";
import { bodyChunks, bodyText } from "../http/request-body.ts";
import { discardBody } from "../http/request-chunks.ts";
import { eventStream } from "../http/response-streams.ts";
import { bodyBytesMaxDefault, collectedBodyBytesMax } from "../limits.ts";
import { DeliveryWriter, dequeue, subscribe } from "./deliveries.ts";
import { bodyReader, jsonOf, plainRoute, requestReader, routesOf } from "./from-table.ts";
import { formatReader, JsonMessageWriter, readJsonEnqueue } from "./json-messages.ts";

/** Interval of keepalive comments on an event stream. */
const eventKeepAliveMs = 20_000;

const readMeta = bodyReader(queueCalls.enqueue, { ignoresUnknown: true });

/** The second type is what `curl -d` and Python's urllib send unless they are told otherwise. */
const jsonTypes = /^application\/(json|x-www-form-urlencoded)\s*(;|$)/i;

async function enqueue(exchange: Exchange): Promise<void> {
  const contentType = exchange.header("content-type");
  if (jsonTypes.test(contentType ?? "")) {
    const { request, payload } = await readJsonEnqueue(exchange);
    return await enqueueMessage(exchange, request, payload);
  }
  const boundary = boundaryOf(contentType);
  const body = bodyChunks(exchange);
  try {
    const form = await readEnqueueForm(body, boundary);
    await enqueueMessage(exchange, readMeta(form.meta ?? "{}", exchange), form.payload);
  } finally {
    await body.return?.();
  }
  // Drain whatever follows the payload, so that the connection can be reused.
  discardBody(exchange.request);
}

async function enqueueMessage(exchange: Exchange, request: EnqueueRequest, payload: BodyIn) {
  const { queues } = exchange.lockdFor(queueCalls.enqueue, request);
  const result = await queues.enqueue(request, payload, exchange);
  const json = writeFields(queueCalls.enqueue.response, result);
  // `duplicate` is sent only to clients that gave a key for it; Go clients do not know it.
  if ((request.dedupeKey ?? request.sourceId ?? request.unique) === undefined) {
    json.duplicate = undefined;
  }
  exchange.responseCorrelationId = result.correlationId;
  exchange.json(200, `${JSON.stringify(json)}\n`, []);
}

const readWatch = requestReader(queueCalls.watch);

async function watch(exchange: Exchange): Promise<void> {
  const request = await readWatch(exchange);
  const { queues } = exchange.lockdFor(queueCalls.watch, request);
  const changes = await queues.watch(request, exchange.endless);
  if (exchange.response.destroyed) return;
  const events = eventStream(exchange, eventKeepAliveMs, ["Connection", "keep-alive"]);
  let count = 0;
  try {
    for await (const change of changes) {
      count += 1;
      await events.send(count, "queue_watch", jsonOf(queueCalls.watch, change));
    }
  } catch (error) {
    // After the headers no error can be sent; the stream just ends.
    throw error instanceof ClientGone ? error : new StreamBroken(error);
  } finally {
    events.end();
  }
}

const readShow = formatReader(queueCalls.deadLetter);

/** Sends one dead letter with its payload, in either format of a delivery. */
async function showDeadLetter(exchange: Exchange): Promise<void> {
  const { request, isJson } = await readShow(exchange);
  const { queues } = exchange.lockdFor(queueCalls.deadLetter, request);
  const { letter, payload } = await queues.deadLetter(request, exchange);
  exchange.responseCorrelationId = letter.correlationId;
  const fields = writeFields(queueCalls.deadLetter.response, letter);
  if (isJson) {
    const json = new JsonMessageWriter(exchange, ['{"letter":', "}"]);
    await json.write(fields, { ...letter, payload });
    return json.end();
  }
  const writer = new DeliveryWriter(exchange);
  await writer.write({ ...letter, payload, meta: `${printJson({ letter: fields })}\n` });
  writer.end();
}

/** Limit of parts before the payload; only `meta` is used, but other clients may add a few. */
const enqueuePartsMax = 100;

/** Limit of the bytes of skipped parts, which are read before rights can be checked. */
const skippedBytesMax = 4 * 1024 * 1024;

/** Characters of a boundary (RFC 2046). */
const boundaryLengthMax = 70;

/** The body of an enqueue, read up to the start of its payload. */
interface EnqueueForm {
  /** JSON text of the part `meta`; undefined when there was none before the payload. */
  readonly meta: string | undefined;
  /** If streamed, it fails with `multipart_error` when the body is truncated. */
  readonly payload: BodyIn;
}

const multipartType = /^multipart\/[^\s/]+$/;

/**
 * The boundary of a `multipart/*` content type.
 * @throws invalid_content_type, multipart_error
 */
function boundaryOf(contentType: string | undefined): string {
  const type = parseHeaderValue(contentType ?? "");
  if (type === undefined || !(type.main === uniqueFormType || multipartType.test(type.main))) {
    const shown = JSON.stringify((contentType ?? "").slice(0, 100));
    const detail = `content type ${shown} is neither application/json nor multipart/related`;
    throw failure("invalid_content_type", detail);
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
 * Reads up to the payload; anything after a payload that has data is ignored.
 * @throws multipart_error, invalid_body
 */
async function readEnqueueForm(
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
    if (event.kind === "end") return emptyForm(meta, skippedBytes > 0);
    const name = event.kind === "part" ? event.headers.name : undefined;
    const coding = event.kind === "part" ? event.headers.contentEncoding : "";
    if (!isPlainCoding(coding)) throw unsupportedEncoding("a part's Content-Encoding", coding);
    if (name === "payload") {
      const payload = await payloadOf(reader);
      if (!(payload instanceof Uint8Array) || payload.length > 0) return { meta, payload };
      return emptyForm(meta, skippedBytes > 0 || (await hasLaterData(reader)));
    }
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

/** A message may be empty, but not because its data was sent in the wrong place. */
function emptyForm(meta: string | undefined, hasSkippedData: boolean): EnqueueForm {
  if (!hasSkippedData && !holdsPayload(meta)) return { meta, payload: new Uint8Array(0) };
  const place = hasSkippedData ? "a part that is skipped" : 'a field of "meta"';
  const advice = 'send it in one part named "payload", as with curl -F payload=@FILE';
  throw new MalformedMultipart(`the only data is in ${place}; ${advice}`);
}

function holdsPayload(meta = "{}"): boolean {
  const fields = Object(orUndefined(() => JSON.parse(meta)));
  return [fields.payload, fields.payload_base64].some((value) => (value ?? "") !== "");
}

/** Looks behind an empty payload. The options of a late `meta` are not data. */
async function hasLaterData(reader: MultipartReader): Promise<boolean> {
  try {
    for (let parts = 0; parts < enqueuePartsMax; parts += 1) {
      const event = await reader.next();
      if (event.kind !== "part") break;
      const { whole, bytes } = await reader.collect(collectedBodyBytesMax);
      const isMeta = whole && event.headers.name === "meta";
      if (isMeta ? holdsPayload(bytes.toString()) : bytes.length > 0) return true;
    }
  } catch (error) {
    // As after any other payload, the rest need not be well-formed.
    if (!(error instanceof MalformedMultipart)) throw error;
  }
  return false;
}

async function metaOf(reader: MultipartReader): Promise<string> {
  const { whole, bytes } = await reader.collect(bodyBytesMaxDefault);
  if (whole) return bodyText(bytes, "invalid_body");
  throw failure("invalid_body", `the meta part is larger than ${bodyBytesMaxDefault} bytes`);
}

/** Reads a small payload whole, so that it is known to be complete; streams a larger one. */
async function payloadOf(reader: MultipartReader): Promise<BodyIn> {
  const { whole, bytes } = await reader.collect(collectedBodyBytesMax);
  return whole ? bytes : streamPayload(bytes, reader);
}

async function* streamPayload(
  first: Uint8Array,
  reader: MultipartReader,
): AsyncGenerator<Uint8Array> {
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

export const queueRoutes = routesOf(queueCalls, [
  // A client closes its subscription and then nacks the unread messages. Let the close be handled
  // first, or the dead subscription would lease the message again.
  plainRoute(queueCalls.nack, { before: setImmediate, once: true }),
  plainRoute(queueCalls.ack, { once: true }),
  plainRoute(queueCalls.extend, { once: true }),
  { operation: queueCalls.enqueue, run: enqueue },
  ...[queueCalls.dequeue, queueCalls.dequeueWithState].map((operation) => ({
    operation,
    run: (exchange: Exchange) => dequeue(exchange, operation),
  })),
  ...[queueCalls.subscribe, queueCalls.subscribeWithState].map((operation) => ({
    operation,
    run: (exchange: Exchange) => subscribe(exchange, operation),
  })),
  { operation: queueCalls.watch, run: watch },
  { operation: queueCalls.deadLetter, run: showDeadLetter },
]);
