/** A store cuts every lease to its `max-ttl`, and its answer does not say that it did. */

import { LockdError } from "../api/errors.ts";
import type { LeaseAddress } from "../api/keys.ts";
import type { Lockd } from "../api/lockd.ts";
import type { Delivery } from "../api/queues.ts";
import type { TransportCall } from "../api/transport-call.ts";
import type { ClientClock } from "../platform/client-ports.ts";
import type { ResolvedSessionOptions } from "./client-options.ts";
import { roundedMs } from "./lease-keeper.ts";

/** Timeout of the question; its answer is only for a warning. */
const askMsMax = 2_000;

/** Without the store's word, a smaller difference may come from the clocks of two machines. */
const clocksApartMsMax = 60_000;

export interface AskedLease extends Pick<LeaseAddress, "namespace" | "key" | "leaseId"> {
  readonly expiresAtUnix: number;
  /** What was asked for. */
  readonly ttlSeconds: number;
  /** Of a renewal: the monotonic time before it was sent. */
  readonly renewedAt?: number | undefined;
}

/**
 * The seconds that were granted, if they are fewer than were asked for. The store is asked only if
 * the lease's end looks wrong by our clock.
 */
export async function shortenedTo(
  lockd: Pick<Lockd, "status">,
  clock: Pick<ClientClock, "wallMs" | "monotonicMs">,
  { namespace, key, leaseId, expiresAtUnix, ttlSeconds, renewedAt }: AskedLease,
): Promise<number | undefined> {
  const askedMs = ttlSeconds * 1_000;
  const leftMs = expiresAtUnix * 1_000 - clock.wallMs();
  const looksShort = leftMs > 0 && leftMs <= askedMs - roundedMs;
  // A store whose clock is ahead hides a cut. That is worth a request only for a long lease.
  const looksLong = askedMs > clocksApartMsMax && leftMs >= askedMs + 2 * roundedMs;
  if (!looksShort && !looksLong) return undefined;
  const call: TransportCall = { timeoutMs: askMsMax };
  const status = await lockd.status({ namespace, key }, call).catch((error: unknown) => {
    if (!(error instanceof LockdError)) throw error;
  });
  // An older server does not say when a lease began, and counts what is left by our clock.
  if (status?.acquiredAtUnix === undefined || status.leaseId !== leaseId) {
    return clearlyShortenedTo(clock, expiresAtUnix, ttlSeconds);
  }
  const grantedMs =
    renewedAt === undefined
      ? (expiresAtUnix - status.acquiredAtUnix) * 1_000
      : (status.remainingMs ?? 0) + clock.monotonicMs() - renewedAt;
  return grantedMs <= askedMs - roundedMs ? Math.floor(grantedMs / 1_000) : undefined;
}

/** The same for a delivery, which names its lease time. */
export function deliveryShortenedTo(
  { visibilityTimeoutSeconds: granted }: Delivery,
  askedSeconds = 0,
): number | undefined {
  return granted > 0 && granted < Math.floor(askedSeconds) ? granted : undefined;
}

/** The same by our clock alone, which shows only a large cut. */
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
  { granted, asked }: Readonly<Record<"granted" | "asked", number | undefined>>,
): void {
  if (granted === undefined || warned.has(options)) return;
  warned.add(options);
  const advice = "raise maxTtlMs of openLockd, or --max-ttl of the server";
  const text = `the lease of ${what} lasts about ${granted} s, not ${asked} s; ${advice}`;
  process.emitWarning(text, "LockdWarning");
}
