/**
 * Mutual TLS to one endpoint: the options with which Node.js and undici make their connections, and
 * the reason when a server refuses them. No connection waits for another.
 *
 * With TLS 1.3 a client's handshake is complete before the server has checked its certificate, so a
 * refusal looks like a server that died. After a connection broke, a probe tells them apart.
 */
import type { ConnectionOptions, PeerCertificate, SecureContext, TLSSocket } from "node:tls";
import type { Credentials } from "../../../api/credentials.ts";
import type { ClientClock } from "../../../platform/client-ports.ts";
import { altNamesOf, rolesOf } from "../../../security/certificate.ts";
import { serverRefusal } from "../../../security/identities.ts";
import { addressOf, type Endpoint } from "./endpoints.ts";
import { closedOnUs, outOfDate, TlsRefusal, tlsRefusal } from "./tls-refusal.ts";

/** After two refusals within this time, no connection is tried for as long. */
const refusedMs = 30_000;

/** Some servers send no session ticket; a connection that stays open so long was accepted. */
const acceptedAfterMs = 500;

/** Silence after which TCP starts to check that the server is still there. */
const tcpKeepAliveMs = 60_000;

export interface MutualTlsDependencies {
  readonly endpoint: Endpoint;
  readonly credentials: Credentials;
  /** Made from the credentials, once for all endpoints. */
  readonly secureContext: SecureContext;
  readonly connectTimeoutMs: number;
  readonly clock: ClientClock;
  /** Ends a probe. */
  readonly closed: AbortSignal;
}

export class MutualTls {
  /** For `tls.connect`, and for the libraries that call it. */
  readonly options: ConnectionOptions;
  readonly #dependencies: MutualTlsDependencies;
  /** Shared by all calls whose connections broke while it runs. Never rejects. */
  #diagnosis: Promise<TlsRefusal | undefined> | undefined;
  #wasAccepted = false;
  #lastRefusedMs = -Infinity;
  #pause: { readonly refusal: TlsRefusal; readonly untilMs: number } | undefined;

  constructor(dependencies: MutualTlsDependencies) {
    this.#dependencies = dependencies;
    this.options = {
      secureContext: dependencies.secureContext,
      ALPNProtocols: ["http/1.1"],
      // Also if NODE_TLS_REJECT_UNAUTHORIZED turns the check off.
      rejectUnauthorized: true,
      checkServerIdentity: (_host, peer) => wrongServer(peer, dependencies),
    };
  }

  /** False while the server has accepted no connection, and so has read no request. */
  get wasAccepted(): boolean {
    return this.#wasAccepted;
  }

  /** Why a new connection would be refused, as far as that is known without making one. */
  knownRefusal(): TlsRefusal | undefined {
    const { credentials, clock } = this.#dependencies;
    if (clock.monotonicMs() < (this.#pause?.untilMs ?? -Infinity)) return this.#pause?.refusal;
    return outOfDate(credentials, clock.wallMs());
  }

  /** Records whether the server accepts or refuses a connection that is still being made. */
  watch(socket: TLSSocket): TLSSocket {
    socket.setNoDelay(true).setKeepAlive(true, tcpKeepAliveMs);
    socket.once("error", (error) => this.#noteFailure(error));
    if (this.#wasAccepted) return socket;
    const accept = (): void => {
      this.#wasAccepted = true;
    };
    return socket.prependOnceListener("secureConnect", () => {
      onAccepted(socket, accept);
      // If the timer is late, let the socket be read first.
      const timer = this.#dependencies.clock.schedule(acceptedAfterMs, () => {
        setImmediate(() => socket.destroyed || accept());
      });
      socket.once("close", () => timer.cancel());
    });
  }

  /** Begins a connection outside the HTTP libraries' pools. @throws TlsRefusal */
  connect(): TLSSocket {
    const refusal = this.knownRefusal();
    if (refusal !== undefined) throw refusal;
    const { connect } = process.getBuiltinModule("node:tls");
    return this.watch(connect({ ...addressOf(this.#dependencies.endpoint), ...this.options }));
  }

  /** After a connection broke: the refusal that is behind it, if any. */
  diagnose(): Promise<TlsRefusal | undefined> {
    const { credentials } = this.#dependencies;
    this.#diagnosis ??= this.#hangUpRefusal()
      .catch((error: unknown) => tlsRefusal(error, credentials))
      .finally(() => {
        this.#diagnosis = undefined;
      });
    return this.#diagnosis;
  }

  /**
   * A server that is going down takes no new connection, so one that hangs up on two new ones in a
   * row does so on purpose. If it has never accepted one, the broken connection was the first.
   */
  async #hangUpRefusal(): Promise<TlsRefusal | undefined> {
    if (!(await this.#isProbeHungUp())) return undefined;
    if (this.#wasAccepted && !(await this.#isProbeHungUp())) return undefined;
    const refusal = closedOnUs(this.#dependencies.credentials);
    this.#pause = { refusal, untilMs: this.#dependencies.clock.monotonicMs() + refusedMs };
    return refusal;
  }

  /** True if the server closes a new connection right after its handshake. @throws TlsRefusal */
  async #isProbeHungUp(): Promise<boolean> {
    const { endpoint, credentials, connectTimeoutMs, closed } = this.#dependencies;
    if (closed.aborted) return false;
    const socket = this.connect();
    const { promise, resolve, reject } = Promise.withResolvers<boolean>();
    const giveUp = (): void => resolve(false);
    const timer = setTimeout(giveUp, connectTimeoutMs);
    closed.addEventListener("abort", giveUp);
    let isSecured = false;
    socket.once("secureConnect", () => {
      isSecured = true;
      onAccepted(socket, giveUp);
      const { host } = new URL(endpoint.origin);
      socket.write(`GET ${endpoint.basePath}/healthz HTTP/1.1\r\nhost: ${host}\r\n\r\n`);
    });
    socket.on("error", (error) => {
      const refusal = tlsRefusal(error, credentials);
      if (refusal !== undefined) reject(refusal);
    });
    socket.once("data", giveUp).once("close", () => resolve(isSecured));
    return await promise.finally(() => {
      clearTimeout(timer);
      closed.removeEventListener("abort", giveUp);
      socket.destroy();
    });
  }

  /** Counts the error of a connection if it is a refusal. */
  #noteFailure(error: Error): void {
    const { credentials, clock } = this.#dependencies;
    const refusal = tlsRefusal(error, credentials);
    if (refusal === undefined) return;
    const nowMs = clock.monotonicMs();
    const isSecond = nowMs - this.#lastRefusedMs < refusedMs;
    if (isSecond) this.#pause = { refusal, untilMs: nowMs + refusedMs };
    this.#lastRefusedMs = nowMs;
  }
}

/** Calls `accept` at each sign that the server has accepted our certificate. Reads nothing. */
function onAccepted(socket: TLSSocket, accept: () => void): void {
  // A server sends session tickets only after it has checked the certificate.
  socket.once("session", accept);
  // Before TLS 1.3, a complete handshake means that the server has checked the certificate.
  if (socket.getProtocol() !== "TLSv1.3") accept();
  socket.once("close", () => socket.bytesRead > 0 && accept());
}

function wrongServer(peer: PeerCertificate, { endpoint, credentials }: MutualTlsDependencies) {
  const { serverNames, wantsServerRole } = credentials;
  const refusal = serverRefusal(addressOf(endpoint).host, peer, serverNames);
  if (refusal !== undefined) {
    const names =
      "--server-name or serverName of a client, or a line `NAME server` in a server's --rights-file";
    return new TlsRefusal(`${refusal}; check the address, and the expected name (${names})`);
  }
  if (wantsServerRole !== true) return undefined;
  const roles = rolesOf(altNamesOf(peer).uris).map(({ role }) => role);
  if (roles.join() === "server") return undefined;
  const wanted = "a spiffe://lockd/server/ URI, which --tc-require-spiffe demands";
  return new TlsRefusal(`the server's certificate lacks ${wanted}`);
}
