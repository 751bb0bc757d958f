/**
 * Detects a shortened lease: a store caps every TTL at its `max-ttl`, and its response does not say
 * so.
 */

import { LockdError } from "../../api/errors.ts";
import type { LeaseAddress } from "../../api/keys.ts";
import type { Lockd } from "../../api/lockd.ts";
import type { Delivery } from "../../api/queues.ts";
import type { TransportCall } from "../../api/transport-call.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import type { ResolvedSessionOptions } from "../calls/client-options.ts";
import { roundedMs } from "./lease-keeper.ts";

/** Timeout of the status request, whose result is only needed for a warning. */
const statusMsMax = 2_000;

/** Unless the store confirms it, a smaller difference may come from the clocks of two machines. */
const clocksApartMsMax = 60_000;

export interface RequestedLease extends Pick<LeaseAddress, "namespace" | "key" | "leaseId"> {
  readonly expiresAtUnix: number;
  /** The requested TTL. */
  readonly ttlSeconds: number;
  /** Of a renewal: the monotonic time before it was sent. */
  readonly renewedAt?: number | undefined;
}

/**
 * The granted seconds, if they are fewer than requested. The store is asked only if the expiry
 * looks wrong by our clock.
 */
export async function shortenedTo(
  lockd: Pick<Lockd, "status">,
  clock: Pick<ClientClock, "wallMs" | "monotonicMs">,
  { namespace, key, leaseId, expiresAtUnix, ttlSeconds, renewedAt }: RequestedLease,
): Promise<number | undefined> {
  const requestedMs = ttlSeconds * 1_000;
  const leftMs = expiresAtUnix * 1_000 - clock.wallMs();
  const looksShort = leftMs > 0 && leftMs <= requestedMs - roundedMs;
  // If the store's clock is ahead, a capped lease looks long. Only a long TTL is worth that check.
  const looksLong = requestedMs > clocksApartMsMax && leftMs >= requestedMs + 2 * roundedMs;
  if (!looksShort && !looksLong) return undefined;
  const call: TransportCall = { timeoutMs: statusMsMax };
  const status = await lockd.status({ namespace, key }, call).catch((error: unknown) => {
    if (!(error instanceof LockdError)) throw error;
  });
  if (status?.acquiredAtUnix === undefined || status.leaseId !== leaseId) {
    return clearlyShortenedTo(clock, expiresAtUnix, ttlSeconds);
  }
  const grantedMs =
    renewedAt === undefined
      ? (expiresAtUnix - status.acquiredAtUnix) * 1_000
      : (status.remainingMs ?? 0) + clock.monotonicMs() - renewedAt;
  return grantedMs <= requestedMs - roundedMs ? Math.floor(grantedMs / 1_000) : undefined;
}

/** As {@link shortenedTo}, for a delivery, which states its visibility timeout. */
export function deliveryShortenedTo(
  { visibilityTimeoutSeconds: granted }: Delivery,
  requestedSeconds = 0,
): number | undefined {
  return granted > 0 && granted < Math.floor(requestedSeconds) ? granted : undefined;
}

/** As {@link shortenedTo}, by our clock alone, which reveals only a large difference. */
export function clearlyShortenedTo(
  clock: Pick<ClientClock, "wallMs">,
  expiresAtUnix: number,
  ttlSeconds: number,
): number | undefined {
  const leftMs = expiresAtUnix * 1_000 - clock.wallMs();
  const isShort = leftMs > 0 && leftMs < ttlSeconds * 1_000 - clocksApartMsMax;
  return isShort ? Math.floor(leftMs / 1_000) : undefined;
}

const warned = new WeakSet<ResolvedSessionOptions>();

/** Warns a program, once for each client. */
export function warnOfShort(
  options: ResolvedSessionOptions,
  what: string,
  { granted, requested }: Readonly<Record<"granted" | "requested", number | undefined>>,
): void {
  if (granted === undefined || warned.has(options)) return;
  warned.add(options);
  const advice = "raise maxTtlMs of openLockd, or --max-ttl of the server";
  const text = `the lease of ${what} lasts about ${granted} s, not ${requested} s; ${advice}`;
  process.emitWarning(text, "LockdWarning");
}
