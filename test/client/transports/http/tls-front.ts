/** Mutual TLS in front of a plain server; counts handshakes as a connection guard would. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer as createTcpServer, type Socket } from "node:net";
import { createServer, type TLSSocket, type TlsOptions } from "node:tls";
import { onTestFinished } from "vitest";
import { parseServerBundle, tlsOptionsOf } from "../../../../src/security/bundle.ts";
import type { TestBundle } from "../../../support/certificates.ts";

/** Closed after the test. */
export async function tlsFront(bundle: TestBundle, backend: string, more: TlsOptions = {}) {
  const seen = { connections: 0, accepted: 0, resumed: 0, failed: 0 };
  const sockets = new Set<Socket>();
  let refusals = 0;
  const own = tlsOptionsOf(parseServerBundle(bundle.pem, "server"));
  const server = createServer({ ...own, requestCert: true, ...more }, (socket: TLSSocket) => {
    socket.on("error", () => {});
    if (refusals > 0) {
      refusals -= 1;
      seen.failed += 1;
      socket.destroy();
      return;
    }
    seen.accepted += 1;
    if (socket.isSessionReused()) seen.resumed += 1;
    const plain = connect(Number(new URL(backend).port), "127.0.0.1");
    plain.on("error", () => socket.destroy());
    socket.on("close", () => plain.destroy());
    socket.pipe(plain).pipe(socket);
  });
  server.on("tlsClientError", () => {
    seen.failed += 1;
  });
  server.on("connection", (socket: Socket) => {
    seen.connections += 1;
    sockets.add(socket);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  const cut = (): void => {
    for (const socket of sockets) socket.destroy();
  };
  const stop = (): void => {
    server.close();
    cut();
  };
  onTestFinished(stop);
  return {
    url: `https://127.0.0.1:${port}`,
    seen,
    cut,
    stop,
    start: () => once(server.listen(port, "127.0.0.1"), "listening"),
    /** Closes the open connections, and hangs up on so many new ones. */
    revoke(connections = Infinity): void {
      refusals = connections;
      cut();
    },
  };
}

/** A relay to `url`. Connections that begin while it `isStalled` never get a byte. */
export async function stallingLine(url: string) {
  const line = { url: "", isStalled: true, stalled: [] as Socket[] };
  const sockets: Socket[] = [];
  const server = createTcpServer((socket) => {
    sockets.push(socket.on("error", () => {}));
    if (line.isStalled) return void line.stalled.push(socket.resume());
    const onward = connect(Number(new URL(url).port), "127.0.0.1");
    sockets.push(onward.on("error", () => socket.destroy()));
    socket.pipe(onward).pipe(socket);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  line.url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return line;
}
