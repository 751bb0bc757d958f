/** Warns of client certificates that expire soon: those in use here, and enrolled ones. */
import type { X509Certificate } from "node:crypto";
import type { Socket } from "node:net";
import { isRevokedClient, isSuperseded, issuedSerials } from "../../../api/client-serials.ts";
import type { EnrolledClient } from "../../../api/revocations.ts";
import type { Telemetry } from "../../../ports/telemetry.ts";
import {
  expiryWarningMs,
  expiryWarningMsMax,
  identityOf,
  kindOf,
  serialOf,
} from "../../../security/certificate.ts";
import { isRevoked } from "../../../security/revoked-certificates.ts";

const dayMs = 24 * 3_600_000;

/** Limits of the clients that are followed, and of the lines that are logged in a day. */
const holdersMax = 10_000;
const linesMax = 100;

/** The processes that share a bundle change to its new certificate within this time. */
const switchMsMax = 60_000;

interface Holder {
  readonly leaf: X509Certificate;
  /** Unix milliseconds from which it deserves a warning. */
  readonly warnsAtMs: number;
  connections: number;
  /** True once it was in use after `warnsAtMs`. */
  isExpiring: boolean;
}

export class ExpiringClients {
  readonly #telemetry: Telemetry;
  /** By the names in a certificate: the one presented last, so that a new one ends a warning. */
  readonly #holders = new Map<string, Holder>();
  /** The identities of the enrolled clients that should have renewed by now. */
  #overdue: readonly string[] = [];
  /**
   * By identity, for two days. A certificate that comes back after its successor has a copy that is
   * never replaced, such as a secret from which each job writes its bundle.
   */
  readonly #logged = new Map<string, { atMs: number; hasComeBack: boolean }>();

  constructor(telemetry: Telemetry) {
    this.#telemetry = telemetry;
  }

  get count(): number {
    const used = [...this.#holders.values()].filter(({ isExpiring }) => isExpiring);
    const copied = [...this.#logged].flatMap(([identity, one]) =>
      one.hasComeBack ? identity : [],
    );
    return new Set([...this.#overdue, ...copied, ...used.map(({ leaf }) => identityOf(leaf))]).size;
  }

  onConnection(leaf: X509Certificate, socket: Pick<Socket, "once">, nowMs: number): void {
    const key = `${leaf.subject} ${leaf.subjectAltName}`;
    let holder = this.#holders.get(key);
    if (holder?.leaf.serialNumber !== leaf.serialNumber) {
      // A server warns of its own certificate.
      if (kindOf(leaf) === "server" || (!holder && this.#holders.size >= holdersMax)) return;
      const warnsAtMs = leaf.validToDate.getTime() - expiryWarningMs(leaf);
      holder = { leaf, warnsAtMs, connections: 0, isExpiring: false };
      this.#holders.set(key, holder);
      const logged = this.#logged.get(identityOf(leaf));
      if (logged !== undefined && nowMs - logged.atMs > switchMsMax) logged.hasComeBack = true;
    }
    const counted = holder;
    counted.connections += 1;
    socket.once("close", () => {
      counted.connections -= 1;
    });
    this.#inUse(counted, nowMs);
  }

  /** To be called regularly, for clients that stay connected and for those that stay away. */
  check(clients: readonly EnrolledClient[], denied: ReadonlySet<string>, nowMs: number): void {
    for (const [identity, { atMs }] of this.#logged) {
      if (Math.abs(nowMs - atMs) > 2 * dayMs) this.#logged.delete(identity);
    }
    // A client that has renewed keeps its open connections until the old certificate expires.
    const renewed = new Set(clients.flatMap((client) => issuedSerials(client).slice(0, -1)));
    for (const [key, holder] of this.#holders) {
      if (holder.connections > 0 && !renewed.has(serialOf(holder.leaf))) this.#inUse(holder, nowMs);
      const { leaf, isExpiring, connections } = holder;
      const isOver = isExpiring
        ? leaf.validToDate.getTime() < nowMs || isRevoked(leaf, denied)
        : connections === 0;
      if (isOver) this.#holders.delete(key);
    }
    this.#overdue = clients.flatMap((client) => {
      const endMs = (client.expiresAtUnix ?? 0) * 1000;
      if (endMs < nowMs || endMs - nowMs > expiryWarningMsMax) return [];
      if (isRevokedClient(client, denied) || isSuperseded(client, clients)) return [];
      const identity = `CN=${client.name}#${issuedSerials(client).at(-1)}`;
      this.#warn(identity, new Date(endMs), nowMs);
      return [identity];
    });
  }

  #inUse(holder: Holder, nowMs: number): void {
    holder.isExpiring = nowMs >= holder.warnsAtMs;
    if (holder.isExpiring) this.#warn(identityOf(holder.leaf), holder.leaf.validToDate, nowMs);
  }

  #warn(identity: string, end: Date, nowMs: number): void {
    const last = this.#logged.get(identity);
    if (last === undefined ? this.#logged.size >= linesMax : nowMs - last.atMs < dayMs) return;
    this.#logged.set(identity, { atMs: nowMs, hasComeBack: last?.hasComeBack ?? false });
    this.#telemetry.warn("server.lifecycle.core", "client.certificate.expiring", {
      client_identity: identity,
      not_after: end.toISOString(),
      days_left: Math.floor((end.getTime() - nowMs) / dayMs),
    });
  }
}
