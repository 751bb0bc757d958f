/** The dequeue and subscribe endpoints, which send deliveries as multipart or as JSON. */

import assert from "node:assert";
import { randomUUID } from "node:crypto";
import { setImmediate } from "node:timers/promises";
import { failure } from "../../api/errors.ts";
import { printJson } from "../../api/json-text.ts";
import type { BodyOut } from "../../api/lockd.ts";
import { type Json, writeFields } from "../../api/operations/fields.ts";
import { deliveredState, queueCalls, receipt } from "../../api/operations/queues.ts";
import type { Delivery, DeliveryStream, DequeueRequest, ServedQueues } from "../../api/queues.ts";
import { ClientGone, type Exchange, StreamBroken } from "../http/exchange.ts";
import { checkedChunks } from "../http/response-streams.ts";
import { headerFlag, requestReader } from "./from-table.ts";
import { formatReader, JsonMessageWriter } from "./json-messages.ts";

const readDequeue = formatReader(queueCalls.dequeue);
const readSubscribe = requestReader(queueCalls.subscribe);

/** Adds what the headers and the path say. */
function completed(request: DequeueRequest, exchange: Exchange, withState: boolean) {
  const { txnBound } = queueCalls.dequeue.request;
  return {
    ...request,
    txnBound: request.txnBound ?? headerFlag(exchange, txnBound),
    withState,
  };
}

export async function dequeue(
  exchange: Exchange,
  operation: typeof queueCalls.dequeue,
): Promise<void> {
  const read = await readDequeue(exchange);
  const request = completed(read.request, exchange, operation === queueCalls.dequeueWithState);
  const { queues } = exchange.lockdFor(operation, request);
  await sendBatch(queues, exchange, await queues.dequeue(request, exchange), read.isJson);
}

/** A small batch goes out in one write, a large one as the client reads. */
async function sendBatch(
  queues: ServedQueues,
  exchange: Exchange,
  deliveries: readonly Delivery[],
  isJson: boolean,
): Promise<void> {
  exchange.responseCorrelationId = deliveries[0]?.correlationId ?? exchange.responseCorrelationId;
  const waiting = [...deliveries];
  try {
    if (exchange.response.destroyed) throw new ClientGone();
    if (isJson) {
      const json = new JsonMessageWriter(exchange, ['{"messages":[', "]}"]);
      for (const delivery of deliveries) {
        waiting.shift();
        await json.write({ ...messageFields(delivery), receipt: receiptOf(delivery) }, delivery);
      }
      json.end();
      return;
    }
    const joined = joinedBatch(deliveries);
    if (joined !== undefined) {
      waiting.length = 0;
      exchange.send(200, joined.text, ["Content-Type", joined.contentType]);
      return;
    }
    const writer = new DeliveryWriter(exchange);
    for (const [index, delivery] of deliveries.entries()) {
      const written = { ...delivery, meta: deliveryMeta(delivery) };
      waiting.shift();
      await writer.write(written, deliveries.length > 1 ? index : undefined);
    }
    writer.end();
  } catch (error) {
    // No byte of these was sent, so return them now instead of letting their leases expire.
    for (const delivery of waiting) await giveBack(queues, delivery);
    throw error;
  }
}

/** The whole batch as a Latin-1 string, sent in one write with the headers; undefined if large. */
function joinedBatch(
  deliveries: readonly Delivery[],
): { readonly text: string; readonly contentType: string } | undefined {
  const boundary = newBoundary();
  let text = `--${boundary}`;
  for (const [at, delivery] of deliveries.entries()) {
    const { payload } = delivery;
    if (!(payload instanceof Uint8Array)) return undefined;
    if (text.length + payload.length > joinedDeliveryBytesMax) return undefined;
    const index = deliveries.length > 1 ? at : undefined;
    const heads = partHeads(boundary, deliveryMeta(delivery), delivery, index);
    text += `${at === 0 ? "" : `\r\n--${boundary}`}${asByteText(heads)}${latin1Of(payload)}`;
  }
  text += `\r\n--${boundary}--\r\n`;
  return { text, contentType: `multipart/related; boundary=${boundary}` };
}

/** The UTF-8 bytes of the text as a Latin-1 string; ASCII needs no conversion. */
function asByteText(text: string): string {
  if (Buffer.byteLength(text) === text.length) return text;
  return Buffer.from(text).toString("latin1");
}

function latin1Of(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("latin1");
}

export async function subscribe(
  exchange: Exchange,
  operation: typeof queueCalls.subscribe,
): Promise<void> {
  const withState = operation === queueCalls.subscribeWithState;
  const request = completed(await readSubscribe(exchange), exchange, withState);
  const { queues } = exchange.lockdFor(operation, request);
  const stream = await queues.subscribe(request, exchange.endless);
  const closeStream = (): void => void stream.close().catch(() => {});
  // Stop leasing messages as soon as the client may have gone.
  exchange.waitSignal.addEventListener("abort", closeStream, { once: true });
  if (exchange.waitSignal.aborted) closeStream();
  const writer = new DeliveryWriter(exchange);
  try {
    await relay(queues, stream, exchange, writer);
    if (!writer.hasBegun) {
      // The first message vanished before it could be leased; the client will retry.
      throw failure("waiting", "no message could be delivered", { retryAfterMs: 1_000 });
    }
    writer.end();
  } catch (error) {
    // After the headers no error can be sent; a clean end makes the client resubscribe.
    if (!writer.hasBegun || error instanceof ClientGone) throw error;
    writer.end();
    throw new StreamBroken(error);
  } finally {
    exchange.waitSignal.removeEventListener("abort", closeStream);
    await stream.close();
  }
}

/** Sends one delivery at a time: the next is leased once the client has read the last. */
async function relay(
  queues: ServedQueues,
  stream: DeliveryStream,
  exchange: Exchange,
  writer: DeliveryWriter,
): Promise<void> {
  for await (const delivery of stream) {
    // The client's disconnect may be queued behind the event that readied this message: yield.
    if (writer.hasBegun) await setImmediate();
    if (exchange.waitSignal.aborted) {
      await giveBack(queues, delivery);
      // A half-closed client gets a clean end; nothing is written to a disconnected one.
      if (writer.hasBegun && !exchange.response.destroyed) return;
      throw exchange.waitSignal.reason;
    }
    if (!writer.hasBegun) exchange.responseCorrelationId = delivery.correlationId;
    await writer.write({ ...delivery, meta: deliveryMeta(delivery) });
  }
}

/** Best effort: if this fails, the lease simply expires. */
async function giveBack(queues: ServedQueues, delivery: Delivery): Promise<void> {
  if (!(delivery.payload instanceof Uint8Array)) await delivery.payload.close().catch(() => {});
  await queues.giveBack(delivery).catch(() => {});
}

/** Deliveries up to this size are sent in one write; larger payloads follow in chunks. */
const joinedDeliveryBytesMax = 64 * 1024;

/** A fresh boundary for one response: 32 hex digits, 122 random bits. */
function newBoundary(): string {
  return randomUUID().replaceAll("-", "");
}

/** JSON of the meta part. Add no fields: an existing client rejects more than 4096 bytes. */
function deliveryMeta(delivery: Delivery): string {
  return `${printJson({ message: messageFields(delivery) })}\n`;
}

function messageFields(delivery: Delivery): Json {
  const message = writeFields(queueCalls.dequeue.response, delivery);
  const { state } = delivery;
  if (state !== undefined) Object.assign(message, writeFields(deliveredState, state));
  return message;
}

/** The body of the delivery's ack, nack or extend. */
function receiptOf({ state, ...delivery }: Delivery): Json {
  const ofState = { stateLeaseId: state?.leaseId, stateFencingToken: state?.fencingToken };
  return writeFields(receipt, { ...delivery, ...ofState });
}

/** The values in the headers of a payload part. */
interface PayloadHead {
  readonly payloadBytes: number;
  readonly payloadContentType: string;
}

/**
 * Everything between a delimiter and the payload's first byte. `meta` is JSON text. `index` numbers
 * the file names in a batch; streams and single deliveries have none.
 */
function partHeads(
  boundary: string,
  meta: string,
  payload: PayloadHead,
  index: number | undefined,
): string {
  const metaFile = index === undefined ? "" : `; filename="meta-${index}.json"`;
  const payloadFile = index === undefined ? "" : `; filename="payload-${index}"`;
  return (
    `\r\nContent-Disposition: form-data; name="meta"${metaFile}\r\n` +
    `Content-Type: application/json\r\n\r\n${meta}\r\n--${boundary}\r\n` +
    `Content-Disposition: form-data; name="payload"${payloadFile}\r\n` +
    `Content-Length: ${payload.payloadBytes}\r\n` +
    `Content-Type: ${payload.payloadContentType}\r\n\r\n`
  );
}

interface WrittenDelivery extends PayloadHead {
  /** JSON text of the meta part. */
  readonly meta: string;
  readonly payload: BodyOut;
}

/**
 * Writes meta and payload pairs as fast as the client reads. Each payload is followed at once by
 * the start of the next delimiter, so that a client that scans for it sees the end of the payload
 * without waiting for the next message.
 */
export class DeliveryWriter {
  readonly #exchange: Exchange;
  readonly #boundary = newBoundary();
  #isInPayload = false;

  constructor(exchange: Exchange) {
    this.#exchange = exchange;
  }

  /** True once the headers are sent; an error response is no longer possible then. */
  get hasBegun(): boolean {
    return this.#exchange.response.headersSent;
  }

  /**
   * Writes one pair, closing its payload; `index` numbers those of a batch.
   * @throws ClientGone, or what the payload's source throws; the response cannot be completed then
   */
  async write(delivery: WrittenDelivery, index?: number): Promise<void> {
    const { payload, payloadBytes, meta } = delivery;
    const boundary = this.#boundary;
    try {
      const head = Buffer.from(this.#opening() + partHeads(boundary, meta, delivery, index));
      const tail = Buffer.from(`\r\n--${boundary}`, "latin1");
      if (payload instanceof Uint8Array && payload.length <= joinedDeliveryBytesMax) {
        assert(payload.length === payloadBytes, "a payload is as long as it says");
        await this.#exchange.write(Buffer.concat([head, payload, tail]));
        return;
      }
      this.#isInPayload = true;
      await this.#exchange.write(head);
      for await (const chunk of checkedChunks(payload, payloadBytes)) {
        await this.#exchange.write(chunk);
      }
      await this.#exchange.write(tail);
      this.#isInPayload = false;
    } finally {
      if (!(payload instanceof Uint8Array)) await payload.close();
    }
  }

  /** Completes the closing delimiter, or cuts the connection if a payload is incomplete. */
  end(): void {
    const { response } = this.#exchange;
    if (response.destroyed) return;
    if (this.#isInPayload) response.destroy();
    else response.end("--\r\n", "latin1");
  }

  /** On the first call, writes the response's headers and returns the first delimiter. */
  #opening(): string {
    const { response } = this.#exchange;
    if (response.headersSent) return "";
    const type = `multipart/related; boundary=${this.#boundary}`;
    // A buffering proxy would withhold messages from their consumers.
    const headers = ["Content-Type", type, "X-Accel-Buffering", "no"];
    if (!response.destroyed) response.writeHead(200, this.#exchange.head(headers, undefined));
    return `--${this.#boundary}`;
  }
}
