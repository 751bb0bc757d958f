/** What programs do with the library as it is built, through its public exports only. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import type { LockdClient } from "lockd";
import { pad } from "../support/cycles.ts";
import type { Workload } from "../support/load.ts";

export interface Counter {
  readonly n: number;
}

/** A failure that the library only logs must end the measurement, too. */
export function fail(...said: readonly unknown[]): void {
  process.nextTick(() => assert.fail(`the library reported ${JSON.stringify(said)}`));
}

export const logger = { debug() {}, warn: fail };

/**
 * A client of a server, or lockd embedded on a new store below a `disk://` URL. The library is
 * imported when used, so that the baselines' processes do not load it.
 */
export async function clientOf(url: string, wire?: "never"): Promise<LockdClient> {
  const { createClient, openLockd } = await import("lockd");
  if (url.startsWith("disk:")) return openLockd({ store: `${url}/${randomUUID()}`, logger });
  return createClient({ endpoints: url, logger, ...(wire && { wire }) });
}

/** Counts up a key under its lease. Each round reads what the one before has committed. */
function counting(how: {
  readonly clients: "one" | "each";
  readonly save: "saveAndRelease" | "save";
  readonly wire?: "never";
}): Workload {
  return async (url, lanes) => {
    const shared = how.clients === "one" ? await clientOf(url, how.wire) : undefined;
    const clients = await Promise.all(
      Array.from({ length: lanes }, () => shared ?? clientOf(url, how.wire)),
    );
    return {
      cycles: clients.map((client, lane) => {
        const request = { key: `bench/${process.pid}/${lane}`, owner: "bench", ttlMs: 30_000 };
        return (round) =>
          client.acquireForUpdate(request, async (lease) => {
            const { n } = lease.state.exists ? await lease.state.json<Counter>() : { n: 0 };
            assert.equal(n, round);
            assert.equal(lease.attempt, 1);
            await lease.session[how.save]({ n: n + 1, pad });
          });
      }),
      finish: async () => {
        await Promise.all([...new Set(clients)].map((client) => client.close()));
      },
    };
  };
}

/**
 * As many producers as workers, on one client. A producer goes on when the ack of its message is
 * confirmed, so that no more is in flight than with a peer's connections.
 */
const libraryQueue: Workload = async (url, lanes) => {
  const { startConsumers } = await import("lockd");
  const client = await clientOf(url);
  const queue = `bench-${process.pid}`;
  const unacked = new Map<number, () => void>();
  const group = startConsumers(client, [
    {
      queue,
      workers: lanes,
      onError: ({ error }) => fail(String(error)),
      handler: async ({ message }) => {
        const { n } = await message.payload.json<Counter>();
        const acked = unacked.get(n);
        assert(acked !== undefined && unacked.delete(n), "a message came twice");
        await message.ack();
        acked();
      },
    },
  ]);
  group.done.catch((error: unknown) => fail(String(error)));
  let sent = 0;
  const cycle = async (): Promise<void> => {
    sent += 1;
    const acked = new Promise<void>((resolve) => unacked.set(sent, resolve));
    await client.enqueue(queue, JSON.stringify({ n: sent, pad }));
    await acked;
  };
  return {
    cycles: Array.from({ length: lanes }, () => cycle),
    finish: async () => {
      await group.stop();
      for await (const left of client.queues.list()) {
        assert.equal(left.ready + left.inFlight + left.delayed + left.dead, 0, "messages left");
      }
      await client.close();
    },
  };
};

export const libraryLoads = {
  libraryOneClient: counting({ clients: "one", save: "saveAndRelease" }),
  libraryOverHttp: counting({ clients: "one", save: "saveAndRelease", wire: "never" }),
  libraryClients: counting({ clients: "each", save: "saveAndRelease" }),
  libraryThreeCalls: counting({ clients: "each", save: "save" }),
  libraryQueue,
} as const;
