/**
 * Keeps the books on addresses whose connections fail, and says which are blocked. The listener
 * owns the sockets. There are no timers: windows and blocks end when an address is next seen.
 */
import type { Clock } from "../../engine/ports/clock.ts";
import type { LogFields, Telemetry } from "../../engine/ports/telemetry.ts";
import type { LockdMetrics } from "../metrics/lockd-metrics.ts";

/** Addresses remembered; beyond that, the one that failed longest ago is forgotten. */
const addressesMax = 10_000;

/** Log lines in one period, for all addresses together; the metric counts every event. */
const linesMax = 100;
const logPeriodMs = 60_000;

const sys = "control.connguard";

export interface GuardLimits {
  /** So many failures within `windowMs` block an address for `blockMs`. */
  readonly threshold: number;
  readonly windowMs: number;
  readonly blockMs: number;
  /** How long a plain connection may stay silent before its first byte. */
  readonly probeMs: number;
}

export interface GuardParts {
  readonly limits: GuardLimits;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly telemetry: Telemetry;
  readonly measures?: Pick<LockdMetrics, "count"> | undefined;
}

/** A failed TLS handshake, or a plain connection that sent nothing. */
export type Suspicion = "tls_handshake" | "zero_connect";

type Standing =
  | { readonly kind: "suspect"; readonly failedAtMs: readonly number[] }
  | { readonly kind: "blocked"; readonly untilMs: number; rejected: number };

export class ConnectionGuard {
  readonly limits: GuardLimits;
  readonly #parts: GuardParts;
  /** In the order of the last failure. */
  readonly #addresses = new Map<string, Standing>();
  #period = { endsAtMs: -Infinity, lines: 0 };

  constructor(parts: GuardParts) {
    this.limits = parts.limits;
    this.#parts = parts;
  }

  /** Whether a new connection from `ip` may go on; if not, close it without a byte. */
  admits(ip: string): boolean {
    const remote = plainAddress(ip);
    const standing = this.#standingOf(remote);
    if (standing?.kind !== "blocked") return true;
    this.#count("rejected");
    standing.rejected += 1;
    // One line for each block; the line at its end has the total.
    if (standing.rejected === 1) this.#log("rejected", { remote, reason: "blocked" });
    return false;
  }

  /** Counts a failed connection of `ip`. `detail` says more in the log, such as a TLS error. */
  suspect(ip: string, reason: Suspicion, detail?: string): void {
    const remote = plainAddress(ip);
    const standing = this.#standingOf(remote);
    // Connections that were admitted before the block do not prolong it.
    if (standing?.kind === "blocked") return;
    const { threshold, windowMs, blockMs } = this.limits;
    const nowMs = this.#parts.clock.monotonicMs();
    const recent = standing?.failedAtMs.filter((atMs) => nowMs - atMs < windowMs) ?? [];
    const count = recent.length + 1;
    this.#count("suspicious");
    if (count < threshold) {
      this.#remember(remote, { kind: "suspect", failedAtMs: [...recent, nowMs] });
      this.#log("suspicious", { remote, reason, count, threshold, detail });
      return;
    }
    this.#remember(remote, { kind: "blocked", untilMs: nowMs + blockMs, rejected: 0 });
    this.#count("blocked");
    const times = { window: `${windowMs}ms`, duration: `${blockMs}ms` };
    this.#log("engaged", { remote, threshold, ...times, reason, detail });
    this.#log("blocked", { remote, threshold, ...times, reason, detail });
  }

  /** Notes a handshake that ran out of time. It is not held against `ip`: networks can be slow. */
  timedOut(ip: string): void {
    this.#log("deadline", { remote: plainAddress(ip) });
  }

  /** What is held against an address; lifts a block that is over. */
  #standingOf(remote: string): Standing | undefined {
    const standing = this.#addresses.get(remote);
    if (standing?.kind !== "blocked") return standing;
    if (this.#parts.clock.monotonicMs() < standing.untilMs) return standing;
    this.#addresses.delete(remote);
    this.#log("disengaged", { remote, rejected: standing.rejected });
    return undefined;
  }

  #remember(remote: string, standing: Standing): void {
    this.#addresses.delete(remote);
    this.#addresses.set(remote, standing);
    if (this.#addresses.size <= addressesMax) return;
    const [oldest = ""] = this.#addresses.keys();
    this.#addresses.delete(oldest);
  }

  #count(event: "suspicious" | "blocked" | "rejected"): void {
    this.#parts.measures?.count("lockd.connguard.events", 1, { lockd_connguard_event: event });
  }

  #log(event: string, fields: LogFields): void {
    const { clock, telemetry } = this.#parts;
    const nowMs = clock.monotonicMs();
    if (nowMs >= this.#period.endsAtMs) this.#period = { endsAtMs: nowMs + logPeriodMs, lines: 0 };
    this.#period.lines += 1;
    const { lines, endsAtMs } = this.#period;
    if (lines <= linesMax) telemetry.warn(sys, `lockd.connguard.${event}`, fields);
    else if (lines === linesMax + 1) {
      telemetry.warn(sys, "lockd.connguard.muted", {
        duration: `${Math.ceil(endsAtMs - nowMs)}ms`,
      });
    }
  }
}

/** A listener for both IP versions reports 10.0.0.1 as `::ffff:10.0.0.1`. */
function plainAddress(ip: string): string {
  return ip.startsWith("::ffff:") && ip.includes(".") ? ip.slice("::ffff:".length) : ip;
}
