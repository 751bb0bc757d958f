import { once } from "node:events";
import { onTestFinished } from "vitest";
import { type ClientOptions, WebSocket } from "ws";
import { until } from "./until.ts";

/** A client of the wire that knows nothing but its frames. It is closed after the test. */
export class RawWire {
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
    const wire = new RawWire(new WebSocket(`${url}/v1/wire`, protocol, options));
    await once(wire.socket, "open");
    return wire;
  }

  /** All of them in one message. */
  send(...frames: readonly unknown[]): void {
    this.socket.send(JSON.stringify(frames));
  }

  /** What has come for a call so far, each frame without its id. */
  of(id: number): unknown[][] {
    return this.messages.flat().flatMap(([own, ...rest]) => (own === id ? [rest] : []));
  }

  /** The result of a call, or its error. */
  async answer(id: number): Promise<Record<string, unknown>> {
    const [result, error] = await until(() => this.of(id)[0] ?? false);
    return (result ?? error) as Record<string, unknown>;
  }

  /** Its ids lie above those that tests choose. */
  call(name: string, args: unknown, context: object = {}): Promise<Record<string, unknown>> {
    this.#lastId += 1;
    this.send([1_000 + this.#lastId, name, args, context]);
    return this.answer(1_000 + this.#lastId);
  }
}
