import type { BodyOut, BodyOutStream } from "../../api/lockd.ts";
import type { BodyStream } from "../../ports/store.ts";
import { ClientGone, type Exchange } from "./exchange.ts";

/**
 * A 200 with a body of `size` bytes: in one piece, or as fast as the client reads. `headers` is a
 * flat list of names and values. A failure in mid-stream cuts the connection.
 */
export async function sendBody(
  exchange: Exchange,
  body: BodyOut,
  size: number,
  headers: readonly string[],
): Promise<void> {
  if (body instanceof Uint8Array) {
    exchange.send(200, body, headers);
    return;
  }
  const { response } = exchange;
  try {
    if (response.destroyed) throw new ClientGone();
    response.writeHead(200, exchange.head(headers, size));
    await sendChunks(exchange, body, size);
  } finally {
    await body.close();
  }
}

async function sendChunks(exchange: Exchange, body: BodyOutStream, size: number): Promise<void> {
  let left = size;
  for await (const chunk of lentChunks(body)) {
    left -= chunk.length;
    // End with the last chunk: after the loop, the client could already have sent its next request.
    if (left === 0) {
      // Awaited here: closing the source takes time, and a rejection meanwhile would be unhandled.
      await exchange.end(chunk);
      return;
    }
    if (left < 0) break;
    await exchange.write(chunk);
  }
  if (left !== 0) throw new Error("a body is not as long as its record says");
  exchange.response.end();
}

/**
 * The chunks of a body that is only forwarded; each is valid until the next one is requested.
 * Streams from the store reuse one buffer, which avoids garbage for long bodies.
 */
export function lentChunks(body: BodyOutStream): AsyncIterable<Uint8Array> {
  return (body as BodyStream).lent?.() ?? body;
}

/** Like `lentChunks`, but checks the length: a byte too few or too many would corrupt a message. */
export async function* checkedChunks(payload: BodyOut, size: number): AsyncGenerator<Uint8Array> {
  let left = size;
  for await (const chunk of payload instanceof Uint8Array ? [payload] : lentChunks(payload)) {
    left -= chunk.length;
    if (left < 0) break;
    yield chunk;
  }
  if (left !== 0) throw new Error("a payload is not as long as its record says");
}

/**
 * A response of server-sent events. Headers, including `more`, are sent at once. `send` waits for a
 * slow client, so that no more than one socket buffer is queued. A periodic keepalive comment lets
 * both sides detect a dead connection.
 */
export function eventStream(exchange: Exchange, keepAliveMs: number, more: readonly string[] = []) {
  const { response } = exchange;
  const headers = ["Content-Type", "text/event-stream", "Cache-Control", "no-cache"];
  headers.push("X-Accel-Buffering", "no", ...more);
  response.writeHead(200, exchange.head(headers, undefined));
  response.flushHeaders();
  const keepAlive = setInterval(() => {
    if (!response.writableNeedDrain) response.write(": keepalive\n\n", "latin1");
  }, keepAliveMs).unref();
  return {
    /** Resolves when the next event may be sent. `data` is JSON text. @throws ClientGone */
    send: (id: string | number, name: string, data: string): Promise<void> =>
      exchange.write(Buffer.from(`id: ${id}\nevent: ${name}\ndata: ${data}\n\n`)),
    end(): void {
      clearInterval(keepAlive);
      response.end();
    },
    /** Stops the keepalives without ending the response. */
    stop: (): void => clearInterval(keepAlive),
  };
}
