import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { onTestFinished } from "vitest";
import { versionPath } from "../../../../src/api/versions.ts";

/** What a proxy does with an upgrade. */
type Upgrading = "passes" | "refuses" | "swallows";

/** A proxy before a plain server that shows, and can disturb, the way that calls take. */
export class Front {
  url = "";
  upgrading: Upgrading = "passes";
  upgrades = 0;
  /** Connections that were made, and those that have sent something. */
  readonly connections = { made: 0, used: 0 };
  /** The paths of the calls that have passed over HTTP. */
  readonly paths: string[] = [];
  /** What clients have sent since the last request, as Latin-1. */
  sentOverWebSocket = "";
  readonly #wires: (readonly [client: Socket, server: Socket])[] = [];
  readonly #pairs: (readonly [client: Socket, server: Socket])[] = [];

  /** With `socketPath`, it listens there, and has no `url`. */
  static async before(target: string, socketPath?: string): Promise<Front> {
    const front = new Front();
    const listener = createServer((client) => {
      const server = connect(Number(new URL(target).port), "127.0.0.1");
      front.#pairs.push([client, server]);
      front.#join(client, server);
    }).listen(socketPath === undefined ? { port: 0, host: "127.0.0.1" } : { path: socketPath });
    await once(listener, "listening");
    onTestFinished(() => {
      listener.close();
      for (const socket of front.#pairs.flat()) socket.destroy();
    });
    if (socketPath !== undefined) return front;
    front.url = `http://127.0.0.1:${(listener.address() as AddressInfo).port}`;
    return front;
  }

  /** From now on the client gets nothing over its WebSockets; the server still hears it. */
  mute(): void {
    for (const [client, server] of this.#wires) server.unpipe(client).resume();
  }

  /**
   * What the server sends over its WebSockets is held back until the returned function is called.
   */
  hold(): () => void {
    for (const [client, server] of this.#wires) server.unpipe(client);
    return () => {
      for (const [client, server] of this.#wires) server.pipe(client);
    };
  }

  /** The client reads from none of its connections until the returned function is called. */
  freeze(): () => void {
    const pairs = [...this.#pairs];
    for (const [client, server] of pairs) server.unpipe(client);
    return () => {
      for (const [client, server] of pairs) server.pipe(client);
    };
  }

  get openWebSockets(): number {
    return this.#wires.filter(([client]) => !client.destroyed).length;
  }

  get heldBytes(): number {
    return this.#wires.reduce((sum, [, server]) => sum + server.readableLength, 0);
  }

  cut(): void {
    for (const [client] of this.#wires) client.destroy();
  }

  #join(client: Socket, server: Socket): void {
    const { connections } = this;
    connections.made += 1;
    client.once("data", () => (connections.used += 1));
    client.on("error", () => {}).on("close", () => server.destroy());
    server.on("error", () => {}).on("close", () => client.end());
    server.pipe(client);
    client.on("data", (chunk: Buffer) => {
      const path = /^[A-Z]+ (\/[^ ?]*)\S* HTTP/.exec(chunk.toString("latin1", 0, 500))?.[1];
      this.sentOverWebSocket =
        path === undefined ? this.sentOverWebSocket + chunk.toString("latin1") : "";
      const isUpgrade = path === "/v1/wire";
      if (isUpgrade) {
        this.upgrades += 1;
        this.#wires.push([client, server]);
      } else if (path !== undefined && path !== versionPath) this.paths.push(path);
      if (!isUpgrade || this.upgrading === "passes") server.write(chunk);
      else if (this.upgrading === "refuses") client.end("HTTP/1.1 400 Bad Request\r\n\r\n");
    });
  }
}
