/** Load generator: concurrent clients repeat an operation for a while, and each run is timed. */

/** Latency samples kept per measurement; further runs are only counted. */
const samplesMax = 1_000_000;

export interface LoadOptions {
  readonly clients: number;
  readonly ms: number;
  readonly signal: AbortSignal;
  /** Runs the operation once; clients are numbered from 0. */
  readonly once: (client: number) => Promise<void>;
}

export interface Load {
  readonly count: number;
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p95Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
}

/**
 * Each client warms up with one untimed run. A failure or the signal stops all clients, but runs in
 * progress finish first, so that nothing is left half done.
 * @throws the first failure, or the signal's reason
 */
export async function load({ clients, ms, signal, once }: LoadOptions): Promise<Load> {
  const times: number[] = [];
  let count = 0;
  let failed = false;
  const each = async (work: (client: number) => Promise<void>): Promise<void> => {
    const all = Array.from({ length: clients }, async (_, client) => {
      try {
        await work(client);
      } catch (error) {
        failed = true;
        throw error;
      }
    });
    const ended = await Promise.allSettled(all);
    for (const one of ended) if (one.status === "rejected") throw one.reason;
    signal.throwIfAborted();
  };
  await each(once);
  const startedAt = performance.now();
  await each(async (client) => {
    while (!failed && !signal.aborted && performance.now() - startedAt < ms) {
      const beganAt = performance.now();
      await once(client);
      count += 1;
      if (times.length < samplesMax) times.push(performance.now() - beganAt);
    }
  });
  return loadOf(times, count, performance.now() - startedAt);
}

export function loadOf(times: readonly number[], count: number, elapsedMs: number): Load {
  const sorted = Float64Array.from(times).sort();
  const at = (part: number): number =>
    sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * part))] ?? 0;
  return {
    count,
    perSecond: elapsedMs > 0 ? (count * 1000) / elapsedMs : 0,
    p50Ms: at(0.5),
    p95Ms: at(0.95),
    p99Ms: at(0.99),
    maxMs: at(1),
  };
}
