/**
 * Mixed load on a cluster of islands, and the audit of what it did. A transfer changes an account
 * on each of two islands and enqueues a receipt on any. Consumers count each receipt in a ledger on
 * another island, in the transaction that acknowledges it. Beside these, each island has local
 * work.
 */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { createClient, type LockdClient, LockdError } from "lockd";
import type { Cluster } from "../failover/harness/cluster.ts";
import type { Rng } from "../sim/rng.ts";

const accountsPerIsland = 6;
const transferLanes = 4;

/** Leases are shorter than some faults, so that some commits find their leases expired. */
const lease = { ttlMs: 3_000, waitMs: 1_000 };
const txnOptions = { ...lease, islands: true };
const backoff = { baseMs: 20, maxMs: 100, jitterMs: 10, failureRetries: 0 };

interface Site {
  readonly name: string;
  /** An ordinary client, which commits by a release or an ack; and one that commits by id. */
  readonly clients: readonly [LockdClient, LockdClient];
  /** Increments of its local counter: the confirmed ones, and those that may have happened. */
  readonly local: { confirmed: number; tried: number };
}

/** `amount` is also its id. The accounts are named `KEY@ISLAND`. */
interface Transfer {
  readonly amount: number;
  readonly from: string;
  readonly to: string;
}

const emptyAccount = { balance: 0, changes: 0 };
const accountKeys = Array.from({ length: accountsPerIsland }, (_, at) => `account-${at}`);

export class IslandLoad {
  /** The amounts of the transfers that were confirmed, and of those whose outcome was not told. */
  readonly confirmed = new Set<number>();
  readonly unknown = new Set<number>();
  started = 0;
  /** Settles when the load has stopped; rejects at an error that is not lockd's own. */
  readonly running: Promise<unknown>;
  readonly #cluster: Cluster;
  readonly #sites: readonly Site[];
  readonly #pauseMs: number;
  /** The receipts that a consumer has seen, whether or not it then committed. */
  readonly #receipts = new Map<number, Transfer>();
  #isStopping = false;

  /** Each client pauses for `pauseMs` after each transaction. */
  constructor(cluster: Cluster, rng: Rng, pauseMs: number) {
    this.#cluster = cluster;
    this.#pauseMs = pauseMs;
    this.#sites = cluster.islands.map(({ name, endpoints }) => {
      const clientWith = (bundlePath: string) => createClient({ endpoints, bundlePath });
      const { client, coordinator } = cluster.bundles;
      const local = { confirmed: 0, tried: 0 };
      return { name, clients: [clientWith(client), clientWith(coordinator)], local };
    });
    const lanes = Array.from({ length: transferLanes }, (_, at) => rng.fork(`transfers ${at}`));
    this.running = Promise.all([
      ...lanes.map((lane) => this.#repeat(() => this.#transfer(lane))),
      ...this.#sites.flatMap((site) => {
        const lane = rng.fork(`consumer ${site.name}`);
        return [this.#repeat(() => this.#consume(site, lane), 0), this.#repeat(() => count(site))];
      }),
    ]);
  }

  /** Ends the load. @throws unless the stores hold exactly what the clients were told */
  async audit(rng: Rng): Promise<void> {
    this.#isStopping = true;
    await this.running;
    for (const site of this.#sites) await this.#untilNoTransactions(site);
    for (const site of this.#sites) {
      await this.#cluster.until(`the receipts of ${site.name}`, async () => {
        while (await this.#consume(site, rng));
        const { available, headMessageId } = await site.clients[0].queueStats("receipts");
        return !available && !headMessageId;
      });
    }
    const missing = [...this.confirmed].filter((amount) => !this.#receipts.has(amount));
    assert.deepEqual(missing, [], "confirmed transfers without a receipt");
    const isRefused = (amount: number) => !this.confirmed.has(amount) && !this.unknown.has(amount);
    assert.deepEqual([...this.#receipts.keys()].filter(isRefused), [], "refused, but committed");
    let counted = 0;
    for (const site of this.#sites) {
      await this.#untilNoTransactions(site);
      for (const key of accountKeys) {
        const account = `${key}@${site.name}`;
        assert.deepEqual(await read(site, key, emptyAccount), this.#expected(account), account);
      }
      for (const { name } of this.#sites) counted += await countAt(site, `ledger-${name}`);
      const local = await countAt(site, "local");
      const { confirmed, tried } = site.local;
      assert(local >= confirmed && local <= tried, `${local} of ${confirmed} local increments`);
    }
    assert.equal(counted, this.#receipts.size, "receipts in the ledgers");
  }

  async close(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#sites.flatMap(({ clients }) => clients).map((one) => one.close()));
  }

  async #repeat(work: () => Promise<unknown>, pauseMs = this.#pauseMs): Promise<void> {
    while (!this.#isStopping) {
      try {
        await work();
        await sleep(pauseMs);
      } catch (error) {
        if (!(error instanceof LockdError)) throw error;
        await sleep(50);
      }
    }
  }

  async #transfer(rng: Rng): Promise<void> {
    this.started += 1;
    const amount = this.started;
    const first = rng.pick(this.#sites);
    const second = rng.pick(this.#sites.filter((site) => site !== first));
    const kind = rng.pick([0, 1] as const);
    const fromKey = rng.pick(accountKeys);
    const toKey = rng.pick(accountKeys);
    const transfer = { amount, from: `${fromKey}@${first.name}`, to: `${toKey}@${second.name}` };
    // All transfers lock in the order of the islands' names, so that none waits for another for
    // ever.
    const changes = [
      { site: first, key: fromKey, by: -amount },
      { site: second, key: toKey, by: amount },
    ].sort((one, other) => one.site.name.localeCompare(other.site.name));
    let isCommitting = false;
    try {
      await first.clients[kind].transaction(async (tx) => {
        for (const { site, key, by } of changes) {
          const held = await tx.on(site.clients[kind]).acquire({ key, backoff });
          const { balance, changes: before } = await held.loadOr(emptyAccount);
          await held.save({ balance: balance + by, changes: before + 1 });
        }
        const receipts = tx.on(rng.pick(this.#sites).clients[kind]);
        await receipts.enqueue("receipts", JSON.stringify(transfer), { maxAttempts: 1_000_000 });
        isCommitting = true;
      }, txnOptions);
      this.confirmed.add(amount);
    } catch (error) {
      const isUnknown = isCommitting && error instanceof LockdError && error.outcomeUnknown;
      if (isUnknown) this.unknown.add(amount);
      throw error;
    }
  }

  /** False if there was no receipt. */
  #consume(site: Site, rng: Rng): Promise<boolean> {
    const ledger = rng.pick(this.#sites.filter((other) => other !== site));
    return site.clients[0].transaction(async (tx) => {
      const message = await tx.dequeue("receipts", { visibilityMs: lease.ttlMs, waitMs: 1_000 });
      if (message === null) return false;
      const transfer = JSON.parse(await message.payload.text()) as Transfer;
      this.#receipts.set(transfer.amount, transfer);
      const held = await tx.on(ledger.clients[0]).acquire({ key: `ledger-${site.name}`, backoff });
      await held.mutate("/count++");
      return true;
    }, txnOptions);
  }

  #expected(account: string): typeof emptyAccount {
    const expected = { ...emptyAccount };
    for (const { amount, from, to } of this.#receipts.values()) {
      if (from !== account && to !== account) continue;
      expected.balance += from === account ? -amount : amount;
      expected.changes += 1;
    }
    return expected;
  }

  async #untilNoTransactions({ name, clients }: Site): Promise<void> {
    await this.#cluster.until(`the transactions of ${name} to end`, async () => {
      const { transactions } = await clients[1].txn.list();
      assert.deepEqual(transactions, []);
    });
  }
}

async function count({ clients: [client], local }: Site): Promise<void> {
  await client.transaction(async (tx) => {
    const held = await tx.acquire({ key: "local", backoff });
    local.tried += 1;
    await held.mutate("/count++");
  }, lease);
  local.confirmed += 1;
}

/** The acquire also checks that the key has not stayed locked. */
async function read<State>(site: Site, key: string, empty: State): Promise<State> {
  const held = await site.clients[0].acquire({
    key,
    owner: "audit",
    ttlMs: 60_000,
    waitMs: 60_000,
  });
  const state = await held.loadOr(empty);
  await held.release();
  return state;
}

async function countAt(site: Site, key: string): Promise<number> {
  return (await read(site, key, { count: 0 })).count;
}
