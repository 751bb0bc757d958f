/** One listening socket, and the connections that it has accepted. */

import { chmodSync, lchownSync, lstatSync, unlinkSync } from "node:fs";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";
import { failure } from "../api/errors.ts";
import { orUndefined } from "../api/or-undefined.ts";
import type { Clock } from "../ports/clock.ts";
import { lingerMs } from "./limits.ts";
import type { ConnectionGuard } from "./protection/connection-guard.ts";

const backlogMax = 1024;

/** Milliseconds of TCP keep-alive, so that vanished peers are noticed. */
const tcpKeepAliveMs = 15_000;

/** While closing, the interval at which connections that became idle are closed. */
const closePollMs = 20;

export type ListenerAddress =
  | {
      readonly proto: "tcp" | "tcp4" | "tcp6";
      /** Empty: all addresses. */
      readonly host: string;
      readonly port: number;
    }
  | {
      readonly proto: "unix";
      readonly path: string;
      /** A shorter name for `path`, to bind by. */
      readonly via?: string;
      /** Who may connect besides this process's user; nobody by default. */
      readonly owner?: { readonly uid: number; readonly gid: number } | undefined;
      readonly isForGroup?: boolean;
    };

/** Serves the connections of one listener. */
export interface Connections {
  accept(socket: Socket): void;
  /** Closes the connections without an open request; called repeatedly during a shutdown. */
  closeIdle(): void;
}

export class Listener {
  readonly #connections: Connections;
  readonly #sockets = new Set<Socket>();
  readonly server: Server;

  constructor(connections: Connections) {
    this.#connections = connections;
    const options = {
      allowHalfOpen: true,
      noDelay: true,
      keepAlive: true,
      keepAliveInitialDelay: tcpKeepAliveMs,
    };
    this.server = createServer(options, (socket) => {
      this.#sockets.add(socket);
      socket.once("close", () => this.#sockets.delete(socket));
      connections.accept(socket);
    });
  }

  /** Stops accepting, closes idle connections, waits for the others; removes a socket file. */
  close(): Promise<void> {
    return new Promise((resolve) => {
      // Repeated, because a connection that becomes idle later would stay open for minutes.
      const polling = setInterval(() => this.#connections.closeIdle(), closePollMs);
      this.server.close(() => {
        clearInterval(polling);
        resolve();
      });
      this.#connections.closeIdle();
    });
  }

  closeNow(): Promise<void> {
    const closed = this.close();
    for (const socket of this.#sockets) socket.destroy();
    return closed;
  }
}

/** Starts listening and returns the endpoint URL. */
export async function listen(
  server: Server,
  address: ListenerAddress,
  scheme: "http" | "https" = "http",
): Promise<string> {
  if (address.proto === "unix") await removeStaleSocket(address.via ?? address.path);
  await new Promise<void>((resolve, reject) => {
    server.once("error", (error) => reject(bindError(address, error)));
    // `listen` creates the socket file synchronously; it must be private from the first moment.
    const umask = process.umask(0o077);
    try {
      server.listen(listenOptions(address), resolve);
    } finally {
      process.umask(umask);
    }
  });
  if (address.proto === "unix") {
    chmodSync(address.path, address.isForGroup === true ? 0o660 : 0o600);
    const { owner } = address;
    if (owner !== undefined) orUndefined(() => lchownSync(address.path, owner.uid, owner.gid));
    return `unix://${address.path}`;
  }
  const { address: host, port, family } = server.address() as AddressInfo;
  return `${scheme}://${family === "IPv6" ? `[${host}]` : host}:${port}`;
}

export function isLoopbackAddress(address: string): boolean {
  return /^(::1$|(::ffff:)?127\.)/.test(address);
}

function listenOptions(address: ListenerAddress) {
  if (address.proto === "unix") return { path: address.via ?? address.path, backlog: backlogMax };
  const { host, port, proto } = address;
  // Without a host Node takes both IP versions, or IPv4 on a machine that has no IPv6.
  const any = { tcp: undefined, tcp4: "0.0.0.0", tcp6: "::" }[proto];
  return {
    port,
    host: host === "" ? any : host,
    backlog: backlogMax,
    ipv6Only: proto === "tcp6",
  };
}

function bindError(address: ListenerAddress, error: Error): Error {
  const where = address.proto === "unix" ? address.path : `${address.host}:${address.port}`;
  return failure("listen_failed", `cannot listen on ${where}: ${error.message}`, { cause: error });
}

/** Removes a socket file that has no listener; for one in use, `bind` fails later. */
async function removeStaleSocket(path: string): Promise<void> {
  let isSocket: boolean;
  try {
    isSocket = lstatSync(path).isSocket();
  } catch {
    return;
  }
  if (isSocket && !(await isListening(path))) unlinkSync(path);
}

function isListening(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(path);
    socket.once("connect", () => {
      socket.destroy();
      resolve(true);
    });
    socket.once("error", () => resolve(false));
  });
}

/**
 * Drops connections that send nothing. That does not block their address, because a TCP health
 * check behaves the same. Only the socket's byte count is read, so requests pass untouched.
 */
export function withProbeTimeout(
  inner: Connections,
  guard: ConnectionGuard,
  {
    clock,
    sparesLoopback,
  }: { readonly clock: Clock; readonly sparesLoopback?: boolean | undefined },
): Connections {
  return {
    accept(socket) {
      const remote = socket.remoteAddress ?? "";
      inner.accept(socket);
      if (sparesLoopback && isLoopbackAddress(remote)) return;
      const probe = clock.schedule(guard.limits.probeMs, () => {
        // After a stall of the event loop, timers run before pending data is read.
        setImmediate(() => {
          if (socket.bytesRead > 0 || socket.destroyed) return;
          socket.destroy();
          guard.timedOut(remote);
        });
      });
      socket.once("close", () => probe.cancel());
    },
    closeIdle: () => inner.closeIdle(),
  };
}

/**
 * After a full close, data that the client is still sending would reset the connection and discard
 * the response. So this closes only our half, and keeps reading for a moment.
 */
export function endLingering(socket: Socket, last: Uint8Array | string): void {
  const cut = setTimeout(() => socket.destroy(), lingerMs);
  socket.once("close", () => clearTimeout(cut));
  socket.end(last);
  socket.resume();
}
