/**
 * Finds a deadlock that runs through several databases, of which each sees only an ordinary wait.
 * A time limit on waits would also end transactions that merely wait long.
 */

import type { ClientClock } from "../../../platform/client-ports.ts";
import { pause } from "../../../ports/clock.ts";
import type { LockWait, LockWaits } from "./ports.ts";

/** Milliseconds between checks. PostgreSQL ends a deadlock of its own after half of this. */
const checkIntervalMs = 2_000;

interface DeadlockWatch {
  readonly txnId: string;
  readonly databases: readonly LockWaits[];
  readonly clock: ClientClock;
  /** Called before the transaction's waiting statement is cancelled. */
  readonly onDeadlock: () => void;
}

/** Checks until the signal aborts. Never rejects: a check that fails is repeated. */
export async function watchForDeadlocks(watch: DeadlockWatch, signal: AbortSignal): Promise<void> {
  const { txnId, databases, clock } = watch;
  for (;;) {
    await pause(clock, checkIntervalMs, signal);
    if (signal.aborted) return;
    const waits = await Promise.all(databases.map((one) => one.list().catch(() => [])));
    if (signal.aborted || !mustYield(txnId, waits.flat())) continue;
    watch.onDeadlock();
    await Promise.allSettled(databases.map((one) => one.cancel(txnId)));
  }
}

/**
 * True if the transaction has the highest id in a cycle of waits. So all programs choose the same
 * one, and ids begin with their time, so it is among the latest.
 */
export function mustYield(txnId: string, waits: readonly LockWait[]): boolean {
  const reached = new Set([txnId]);
  for (const one of reached) {
    for (const { waiter, holder } of waits) {
      if (waiter !== one) continue;
      if (holder === txnId) return true;
      if (holder < txnId) reached.add(holder);
    }
  }
  return false;
}
