/** Deliveries as a `multipart/related` answer. */
import assert from "node:assert";
import { randomUUID } from "node:crypto";
import { printJson } from "../../api/json-text.ts";
import type { BodyOut } from "../../api/lockd.ts";
import { writeFields } from "../../api/operations/fields.ts";
import { deliveredState, queueCalls } from "../../api/operations/queues.ts";
import type { Delivery } from "../../api/queues.ts";
import type { Exchange } from "../exchange.ts";
import { lentChunks } from "../send-stream.ts";

/** Deliveries up to this size are sent in one write; larger payloads follow in chunks. */
export const joinedDeliveryBytesMax = 64 * 1024;

/** A fresh boundary for one response: 32 hex digits, 122 random bits. */
export function newBoundary(): string {
  return randomUUID().replaceAll("-", "");
}

/** JSON of the meta part. Add no members: an existing client rejects more than 4096 bytes. */
export function deliveryMeta(delivery: Delivery): string {
  const message = writeFields(queueCalls.dequeue.answer, delivery);
  const { state } = delivery;
  if (state !== undefined) Object.assign(message, writeFields(deliveredState, state));
  return `${printJson({ message })}\n`;
}

/** The values in the headers of a payload part. */
interface PayloadHead {
  readonly payloadBytes: number;
  readonly payloadContentType: string;
}

/**
 * Everything between a delimiter and the payload's first byte. `meta` is JSON text; `index` names
 * the files of a batch, streams and single deliveries have none.
 */
export function partHeads(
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
  get begun(): boolean {
    return this.#exchange.response.headersSent;
  }

  /**
   * Writes one pair, closing its payload; `index` numbers those of a batch.
   * @throws ClientGone, or what the payload's source throws: the answer cannot be completed then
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
      await this.#stream(payload, payloadBytes);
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

  /** The first delimiter, when nothing was written yet; the answer's head goes out with it. */
  #opening(): string {
    const { response } = this.#exchange;
    if (response.headersSent) return "";
    const type = `multipart/related; boundary=${this.#boundary}`;
    // A buffering proxy would withhold messages from their consumers.
    const headers = ["Content-Type", type, "X-Accel-Buffering", "no"];
    if (!response.destroyed) response.writeHead(200, this.#exchange.head(headers, undefined));
    return `--${this.#boundary}`;
  }

  /** Checks the length: one byte too few or too many would corrupt the framing. */
  async #stream(payload: BodyOut, announced: number): Promise<void> {
    let left = announced;
    const chunks = payload instanceof Uint8Array ? [payload] : lentChunks(payload);
    for await (const chunk of chunks) {
      left -= chunk.length;
      if (left < 0) break;
      await this.#exchange.write(chunk);
    }
    if (left !== 0) throw new Error("a payload is not as long as its record says");
  }
}
