/** Measures the writes of a log's store without lockd, as a baseline for `lockd bench`. */
import type { LogOptions } from "../../../../ports/persistent-store.ts";
import type { LogUrl } from "../../../../storage/store-url.ts";
import { StoreProbe } from "../log/create-once.ts";
import { openNode } from "../log/open-log.ts";

export interface TimedWritesOptions {
  readonly log: LogOptions | undefined;
  readonly bytes: number;
  readonly writesMax: number;
  readonly msMax: number;
  readonly signal: AbortSignal;
}

/**
 * Creates one object after the other, as the log does, and deletes them again.
 * @returns the milliseconds of each write
 */
export async function timedWrites(url: LogUrl, options: TimedWritesOptions): Promise<number[]> {
  const { log, bytes, writesMax, msMax, signal } = options;
  const node = await openNode(url, { accessMode: "multi-process", log });
  const probe = new StoreProbe(node.requests, { signal });
  const times: number[] = [];
  let totalMs = 0;
  try {
    while (totalMs < msMax && times.length < writesMax) {
      const beganMs = performance.now();
      await node.requests.ensure(probe.newName(), Buffer.alloc(bytes), signal);
      times.push(performance.now() - beganMs);
      totalMs += times.at(-1) ?? 0;
    }
  } finally {
    await probe.remove().finally(node.close);
  }
  return times;
}
