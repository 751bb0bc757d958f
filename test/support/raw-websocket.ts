import { once } from "node:events";
import { onTestFinished } from "vitest";
import { type ClientOptions, WebSocket } from "ws";
import { until } from "./until.ts";

/** A WebSocket client that sends and records raw packets. It is closed after the test. */
export class RawWebSocket {
  readonly messages: unknown[][][] = [];
  readonly socket: WebSocket;
  /** The close code. */
  readonly closed: Promise<number>;
  #lastId = 0;

  private constructor(socket: WebSocket) {
    this.socket = socket;
    socket.on("message", (data) => this.messages.push(JSON.parse(String(data))));
    this.closed = new Promise((resolve) => socket.on("close", resolve));
    onTestFinished(() => socket.on("error", () => {}).terminate());
  }

  /** Rejects with the status of a refusal. */
  static async open(url: string, options: ClientOptions = {}, protocol = "lockd.1") {
    const client = new RawWebSocket(new WebSocket(`${url}/v1/wire`, protocol, options));
    await once(client.socket, "open");
    return client;
  }

  /** Sends all packets in one WebSocket message. */
  send(...packets: readonly unknown[]): void {
    this.socket.send(JSON.stringify(packets));
  }

  /** The packets received for a call so far, each without its id. */
  of(id: number): unknown[][] {
    return this.messages.flat().flatMap(([own, ...rest]) => (own === id ? [rest] : []));
  }

  /** The result of a call, or its error. */
  async answer(id: number): Promise<Record<string, unknown>> {
    const [result, error] = await until(() => this.of(id)[0] ?? false);
    return (result ?? error) as Record<string, unknown>;
  }

  /** Makes one call, under an id above those that tests choose. */
  call(name: string, args: unknown, context: object = {}): Promise<Record<string, unknown>> {
    this.#lastId += 1;
    this.send([1_000 + this.#lastId, name, args, context]);
    return this.answer(1_000 + this.#lastId);
  }
}
