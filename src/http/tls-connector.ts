/**
 * Mutual TLS connections to one endpoint, for both HTTP libraries.
 *
 * Two things make this more than `tls.connect`. With TLS 1.3 a client's handshake is complete
 * before the server has looked at its certificate, so a refusal may look just like a server that
 * died. And servers block an address after a few failed handshakes, healthy clients on it included.
 *
 * So one connection goes first, as a trial, and others wait until the server has accepted it; after
 * a connection broke, one probe tells a refusal from a restart; and after two failed handshakes
 * none is tried for a while.
 */
import type { SecureContext, TLSSocket } from "node:tls";
import type { Credentials } from "../api/credentials.ts";
import type { ClientClock } from "../host/client-ports.ts";
import { altNamesOf, rolesOf } from "../security/certificate.ts";
import type { Endpoint } from "./endpoints.ts";
import { closedOnUs, outOfDate, TlsRefusal, tlsRefusal } from "./tls-refusal.ts";

/** Failed handshakes in a row, and the pause after them: by default, servers allow 4 in 30 s. */
const failuresMax = 2;
const refusedMs = 30_000;

/** Without a session ticket as a sign, a connection counts as accepted if it stays open so long. */
const verdictMsMax = 500;

/** A resumed session gets no new ticket, so it waits only for its handshake's time and this. */
const resumedVerdictMs = 25;

/** Silence after which TCP starts to check that the server is still there. */
const tcpKeepAliveMs = 60_000;

export interface TlsConnectorOptions {
  readonly endpoint: Endpoint;
  readonly credentials: Credentials;
  /** Made from the credentials, once for all endpoints. */
  readonly secureContext: SecureContext;
  readonly connectTimeoutMs: number;
  readonly clock: ClientClock;
}

/** What became of a connection after our side of the handshake; `dropped` is our own doing. */
type Verdict = "accepted" | "closed" | "dropped" | TlsRefusal;

interface Handshake {
  readonly socket: TLSSocket;
  readonly verdict: Promise<Verdict>;
}

export class TlsConnector {
  readonly #options: TlsConnectorOptions;
  /** Sockets that no HTTP library would close. */
  readonly #own = new Set<TLSSocket>();
  #session: Buffer | undefined;
  /** Rejects with the reason why no connection can be made. */
  #trial: Promise<void> | undefined;
  /** Holds until any connection closes, as a revocation closes them all. */
  #isAccepted = false;
  #wasAccepted = false;
  #failures = 0;
  #refused: { readonly refusal: TlsRefusal; readonly untilMs: number } | undefined;
  #isDestroyed = false;

  constructor(options: TlsConnectorOptions) {
    this.#options = options;
  }

  /** False while the server has accepted no connection, and so has read no request. */
  get wasAccepted(): boolean {
    return this.#wasAccepted;
  }

  /** A connection that is ready for a request. @throws TlsRefusal, errors of the network */
  async connect(): Promise<TLSSocket> {
    while (this.#trial !== undefined) await this.#trial;
    const handshake = this.#handshake(this.#session);
    const trial = this.#isAccepted ? undefined : this.#try(this.#judge(handshake));
    const { socket } = await handshake;
    if (!socket.destroyed) return socket;
    await trial;
    throw new Error("the connection was closed");
  }

  /** After a connection broke: the refusal that is behind it, if any. */
  async refusal(): Promise<TlsRefusal | undefined> {
    try {
      await (this.#trial ?? this.#try(this.#probe()));
      return undefined;
    } catch (error) {
      return tlsRefusal(error, this.#options.credentials);
    }
  }

  /** Resolves when no trial is under way; to cut one short would be a failed handshake. */
  async settled(): Promise<void> {
    await this.#trial?.catch(() => {});
  }

  destroy(): void {
    this.#isDestroyed = true;
    for (const socket of this.#own) socket.destroy(new Error("the client was closed"));
  }

  #try(work: Promise<void>): Promise<void> {
    this.#trial = work.finally(() => {
      this.#trial = undefined;
    });
    // Nobody may be waiting for it.
    this.#trial.catch(() => {});
    return this.#trial;
  }

  async #judge(handshake: Promise<Handshake>): Promise<void> {
    const verdict = await (await handshake).verdict;
    if (verdict === "closed") await this.#probe();
    else if (verdict instanceof TlsRefusal) throw this.#failed(verdict);
  }

  /**
   * Follows a broken connection. A server that is going down takes no new connection, so one that
   * completes this handshake and closes again does so on purpose.
   */
  async #probe(): Promise<void> {
    const { endpoint, credentials } = this.#options;
    const { socket, verdict } = await this.#handshake(undefined);
    this.#own.add(socket);
    const { host } = new URL(endpoint.origin);
    socket.resume().write(`GET ${endpoint.basePath}/healthz HTTP/1.1\r\nhost: ${host}\r\n\r\n`);
    const found = await verdict;
    socket.destroy();
    if (found === "accepted" || found === "dropped") return;
    // The connection before this one counts too.
    this.#failures += 1;
    throw this.#failed(found === "closed" ? closedOnUs(credentials) : found);
  }

  #failed(refusal: TlsRefusal): TlsRefusal {
    const untilMs = this.#options.clock.monotonicMs() + refusedMs;
    this.#failures += 1;
    this.#session = undefined;
    if (this.#failures >= failuresMax) this.#refused = { refusal, untilMs };
    return refusal;
  }

  async #handshake(session: Buffer | undefined): Promise<Handshake> {
    const { credentials, clock, connectTimeoutMs } = this.#options;
    if (this.#isDestroyed) throw new Error("the client was closed");
    if (clock.monotonicMs() < (this.#refused?.untilMs ?? -Infinity)) throw this.#refused?.refusal;
    const untimely = outOfDate(credentials, clock.wallMs());
    if (untimely !== undefined) throw untimely;
    const socket = this.#open(session);
    const startedAt = performance.now();
    const late = () => socket.destroy(new Error(`no connection within ${connectTimeoutMs} ms`));
    const timer = setTimeout(late, connectTimeoutMs);
    try {
      return await new Promise((resolve, reject) => {
        socket.on("error", reject).once("secureConnect", () => {
          socket.off("error", reject);
          const briefMs = performance.now() - startedAt + resumedVerdictMs;
          const verdict = this.#verdict(socket, socket.isSessionReused() ? briefMs : verdictMsMax);
          // Our last message is not sent yet; to close now would be a failed handshake.
          setImmediate(resolve, { socket, verdict });
        });
      });
    } catch (error) {
      const refusal = tlsRefusal(error, credentials);
      throw refusal === undefined ? error : this.#failed(refusal);
    } finally {
      clearTimeout(timer);
      this.#own.delete(socket);
    }
  }

  #open(session: Buffer | undefined): TLSSocket {
    const { endpoint, secureContext, credentials } = this.#options;
    const { hostname, port } = new URL(endpoint.origin);
    const host = hostname.replace(/^\[|\]$/g, "");
    const { isIP } = process.getBuiltinModule("node:net");
    const socket = process.getBuiltinModule("node:tls").connect({
      host,
      port: Number(port || 443),
      ...(isIP(host) === 0 ? { servername: host } : {}),
      secureContext,
      session,
      ALPNProtocols: ["http/1.1"],
      // Whatever NODE_TLS_REJECT_UNAUTHORIZED says.
      rejectUnauthorized: true,
      // The CA vouches for its servers under any name.
      checkServerIdentity: (_host, { raw }) =>
        credentials.wantsServerRole === true ? lackOfRole(raw) : undefined,
    });
    this.#own.add(socket);
    socket.setNoDelay(true).setKeepAlive(true, tcpKeepAliveMs);
    socket.on("session", (ticket) => {
      this.#session = ticket;
    });
    return socket.once("close", () => {
      this.#own.delete(socket);
      this.#isAccepted = false;
    });
  }

  /** A server sends session tickets only after it has checked the certificate. */
  #verdict(socket: TLSSocket, waitMs: number): Promise<Verdict> {
    const { promise, resolve } = Promise.withResolvers<Verdict>();
    const end = (verdict: Verdict): void => {
      clearTimeout(timer);
      resolve(verdict);
    };
    const accept = (): void => {
      this.#isAccepted = !socket.destroyed;
      this.#wasAccepted = true;
      this.#failures = 0;
      end("accepted");
    };
    // If the timer is late, let the socket be read first.
    const timer = setTimeout(setImmediate, waitMs, () => socket.destroyed || accept());
    socket.once("session", accept);
    const over = (verdict: Verdict): void => (socket.bytesRead > 0 ? accept() : end(verdict));
    socket.once("end", () => over("closed")).once("close", () => over("dropped"));
    socket.on("error", (error: NodeJS.ErrnoException) => {
      const refusal = tlsRefusal(error, this.#options.credentials);
      over(refusal ?? (error.syscall === undefined ? "dropped" : "closed"));
    });
    // Before TLS 1.3 the server had the last word in the handshake.
    if (socket.getProtocol() !== "TLSv1.3") accept();
    return promise;
  }
}

function lackOfRole(raw: Buffer): TlsRefusal | undefined {
  const roles = rolesOf(altNamesOf({ raw }).uris).map(({ role }) => role);
  if (roles.join() === "server") return undefined;
  const wanted = "a spiffe://lockd/server/ URI, which --tc-require-spiffe demands";
  return new TlsRefusal(`the server's certificate lacks ${wanted}`);
}
