/** Subscriptions as bytes: reads metas out of the stream and acks them on other connections. */
import { connect, type Socket } from "node:net";
import { HttpConnection } from "./http-connection.ts";
import { ackBody } from "./queue-cycles.ts";

/** Connections that ack for one stream: together with it as many as the dequeuers have. */
const ackersPerStream = 3;

const meta = /\{"message":\{.*\}\}/g;

/** One stream and its ackers. */
class Stream {
  readonly #socket: Socket;
  readonly #ackers: HttpConnection[];
  readonly #idle: HttpConnection[];
  readonly #waiting: string[] = [];
  readonly #queue: string;
  readonly #acked: () => void;
  #received = "";

  constructor(options: { url: string; queue: string; acked: () => void }) {
    const { hostname, port } = new URL(options.url);
    this.#queue = options.queue;
    this.#acked = options.acked;
    this.#ackers = Array.from({ length: ackersPerStream }, () => new HttpConnection(options.url));
    this.#idle = [...this.#ackers];
    const body = JSON.stringify({ queue: options.queue, owner: "bench", page_size: 64 });
    this.#socket = connect(Number(port), hostname).setNoDelay(true);
    this.#socket.on("error", () => {});
    this.#socket.on("data", (chunk) => this.#receive(chunk.toString("latin1")));
    this.#socket.write(
      "POST /v1/queue/subscribe HTTP/1.1\r\nHost: x\r\n" +
        `Content-Length: ${body.length}\r\n\r\n${body}`,
    );
  }

  close(): void {
    this.#socket.destroy();
    for (const acker of this.#ackers) acker.close();
  }

  #receive(text: string): void {
    const received = this.#received + text;
    const end = received.lastIndexOf("\n");
    this.#received = received.slice(end + 1);
    for (const [found] of received.slice(0, end + 1).matchAll(meta)) this.#waiting.push(found);
    this.#ackWaiting();
  }

  #ackWaiting(): void {
    for (let acker = this.#idle.pop(); acker !== undefined; acker = this.#idle.pop()) {
      const next = this.#waiting.shift();
      if (next === undefined) {
        this.#idle.push(acker);
        return;
      }
      void this.#ack(acker, next);
    }
  }

  async #ack(acker: HttpConnection, found: string): Promise<void> {
    const response = await acker.post("/v1/queue/ack", ackBody(this.#queue, found));
    if (!response.head.startsWith("HTTP/1.1 200")) throw new Error(response.body);
    this.#acked();
    this.#idle.push(acker);
    this.#ackWaiting();
  }
}

/** Acked deliveries a second until `total` are done. */
export async function byStreams(options: {
  readonly url: string;
  readonly queue: string;
  readonly streams: number;
  readonly total: number;
}): Promise<number> {
  const { url, queue, total } = options;
  const done = Promise.withResolvers<void>();
  let count = 0;
  const acked = (): void => {
    count += 1;
    if (count === total) done.resolve();
  };
  const from = performance.now();
  const streams = Array.from({ length: options.streams }, () => new Stream({ url, queue, acked }));
  await done.promise;
  const seconds = (performance.now() - from) / 1_000;
  for (const stream of streams) stream.close();
  return total / seconds;
}
