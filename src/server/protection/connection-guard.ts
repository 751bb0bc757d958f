/**
 * Rate-limits the TLS handshakes of addresses whose handshakes keep being refused. Good and bad
 * clients may share an address, and only a handshake tells them apart. So a blocked address still
 * gets a few handshakes, and an accepted certificate ends its block.
 *
 * There are no timers: windows and blocks end when an address is next seen.
 */

import type { Clock } from "../../ports/clock.ts";
import type { LogFields, Telemetry } from "../../ports/telemetry.ts";
import type { ProtectionCounters } from "./counters.ts";

/** Addresses remembered; beyond that, the one that was seen longest ago is forgotten. */
const addressesMax = 10_000;

/** Time between two handshakes of a blocked address. */
const handshakeGapMs = 100;

/** The longest delay of a handshake; well below the clients' timeouts. */
const waitMsMax = 1_000;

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

export interface GuardDependencies {
  readonly limits: GuardLimits;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly telemetry: Telemetry;
  readonly measures?: ProtectionCounters | undefined;
}

type AddressState =
  | { readonly kind: "suspect"; readonly failedAtMs: readonly number[] }
  | {
      readonly kind: "blocked";
      readonly untilMs: number;
      nextHandshakeMs: number;
      rejected: number;
    };

export class ConnectionGuard {
  readonly limits: GuardLimits;
  readonly #deps: GuardDependencies;
  /** In the order of the last failure. */
  readonly #addresses = new Map<string, AddressState>();
  /** Addresses from which a certificate was accepted, in the order of the last time. */
  readonly #accepted = new Set<string>();
  #period = { endsAtMs: -Infinity, lines: 0 };

  constructor(deps: GuardDependencies) {
    this.limits = deps.limits;
    this.#deps = deps;
  }

  /** Milliseconds until a handshake of `ip` may begin; undefined: close it without a byte. */
  waitMs(ip: string): number | undefined {
    const remote = plainAddress(ip);
    const state = this.#stateOf(remote);
    if (state?.kind !== "blocked") return 0;
    const nowMs = this.#deps.clock.monotonicMs();
    const waitMs = Math.max(0, state.nextHandshakeMs - nowMs);
    if (waitMs <= waitMsMax) {
      state.nextHandshakeMs = nowMs + waitMs + handshakeGapMs;
      return waitMs;
    }
    if (this.#accepted.has(remote)) return waitMsMax;
    this.#count("rejected");
    state.rejected += 1;
    // One line for each block; the line at its end has the total.
    if (state.rejected === 1) this.#log("rejected", { remote, reason: "blocked" });
    return undefined;
  }

  /** Notes that a certificate from `ip` was accepted, and forgets its failures. */
  accepted(ip: string): void {
    const remote = plainAddress(ip);
    this.#forget(remote);
    this.#accepted.delete(remote);
    this.#accepted.add(remote);
    dropOldest(this.#accepted);
  }

  /** Counts a handshake of `ip` that one side refused. `detail` says why, for the log. */
  suspect(ip: string, detail?: string): void {
    const reason = "tls_handshake";
    const remote = plainAddress(ip);
    const state = this.#stateOf(remote);
    // Connections that were admitted before the block do not prolong it.
    if (state?.kind === "blocked") return;
    const { threshold, windowMs, blockMs } = this.limits;
    const nowMs = this.#deps.clock.monotonicMs();
    const recent = state?.failedAtMs.filter((atMs) => nowMs - atMs < windowMs) ?? [];
    const count = recent.length + 1;
    this.#count("suspicious");
    if (count < threshold) {
      this.#remember(remote, { kind: "suspect", failedAtMs: [...recent, nowMs] });
      this.#log("suspicious", { remote, reason, count, threshold, detail });
      return;
    }
    const untilMs = nowMs + blockMs;
    this.#remember(remote, {
      kind: "blocked",
      untilMs,
      nextHandshakeMs: nowMs + handshakeGapMs,
      rejected: 0,
    });
    this.#count("blocked");
    const times = { window: `${windowMs}ms`, duration: `${blockMs}ms` };
    this.#log("engaged", { remote, threshold, ...times, reason, detail });
    this.#log("blocked", { remote, threshold, ...times, reason, detail });
  }

  /** Logs a connection that timed out. That does not count against `ip`: networks can be slow. */
  timedOut(ip: string): void {
    this.#log("deadline", { remote: plainAddress(ip) });
  }

  /** The recent failures or the block of an address; removes an expired block. */
  #stateOf(remote: string): AddressState | undefined {
    const state = this.#addresses.get(remote);
    if (state?.kind !== "blocked") return state;
    if (this.#deps.clock.monotonicMs() < state.untilMs) return state;
    this.#forget(remote);
    return undefined;
  }

  #forget(remote: string): void {
    const state = this.#addresses.get(remote);
    this.#addresses.delete(remote);
    if (state?.kind !== "blocked") return;
    this.#log("disengaged", { remote, rejected: state.rejected });
  }

  #remember(remote: string, state: AddressState): void {
    this.#addresses.delete(remote);
    this.#addresses.set(remote, state);
    dropOldest(this.#addresses);
  }

  #count(event: "suspicious" | "blocked" | "rejected"): void {
    this.#deps.measures?.count("lockd.connguard.events", 1, { lockd_connguard_event: event });
  }

  #log(event: string, fields: LogFields): void {
    const { clock, telemetry } = this.#deps;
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

function dropOldest(addresses: Set<string> | Map<string, AddressState>): void {
  if (addresses.size <= addressesMax) return;
  const [oldest = ""] = addresses.keys();
  addresses.delete(oldest);
}

/** A listener for both IP versions reports 10.0.0.1 as `::ffff:10.0.0.1`. */
function plainAddress(ip: string): string {
  return ip.startsWith("::ffff:") && ip.includes(".") ? ip.slice("::ffff:".length) : ip;
}
