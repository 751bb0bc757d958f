/** Stands before PostgreSQL as the proxy of a hosted service does: it refuses or holds logins. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import type { TestContext } from "vitest";
import type { TestDatabase } from "./postgres.ts";

const sslRequestCode = 80877103;

export class PostgresGate {
  /** While it is set, each login fails with this message and the state XX000. */
  refusal: string | undefined;
  refusals = 0;
  /** No connection gets a response before this has resolved. */
  opened: Promise<unknown> = Promise.resolve();
  readonly #sockets = new Set<Socket>();

  /** Returns the gate, which ends with the test, and the database as it is reached through it. */
  static async before(context: TestContext, behind: TestDatabase) {
    const gate = new PostgresGate();
    const port = Number(new URL(behind.url).port);
    const server = createServer((client) => void gate.#admit(client, port));
    await once(server.listen(0, "127.0.0.1"), "listening");
    context.onTestFinished(() => {
      server.close();
      for (const socket of gate.#sockets) socket.destroy();
    });
    return { gate, database: behind.at((server.address() as AddressInfo).port) };
  }

  async #admit(client: Socket, port: number): Promise<void> {
    this.#sockets.add(client.on("error", () => {}));
    await this.opened;
    const { refusal } = this;
    if (refusal === undefined) {
      const server = connect(port, "127.0.0.1").on("error", () => client.destroy());
      this.#sockets.add(server);
      client.pipe(server).pipe(client);
      return;
    }
    client.on("data", (request: Buffer) => {
      if (request.length === 8 && request.readInt32BE(4) === sslRequestCode) client.write("N");
      else this.#refuse(client, refusal);
    });
  }

  #refuse(client: Socket, message: string): void {
    const response = Buffer.from(`E\0\0\0\0SFATAL\0CXX000\0M${message}\0\0`);
    response.writeInt32BE(response.length - 1, 1);
    this.refusals += 1;
    client.end(response);
  }
}
