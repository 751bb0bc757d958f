/** The HTTP adapter of the engine's `Peers` port: calls to the other servers of the cluster. */

import { permissionsFor } from "../../../api/access.ts";
import type { Credentials } from "../../../api/credentials.ts";
import { apiErrorOf, LockdApiError, LockdTransportError } from "../../../api/errors.ts";
import type { PlainOperation } from "../../../api/operations/operation.ts";
import { RemoteCaller } from "../../../client/transports/http/remote-caller.ts";
import { namesakeAdvice, TlsRefusal } from "../../../client/transports/http/tls-refusal.ts";
import type { PeerCall, Peers } from "../ports/peers.ts";

/** The certificates that a server presents to peers, each with the CAs that it trusts. */
export interface PeerCredentials {
  readonly server: Credentials;
  readonly coordinator: Credentials;
}

/** After a peer refuses the TLS handshake, calls to it fail at once for this long. */
const refusalBackoffMs = 30_000;

/** Time for calls in flight to finish when their connections are closed. */
const closeTimeoutMs = 1_000;

/** Limit of cached links, since peers supply the endpoints. The oldest link is dropped first. */
const endpointsMax = 256;

export class HttpPeers implements Peers {
  readonly #connectTimeoutMs: number;
  readonly #links = new Map<string, Link>();
  readonly #closing = new Set<Promise<void>>();
  #credentials: PeerCredentials | undefined;
  #isClosed = false;

  constructor(options: { readonly connectTimeoutMs: number }) {
    this.#connectTimeoutMs = options.connectTimeoutMs;
  }

  /** Switches credentials. New calls open new connections, also to peers that refused the old. */
  use(credentials: PeerCredentials): void {
    this.#credentials = credentials;
    for (const endpoint of this.#links.keys()) this.#drop(endpoint);
  }

  async call<Request, Result>(
    endpoint: string,
    operation: PlainOperation<Request, Result>,
    request: Request,
    call: PeerCall,
  ): Promise<Result> {
    if (this.#isClosed) throw new LockdTransportError("transport", "this server has stopped");
    const needed = permissionsFor(operation, request);
    const needsServerRole = needed.some((one) => "role" in one && one.role !== "coordinator");
    return await this.#linkTo(endpoint).call(
      needsServerRole ? "server" : "coordinator",
      call,
      (to, at) => to.call(operation, request, at, { persistent: false }),
    );
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    for (const endpoint of this.#links.keys()) this.#drop(endpoint);
    await Promise.all(this.#closing);
  }

  #linkTo(endpoint: string): Link {
    let link = this.#links.get(endpoint);
    if (link !== undefined) return link;
    const [oldest = ""] = this.#links.keys();
    if (this.#links.size >= endpointsMax) this.#drop(oldest);
    link = new Link(endpoint, this.#credentials, this.#connectTimeoutMs);
    this.#links.set(endpoint, link);
    return link;
  }

  #drop(endpoint: string): void {
    const closed = this.#links.get(endpoint)?.close() ?? Promise.resolve();
    this.#links.delete(endpoint);
    this.#closing.add(closed);
    void closed.then(() => this.#closing.delete(closed));
  }
}

/**
 * The connections to one peer, for both certificates. Until the peer has responded, a refusal of
 * one certificate suspends both: they share a CA, and the peer's connection guard counts each
 * failed handshake against this machine.
 */
class Link {
  readonly #endpoint: string;
  readonly #credentials: PeerCredentials | undefined;
  readonly #transports: Readonly<Record<keyof PeerCredentials, RemoteCaller>>;
  #hasResponded = false;
  #refusal: { readonly error: Error; readonly untilMs: number } | undefined;

  constructor(endpoint: string, credentials: PeerCredentials | undefined, httpTimeoutMs: number) {
    const transport = (role: keyof PeerCredentials) =>
      new RemoteCaller({
        wire: "never",
        acceptsAnyVersion: true,
        endpoints: endpoint,
        credentials: credentials?.[role],
        httpTimeoutMs,
        closeTimeoutMs,
        bundleAdvice: "this server needs mTLS to call others",
      });
    this.#endpoint = endpoint;
    this.#credentials = credentials;
    this.#transports = { server: transport("server"), coordinator: transport("coordinator") };
  }

  async call<Result>(
    role: keyof PeerCredentials,
    { timeoutMs, signal }: PeerCall,
    send: (transport: RemoteCaller, call: PeerCall) => Promise<Result>,
  ): Promise<Result> {
    const transport = this.#transports[role];
    const { clock } = transport.options;
    if (clock.monotonicMs() < (this.#refusal?.untilMs ?? -Infinity)) throw this.#refusal?.error;
    try {
      const response = await send(transport, { timeoutMs: Math.max(1, timeoutMs), signal });
      this.#hasResponded = true;
      return response;
    } catch (error) {
      throw this.#translateError(error, role);
    }
  }

  /** Never rejects. */
  async close(): Promise<void> {
    await Promise.allSettled(Object.values(this.#transports).map((transport) => transport.close()));
  }

  #translateError(error: unknown, role: keyof PeerCredentials): unknown {
    const isFirstContact = !this.#hasResponded;
    if (error instanceof LockdApiError) {
      this.#hasResponded = true;
      // The error may be passed on to a client, so it must lose this call's correlation id.
      const { code, detail, status, leaderEndpoint, retryAfterMs, endpoint, operation } = error;
      const details = { status, leaderEndpoint, retryAfterMs, endpoint, operation };
      return apiErrorOf(code, detail, details);
    }
    if (error instanceof LockdTransportError) this.#hasResponded = false;
    const credentials = this.#credentials?.[role];
    const refusal = error instanceof LockdTransportError ? error.cause : undefined;
    if (!(refusal instanceof TlsRefusal) || credentials === undefined) return error;
    const message = `no TLS connection to ${this.#endpoint}: ${refusalText(refusal, credentials)}`;
    const explained = new LockdTransportError("tls_fatal", message, { cause: refusal });
    const untilMs = this.#transports[role].options.clock.monotonicMs() + refusalBackoffMs;
    if (isFirstContact && refusal.by !== undefined) this.#refusal = { error: explained, untilMs };
    return explained;
  }
}

/** Explains a TLS refusal between islands, where the advice for clients would be wrong. */
function refusalText(refusal: TlsRefusal, { identity, source }: Credentials): string {
  const { by, message, cause } = refusal;
  const trust = (from: string, to: string): string =>
    `run 'lockd tc ca-export' ${from} and 'lockd tc trust add' ${to}`;
  if (by === undefined) return message;
  const more = namesakeAdvice(cause);
  return by === "us"
    ? `this server does not trust that server's CA; ${trust("there", "here")}${more}`
    : `that server does not trust the CA of ${identity} in ${source}, or has revoked the ` +
        `certificate; ${trust("here", "there")}`;
}
