/** TCP or TLS connections to one host, each used for one request at a time. */
import type { Socket } from "node:net";

/** Address translation forgets idle connections without telling either end. */
const idleMsMax = 30_000;

export interface LinkPlace {
  /** With the port, unless it is the default. */
  readonly host: string;
  readonly isSecure: boolean;
}

export interface ConnectionUser {
  data(bytes: Buffer): void;
  /** Without an error, the other side has closed the connection in good order. */
  ended(error?: NodeJS.ErrnoException): void;
}

export interface Connection {
  readonly socket: Socket;
  user: ConnectionUser | undefined;
  /** When it was last given back; undefined for a new one. */
  keptMs: number | undefined;
}

export class KeptConnections {
  readonly hostname: string;
  readonly #port: number;
  readonly #isSecure: boolean;
  readonly #open = new Set<Connection>();
  /** The most recently used is last. */
  #idle: Connection[] = [];
  #tlsSession: Buffer | undefined;

  constructor({ host, isSecure }: LinkPlace) {
    const { hostname, port } = new URL(`${isSecure ? "https" : "http"}://${host}`);
    this.hostname = hostname.replace(/^\[|\]$/g, "");
    this.#port = Number(port || (isSecure ? 443 : 80));
    this.#isSecure = isSecure;
  }

  /** The caller gives it back with `keep`, or destroys its socket. */
  take(user: ConnectionUser): Connection {
    if (performance.now() - (this.#idle.at(-1)?.keptMs ?? Infinity) > idleMsMax) this.dropIdle();
    const connection = this.#idle.pop() ?? this.#connect();
    connection.user = user;
    connection.socket.ref();
    return connection;
  }

  /** An idle connection does not keep the process alive. */
  keep(connection: Connection): void {
    connection.user = undefined;
    connection.keptMs = performance.now();
    connection.socket.unref();
    this.#idle.push(connection);
  }

  dropIdle(): void {
    for (const { socket } of this.#idle.splice(0)) socket.destroy();
  }

  dropAll(): void {
    this.#idle = [];
    for (const { socket } of this.#open) socket.destroy();
  }

  #connect(): Connection {
    const socket = this.#socket().setNoDelay(true);
    const connection: Connection = { socket, user: undefined, keptMs: undefined };
    const end = (error?: Error): void => {
      if (!this.#open.delete(connection)) return;
      this.#idle = this.#idle.filter((other) => other !== connection);
      socket.destroy();
      connection.user?.ended(error);
    };
    this.#open.add(connection);
    // Bytes that nobody asked for would be taken for the next answer.
    socket.on("data", (bytes: Buffer) => (connection.user ? connection.user.data(bytes) : end()));
    socket.on("end", end).on("error", end);
    socket.on("close", () => end(new Error("the connection was closed")));
    return connection;
  }

  #socket(): Socket {
    const net = process.getBuiltinModule("node:net");
    const target = { host: this.hostname, port: this.#port };
    if (!this.#isSecure) return net.connect(target);
    const name = net.isIP(this.hostname) === 0 && { servername: this.hostname };
    const socket = process
      .getBuiltinModule("node:tls")
      .connect({ ...target, ...name, session: this.#tlsSession });
    return socket.on("session", (session: Buffer) => {
      this.#tlsSession = session;
    });
  }
}
