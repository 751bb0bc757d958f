/** A store cuts every lease to its `max-ttl`, and its answer does not say that it did. */
import type { CarrierCall } from "../api/carrier-call.ts";
import { LockdError } from "../api/errors.ts";
import type { LeaseAddress, Lockd } from "../api/lockd.ts";
import type { Delivery } from "../api/queues.ts";
import type { ClientClock } from "../host/client-ports.ts";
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
  if (leftMs > askedMs - roundedMs && leftMs < askedMs + 2 * roundedMs) return undefined;
  const call: CarrierCall = { timeoutMs: askMsMax };
  const status = await lockd.status({ namespace, key }, call).catch((error: unknown) => {
    if (!(error instanceof LockdError)) throw error;
  });
  // An older server does not say when a lease began, and counts what is left by our clock.
  if (status?.acquiredAtUnix === undefined || status.leaseId !== leaseId) {
    return leftMs > 0 && leftMs < askedMs - clocksApartMsMax
      ? Math.floor(leftMs / 1_000)
      : undefined;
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

/** For each client, the longest lease time that it has checked; Infinity after its warning. */
const checkedSeconds = new WeakMap<ResolvedSessionOptions, number>();

/** Warns a program, once for each client. */
export async function warnIfShort(
  { lockd, options }: { readonly lockd: Lockd; readonly options: ResolvedSessionOptions },
  lease: AskedLease,
): Promise<void> {
  const { key = "", ttlSeconds } = lease;
  if (ttlSeconds <= (checkedSeconds.get(options) ?? 0)) return;
  checkedSeconds.set(options, ttlSeconds);
  const granted = await shortenedTo(lockd, options.clock, lease);
  warnOfShort(options, `"${key}"`, { granted, asked: ttlSeconds });
}

export function warnOfShort(
  options: ResolvedSessionOptions,
  what: string,
  { granted, asked }: Readonly<Record<"granted" | "asked", number | undefined>>,
): void {
  if (granted === undefined || checkedSeconds.get(options) === Infinity) return;
  checkedSeconds.set(options, Infinity);
  const advice = "raise maxTtlMs of openLockd, or --max-ttl of the server";
  const text = `the lease of ${what} lasts about ${granted} s, not ${asked} s; ${advice}`;
  process.emitWarning(text, "LockdWarning");
}
