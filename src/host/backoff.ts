import type { AcquireBackoff } from "../api/carrier-call.ts";

import type { ClientRandom } from "./client-ports.ts";

/** First and longest pause between two attempts of an update; it doubles in between. */
const updatePauseMsMin = 10;
const updatePauseMsMax = 500;

/** Pauses of a waiting acquire: growing, jittered, and never below what the server asks for. */
export class AcquirePauses {
  readonly #backoff: AcquireBackoff;
  readonly #random: ClientRandom;
  #nextMs: number;

  constructor(backoff: AcquireBackoff, random: ClientRandom) {
    this.#backoff = backoff;
    this.#random = random;
    this.#nextMs = backoff.baseMs;
  }

  next(hintMs: number | undefined): number {
    const { multiplier, maxMs, jitterMs } = this.#backoff;
    const jitter = (this.#random.fraction() * 2 - 1) * jitterMs;
    const pauseMs = Math.max(0, Math.min(this.#nextMs, maxMs) + jitter);
    this.#nextMs = Math.min(this.#nextMs * multiplier, maxMs);
    return Math.max(pauseMs, Math.min(hintMs ?? 0, retryHintMsMax));
  }
}

/** Pause before retry `retry` (from 1) of an update; a server's hint is honoured up to the cap. */
export function updatePauseMs(retry: number, hintMs: number | undefined): number {
  const doublings = Math.min(retry - 1, 16);
  const pauseMs = Math.min(updatePauseMsMin * 2 ** doublings, updatePauseMsMax);
  return Math.max(pauseMs, Math.min(hintMs ?? 0, updatePauseMsMax));
}

/** Cap on a server's retry hint, so that a server with a wrong clock cannot stall the client. */
export const retryHintMsMax = 600_000;
