/**
 * The benchmark of `lockd bench`: concurrent clients repeat a cycle of calls for a while. They use
 * the keys `bench/N` and `bench/N/other` and the queue `bench`, and clean up afterwards.
 */
import { LockdApiError } from "../../../api/errors.ts";
import type { Lockd } from "../../../api/lockd.ts";
import { reasonOf } from "../../../api/usage-error.ts";
import { mintTxnId } from "../../../client/txn/own-txn.ts";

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

function benchCycles(lockd: Lockd, namespace: string) {
  const address = { namespace, queue: "bench" };
  const acquire = async (key: string, txn?: string) => {
    const joined = txn === undefined ? {} : { txnId: txn, txnLocal: true };
    const options = { owner, ttlSeconds, ...joined, blockSeconds: ttlSeconds };
    const { leaseId, fencingToken, txnId } = await lockd.acquire({ namespace, key, ...options });
    return { namespace, key, leaseId, fencingToken, txnId };
  };
  const take = async (waitSeconds: number): Promise<void> => {
    const options = { owner, waitSeconds, visibilityTimeoutSeconds: ttlSeconds, pageSize: 1 };
    for (const delivery of await lockd.queues.dequeue({ ...address, ...options })) {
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

/** The measurements, in the order they run. */
export const measureNames = ["lease", "update", "queue", "txn"] as const;

export type MeasureName = (typeof measureNames)[number];

export interface BenchOptions {
  readonly namespace: string;
  readonly clients: number;
  readonly measureMs: number;
  readonly measures: readonly MeasureName[];
}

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
export async function runLoad({ clients, ms, signal, once }: LoadOptions): Promise<Load> {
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

export interface Baseline {
  readonly name: "synced write" | "store write" | "bare HTTP";
  readonly load: Load;
}

/** Added to the planned run time for the lease that keeps other benchmarks out. */
const spareSeconds = 60;

export interface Measure {
  readonly name: MeasureName;
  readonly calls: number;
  readonly load: Load;
}

interface BenchHooks {
  readonly signal: AbortSignal;
  /** Runs first, while other benchmarks are already kept out. */
  readonly measureBaselines: () => Promise<Baseline[]>;
  readonly warn: (text: string) => void;
}

/** @throws waiting when another benchmark is running; the signal's reason; any lockd error */
export async function runBench(lockd: Lockd, options: BenchOptions, hooks: BenchHooks) {
  const { namespace, clients, measureMs: ms } = options;
  const ttlSeconds = Math.ceil(((options.measures.length + 2) * ms) / 1000) + spareSeconds;
  const mutex = { namespace, key: "bench/turn" };
  const request = { ...mutex, owner, ttlSeconds, blockSeconds: -1 };
  const { leaseId, txnId, fencingToken } = await lockd.acquire(request);
  const { cycles, cleanUp } = benchCycles(lockd, namespace);
  try {
    const baselines = await hooks.measureBaselines();
    const measures: Measure[] = [];
    for (const name of options.measures) {
      const { once, calls } = cycles[name];
      measures.push({
        name,
        calls,
        load: await runLoad({ clients, ms, signal: hooks.signal, once }),
      });
    }
    return { baselines, measures };
  } finally {
    await cleanUp(clients).catch((error: unknown) =>
      hooks.warn(`could not clean up namespace ${namespace}: ${reasonOf(error)}`),
    );
    await lockd.release({ ...mutex, leaseId, txnId, fencingToken }).catch(() => {});
  }
}
