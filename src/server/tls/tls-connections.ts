/**
 * The connections of a TLS listener: the caller of each, and until when its certificate is valid.
 * On a connection from a standby, headers name the original caller of each forwarded request.
 */

import { X509Certificate } from "node:crypto";
import type { Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import { type Caller, isAllowed } from "../../api/access.ts";
import { failure } from "../../api/errors.ts";
import type { ScheduledCall } from "../../ports/clock.ts";
import { identityOf, serialOf } from "../../security/certificate.ts";
import { isSameRights, rightsAdvice, rightsOf } from "../../security/rights-file.ts";
import { type AccessRules, callerOf, type Trust } from "../access.ts";
import { callerChainHeader, callerHeader } from "../gate.ts";
import { type Http2Dependencies, http2Server } from "../http/http2-server.ts";
import type { HttpRequest } from "../http/messages.ts";
import type { Connections } from "../listener.ts";
import {
  type Invitations,
  type Peer,
  type TlsMaterial,
  type Verdict,
  verifyPeer,
} from "./client-trust.ts";
import { type HandshakeDependencies, Handshakes, sys } from "./handshakes.ts";

/** Expiry is checked when it is due, and at least this often, as the wall clock may be set. */
const expiryCheckMs = 60_000;

/** Limit of cached callers of forwarded requests; verifying one again costs signature checks. */
const forwardedCallersMax = 1_000;

/** A newcomer makes one request, so its connection ends after this time. */
const invitedMsMax = 30_000;

export interface TlsOptions {
  readonly material: TlsMaterial;
  readonly rules: AccessRules;
  /** Requests at once on one HTTP/2 connection; 0 for no limit. */
  readonly streamsMax: number;
  readonly invitations?: Invitations | undefined;
  /** Called for each connection whose certificate is accepted. */
  readonly onAccepted?:
    | ((leaf: X509Certificate, socket: Socket, nowMs: number) => void)
    | undefined;
}

type TlsDependencies = Omit<HandshakeDependencies, "admit" | "invitations"> &
  Omit<Http2Dependencies, "streamsMax"> & { readonly http1: Connections };

interface VerifiedCaller {
  readonly peer: Peer;
  readonly caller: Caller;
  readonly untilMs: number;
}

interface Admission extends VerifiedCaller {
  /** Whether the peer may forward requests of other callers; decided when it first tries. */
  mayForward?: boolean;
}

export class TlsConnections implements Connections {
  readonly #deps: TlsDependencies;
  readonly #rules: AccessRules;
  readonly #invitations: Invitations | undefined;
  readonly #onAccepted: TlsOptions["onAccepted"];
  readonly #handshakes: Handshakes;
  readonly #http2: Connections;
  readonly #open = new Set<Socket>();
  /** Entries outlive their socket's close: a request may still be on its way to the router. */
  readonly #admissions = new WeakMap<Socket, Admission>();
  /** The verified callers of forwarded requests, by their certificates. */
  readonly #forwarded = new Map<string, VerifiedCaller>();
  /** The last caller forwarded on each connection, so that revoking it ends its stream. */
  readonly #lastForwarded = new WeakMap<Socket, VerifiedCaller>();
  #material: TlsMaterial;
  #expiryCheck: { readonly call: ScheduledCall; readonly atMs: number } | undefined;
  #isClosing = false;

  constructor(options: TlsOptions, deps: TlsDependencies) {
    const { material, rules, streamsMax, invitations, onAccepted } = options;
    this.#deps = deps;
    this.#rules = rules;
    this.#invitations = invitations;
    this.#onAccepted = onAccepted;
    this.#material = material;
    this.#http2 = http2Server({ ...deps, streamsMax });
    const admit = (socket: TLSSocket, peer: Peer): boolean => this.#admit(socket, peer);
    this.#handshakes = new Handshakes(material, { ...deps, invitations, admit });
  }

  accept(socket: Socket): void {
    this.#handshakes.accept(socket);
  }

  closeIdle(): void {
    this.#isClosing = true;
    this.#expiryCheck?.call.cancel();
    this.#handshakes.close();
    this.#deps.http1.closeIdle();
    this.#http2.closeIdle();
  }

  /** The holder of the connection's certificate, or the original caller of a forwarded request. */
  callerOf({ socket, headers }: HttpRequest): Caller | undefined {
    const admission = this.#admissions.get(socket);
    const named = headers[callerHeader];
    if (admission === undefined || named === undefined) return admission?.caller;
    if (admission.caller.isInvited) return admission.caller;
    const { peer, caller } = admission;
    admission.mayForward ??= isAllowed(caller, [{ role: "own server" }]);
    if (!admission.mayForward) {
      const { rights } = this.#material;
      const advice = rights && `; if it is a standby, ${rightsAdvice(rights, peer.leaf, "server")}`;
      return refusedCaller(peer.leaf, `is not a server's, and cannot name a caller${advice ?? ""}`);
    }
    const original = this.#forwardedCaller(String(named), String(headers[callerChainHeader] ?? ""));
    if (original === undefined)
      return refusedCaller(peer.leaf, "names a caller that cannot be read");
    this.#lastForwarded.set(socket, original);
    this.#checkExpiryBy(original.untilMs);
    return original.caller;
  }

  peerOn(socket: Socket): Peer | undefined {
    return this.#admissions.get(socket)?.peer;
  }

  /** Switches to these certificates. After `graceMs`, closes the connections that they refuse. */
  use(material: TlsMaterial, graceMs = 0): void {
    this.#handshakes.use(material);
    this.#closeIfRightsDiffer(material.rights);
    this.#material = material;
    this.#forwarded.clear();
    if (graceMs === 0) this.#reverify(Infinity);
    else this.#deps.clock.schedule(graceMs, () => this.#reverify(Infinity));
  }

  /** Streams and WebSockets keep the caller that they began with, so they have to end. */
  #closeIfRightsDiffer(next: TlsMaterial["rights"]): void {
    const before = this.#material.rights;
    if (next === before) return;
    for (const socket of this.#open) {
      const differs = [this.#admissions.get(socket), this.#lastForwarded.get(socket)].some(
        (one) =>
          one && !isSameRights(rightsOf(before, one.peer.leaf), rightsOf(next, one.peer.leaf)),
      );
      if (differs) socket.destroy();
    }
  }

  /** Verifies a caller as if it had connected directly. Undefined if the headers are unreadable. */
  #forwardedCaller(leaf: string, chain: string): VerifiedCaller | undefined {
    const key = `${leaf} ${chain}`;
    const known = this.#forwarded.get(key);
    if (known !== undefined && known.untilMs > this.#deps.clock.wallMs()) return known;
    const peer = forwardedPeer(leaf, chain);
    if (peer === undefined) return undefined;
    const verdict = this.#verdictOn(peer);
    if (verdict.kind !== "accepted") {
      const why =
        verdict.kind === "refused" ? `is refused: ${verdict.reason}` : `is ${verdict.kind}`;
      const caller = refusedCaller(peer.leaf, why);
      this.#deps.telemetry.warn(sys, "mtls.refused", {
        client_identity: caller.identity,
        reason: why,
      });
      return { peer, caller, untilMs: Infinity };
    }
    const caller = this.#acceptedCaller(peer.leaf, verdict.trust);
    const verified = { peer, caller, untilMs: verdict.untilMs };
    if (this.#forwarded.size >= forwardedCallersMax) this.#forwarded.clear();
    this.#forwarded.set(key, verified);
    return verified;
  }

  /** A suspension is checked for each call, since a call can make a standby take over. */
  #acceptedCaller(leaf: X509Certificate, trust: Trust): Caller {
    const caller = callerOf(leaf, trust, this.#rules, this.#material.rights);
    const check: Caller["require"] = (needed) => {
      const { suspension } = this.#material;
      if (suspension && needed.length > 0 && !isAllowed(caller, [{ role: "own server" }])) {
        throw failure("store_corrupt", suspension);
      }
      caller.require(needed);
    };
    return { ...caller, require: check };
  }

  #admit(socket: TLSSocket, peer: Peer): boolean {
    const verdict = this.#verdictOn(peer);
    if (!this.#apply(verdict, socket, peer)) return false;
    if (verdict.kind === "invited") {
      const limit = this.#deps.clock.schedule(invitedMsMax, () => socket.destroy());
      socket.once("close", () => limit.cancel());
    } else this.#onAccepted?.(peer.leaf, socket, this.#deps.clock.wallMs());
    this.#open.add(socket);
    socket.once("close", () => this.#open.delete(socket));
    (socket.alpnProtocol === "h2" ? this.#http2 : this.#deps.http1).accept(socket);
    return true;
  }

  #verdictOn(peer: Peer): Verdict {
    return verifyPeer(peer, this.#material, this.#deps.clock.wallMs(), this.#invitations);
  }

  /** Records the caller of the connection, or logs why it is refused. */
  #apply(verdict: Verdict, socket: Socket, peer: Peer): boolean {
    const { telemetry } = this.#deps;
    const { leaf } = peer;
    if (verdict.kind === "accepted") {
      const caller = this.#acceptedCaller(leaf, verdict.trust);
      this.#admissions.set(socket, { peer, caller, untilMs: verdict.untilMs });
      this.#checkExpiryBy(verdict.untilMs);
      return true;
    }
    if (verdict.kind === "invited") {
      const refused = refusedCaller(leaf, "is an invitation, with which one can only enrol");
      const caller: Caller = { ...refused, isInvited: true };
      this.#admissions.set(socket, { peer, caller, untilMs: Infinity });
      return true;
    }
    const fields = { remote: socket.remoteAddress, client_identity: identityOf(leaf) };
    if (verdict.kind === "revoked") {
      telemetry.warn(sys, `mtls: certificate ${serialOf(leaf)} revoked`, fields);
    } else telemetry.warn(sys, "mtls.refused", { ...fields, reason: verdict.reason });
    return false;
  }

  /** Verifies again the connections whose verdict expires by `byMs`. */
  #reverify(byMs: number): void {
    // Thousands of connections share a few certificates, and checking signatures takes time.
    const verdicts = new Map<string, Verdict>();
    const verdictOn = (peer: Peer): Verdict => {
      const chain = [peer.leaf, ...peer.issuers].map(({ fingerprint256 }) => fingerprint256);
      const key = `${chain} ${peer.chainError}`;
      const verdict = verdicts.get(key) ?? this.#verdictOn(peer);
      verdicts.set(key, verdict);
      return verdict;
    };
    const isDue = (one: VerifiedCaller | undefined): one is VerifiedCaller =>
      one !== undefined && one.untilMs <= byMs;
    for (const socket of this.#open) {
      const own = this.#admissions.get(socket);
      const named = this.#lastForwarded.get(socket);
      const isOwnValid = !isDue(own) || this.#apply(verdictOn(own.peer), socket, own.peer);
      if (!isOwnValid || (isDue(named) && verdictOn(named.peer).kind !== "accepted")) {
        socket.destroy();
        continue;
      }
      for (const one of [own, named]) {
        if (one !== undefined && one.untilMs > byMs) this.#checkExpiryBy(one.untilMs);
      }
    }
  }

  #checkExpiryBy(untilMs: number): void {
    if (this.#isClosing || untilMs >= (this.#expiryCheck?.atMs ?? Infinity)) return;
    const { clock } = this.#deps;
    const nowMs = clock.wallMs();
    const atMs = Math.min(untilMs, nowMs + expiryCheckMs);
    this.#expiryCheck?.call.cancel();
    const call = clock.schedule(Math.max(0, atMs - nowMs), () => {
      this.#expiryCheck = undefined;
      this.#reverify(clock.wallMs());
    });
    this.#expiryCheck = { call, atMs };
  }
}

/** Longer than any real chain; each certificate costs a signature check. */
const issuersMax = 8;

/** Undefined if the headers do not hold certificates. */
function forwardedPeer(leaf: string, chain: string): Peer | undefined {
  const read = (text: string) => new X509Certificate(Buffer.from(text, "base64"));
  try {
    const issuers = chain === "" ? [] : chain.split(",", issuersMax).map(read);
    // The forwarding server has validated the chain; the signatures are checked again here.
    return { leaf: read(leaf), issuers, chainError: undefined };
  } catch {
    return undefined;
  }
}

/** A caller who may do nothing, not even what needs no permission. */
function refusedCaller(leaf: X509Certificate, why: string): Caller {
  const identity = identityOf(leaf);
  return {
    identity,
    require() {
      throw failure("namespace_forbidden", `the certificate ${identity} ${why}`);
    },
  };
}
