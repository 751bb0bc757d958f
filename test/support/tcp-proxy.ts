/** A proxy between clients and a server, which breaks or stalls their connections on demand. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";

type Direction = "request" | "response";

/** The chunk is not delivered: "reset" breaks its connection, "stall" keeps it open and silent. */
export type ProxyFault = "reset" | "stall";

export class TcpProxy {
  url = "";
  /** Where new connections go. Without it they are reset. */
  serverUrl: string | undefined;
  /** Chunks that met a fault. */
  faults = 0;
  /** Called for each chunk; `client` tells the connections apart. */
  decide: (direction: Direction, chunk: Buffer, client: Socket) => ProxyFault | undefined = () =>
    undefined;
  readonly #server = createServer({ noDelay: true }, (client) => this.#join(client));
  readonly #sockets = new Set<Socket>();

  static async before(serverUrl?: string): Promise<TcpProxy> {
    const proxy = new TcpProxy();
    proxy.serverUrl = serverUrl;
    await once(proxy.#server.listen(0, "127.0.0.1"), "listening");
    proxy.url = `http://127.0.0.1:${(proxy.#server.address() as AddressInfo).port}`;
    return proxy;
  }

  /** The next `count` responses never arrive; their connections break. */
  loseNext(count = 1): void {
    let left = count;
    this.decide = (direction) => (direction === "response" && left-- > 0 ? "reset" : undefined);
  }

  /** Breaks all connections that are open now. */
  reset(): void {
    for (const socket of this.#sockets) reset(socket);
  }

  async close(): Promise<void> {
    const closed = once(this.#server, "close");
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
    await closed;
  }

  #join(client: Socket): void {
    if (this.serverUrl === undefined) {
      reset(client);
      return;
    }
    const port = Number(new URL(this.serverUrl).port);
    const server = connect({ port, host: "127.0.0.1", noDelay: true });
    this.#forward("request", client, server);
    this.#forward("response", server, client);
  }

  #forward(direction: Direction, from: Socket, to: Socket): void {
    let isStalled = false;
    this.#sockets.add(from);
    from.on("error", () => {});
    from.on("close", () => {
      this.#sockets.delete(from);
      to.destroySoon();
    });
    from.on("data", (chunk: Buffer) => {
      if (isStalled) return;
      const fault = this.decide(direction, chunk, direction === "request" ? from : to);
      if (fault === undefined) return void to.write(chunk);
      this.faults += 1;
      isStalled = true;
      if (fault === "reset") for (const socket of [from, to]) reset(socket);
    });
  }
}

/** Only a connection that is established and still open can send a TCP reset. */
function reset(socket: Socket): void {
  if (socket.readyState === "open") socket.resetAndDestroy();
  else socket.destroy();
}
