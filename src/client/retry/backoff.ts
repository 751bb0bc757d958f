/** How long to pause between attempts. */
import type { AcquireBackoff } from "../../api/transport-call.ts";
import type { ClientRandom } from "../../platform/client-ports.ts";

/** The pause before retry number `retry` (from 1): growing, jittered, and at least the hint. */
export function backoffPauseMs(
  { baseMs, multiplier, maxMs, jitterMs }: AcquireBackoff,
  retry: number,
  random: ClientRandom,
  hintMs = 0,
): number {
  const grownMs = baseMs === 0 ? 0 : baseMs * multiplier ** (retry - 1);
  const jitter = (random.fraction() * 2 - 1) * jitterMs;
  return Math.max(0, Math.min(grownMs, maxMs) + jitter, Math.min(hintMs, retryHintMsMax));
}

/** Pauses that double with each retry (from 1) up to `maxMs`, which caps a server's hint too. */
export function doublingPauses(firstMs: number, maxMs: number) {
  return (retry: number, hintMs = 0): number =>
    Math.min(maxMs, Math.max(hintMs, firstMs * 2 ** (retry - 1)));
}

/** Milliseconds before a short call, such as an update or a renewal, is sent again. */
export const updatePauseMs = doublingPauses(10, 500);

/** Cap on a server's retry hint, so that a server with a wrong clock cannot stall the client. */
export const retryHintMsMax = 600_000;
