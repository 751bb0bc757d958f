/**
 * The cycles that benchmark clients repeat, and the cleanup afterwards. They use the keys `bench/N`
 * and `bench/N/other` and the queue `bench`.
 */
import { LockdApiError } from "../../api/errors.ts";
import type { Lockd } from "../../api/lockd.ts";
import { mintTxnId } from "../../client/txn/own-txn.ts";
import type { MeasureName } from "./bench-plan.ts";

/** The longest that a killed benchmark's leases block the next one. */
const ttlSeconds = 20;

/** How long a client waits for a message; another client may have taken its own. */
const messageWaitSeconds = 10;

const owner = "lockd bench";
const body = Buffer.from(JSON.stringify({ bench: "x".repeat(287) }));

export interface Cycle {
  readonly once: (client: number) => Promise<void>;
  /** Requests per cycle; each is one synced write to the store. */
  readonly calls: number;
}

export function benchCycles(lockd: Lockd, namespace: string) {
  const address = { namespace, queue: "bench" };
  const acquire = async (key: string, txn?: string) => {
    const joined = txn === undefined ? {} : { txnId: txn, txnLocal: true };
    const terms = { owner, ttlSeconds, ...joined, blockSeconds: ttlSeconds };
    const { leaseId, fencingToken, txnId } = await lockd.acquire({ namespace, key, ...terms });
    return { namespace, key, leaseId, fencingToken, txnId };
  };
  const take = async (waitSeconds: number): Promise<void> => {
    const terms = { owner, waitSeconds, visibilityTimeoutSeconds: ttlSeconds, pageSize: 1 };
    for (const delivery of await lockd.queues.dequeue({ ...address, ...terms })) {
      if (!(delivery.payload instanceof Uint8Array)) await delivery.payload.close();
      await lockd.queues.ack({ ...delivery, stateEtag: undefined });
    }
  };
  const cycles: Readonly<Record<MeasureName, Cycle>> = {
    lease: {
      calls: 2,
      once: async (client) => void (await lockd.release(await acquire(`bench/${client}`))),
    },
    update: {
      calls: 3,
      once: async (client) => {
        const lease = await acquire(`bench/${client}`);
        await lockd.update(lease, body);
        await lockd.release(lease);
      },
    },
    queue: {
      calls: 3,
      once: async () => {
        await lockd.queues.enqueue({ ...address, ttlSeconds: 600 }, body);
        await take(messageWaitSeconds);
      },
    },
    txn: {
      calls: 5,
      once: async (client) => {
        const txnId = mintTxnId(Date.now());
        const one = await acquire(`bench/${client}`, txnId);
        const other = await acquire(`bench/${client}/other`, txnId);
        await lockd.update(one, body);
        await lockd.update(other, body);
        await lockd.transactions.decide({ txnId, state: "commit", txnLocal: true });
      },
    },
  };
  /**
   * Removes states and messages. A small record per key remains, to keep fencing tokens increasing;
   * the next benchmark reuses these keys.
   */
  const cleanUp = async (clients: number): Promise<void> => {
    for (let client = 0; client < clients; client += 1) {
      for (const key of [`bench/${client}`, `bench/${client}/other`]) {
        if ((await lockd.status({ namespace, key })).version === 0) continue;
        const lease = await acquire(key);
        await lockd.remove(lease);
        await lockd.release(lease);
      }
    }
    try {
      // Drain the messages of failed cycles; each client leaves at most one.
      for (let round = 0; round < clients; round += 1) await take(-1);
    } catch (error) {
      if (!(error instanceof LockdApiError && error.code === "waiting")) throw error;
    }
  };
  return { cycles, cleanUp };
}
