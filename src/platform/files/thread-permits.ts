/**
 * Each client extends its messages from a worker thread. These threads share one permit for each
 * mount, so that together they lose only one thread of the pool when it hangs.
 */
import { setTimeout as sleep } from "node:timers/promises";

/** By mount point. A permit is shared memory: its holder's thread id, and whether another waits. */
export type ThreadPermits = ReadonlyMap<string, Int32Array>;

const holder = 0;
const wanted = 1;
const pollMs = 1;

/** For the threads that this one starts. */
export const offeredPermits = new Map<string, Int32Array>();
const ownPermits = new Map<string, Int32Array>();

export function offerPermit(mount: string): void {
  offeredPermits.set(mount, new Int32Array(new SharedArrayBuffer(8)));
}

/** To be called when a thread starts, with the permits that its parent offers. */
export function usePermits(permits: ThreadPermits): void {
  for (const [mount, permit] of permits) ownPermits.set(mount, permit);
}

/** To be called when a thread has exited, perhaps in the middle of a call. */
export function freePermitsOf(threadId: number): void {
  for (const permit of offeredPermits.values())
    Atomics.compareExchange(permit, holder, threadId, 0);
}

export async function withPermit<T>(mount: string, call: () => Promise<T>): Promise<T> {
  const permit = ownPermits.get(mount);
  if (permit === undefined) return await call();
  const { threadId } = process.getBuiltinModule("node:worker_threads");
  // A busy thread would otherwise take the permit back before the others have looked.
  if (Atomics.exchange(permit, wanted, 0) === 1) await sleep(2 * pollMs);
  while (Atomics.compareExchange(permit, holder, 0, threadId) !== 0) {
    Atomics.store(permit, wanted, 1);
    await sleep(pollMs);
  }
  try {
    return await call();
  } finally {
    Atomics.store(permit, holder, 0);
  }
}
