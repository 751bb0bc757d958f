import type { Exchange } from "./exchange.ts";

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
    /** Resolves when the next event may come. `data` is JSON text. @throws ClientGone */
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
