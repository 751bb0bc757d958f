/**
 * Transfers between two islands with a witness, while their servers are killed with -9, restarted
 * and frozen: the total never changes, every confirmed transfer is on both islands, no refused one
 * is on either, and nothing stays staged.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { type Island, twoIslands } from "../../examples/support/islands.ts";
import { type Use, untilReachable } from "../../examples/support/sandbox.ts";
import { LockdError } from "../../src/api/errors.ts";
import { Rng } from "../sim/rng.ts";
import { until } from "../support/until.ts";

const accounts = ["a", "b", "c", "d", "e", "f"];
const clients = 4;

/** Leases are shorter than some faults, so that some commits find their leases expired. */
const txnOptions = { islands: true, ttlMs: 3_000, waitMs: 1_000 };
const backoff = { baseMs: 20, maxMs: 100, jitterMs: 10, failureRetries: 0 };

export interface IslandChaosOptions {
  readonly faults: number;
  readonly seed: number;
  readonly log: (text: string) => void;
}

interface Account {
  readonly balance: number;
  /** Every transfer that touched it. */
  readonly moves: readonly number[];
}

const emptyAccount: Account = { balance: 0, moves: [] };

/** What the clients know. */
interface Transfers {
  moves: number;
  stopping: boolean;
  readonly confirmed: Set<number>;
  readonly unknown: Set<number>;
  /** True for the transfers that also enqueue a receipt. */
  readonly hasReceipt: (move: number) => boolean;
}

/** One client; only lockd's own failures are expected. */
async function runClient(
  islands: readonly Island[],
  transfers: Transfers,
  rng: Rng,
): Promise<void> {
  while (!transfers.stopping) {
    transfers.moves += 1;
    const move = transfers.moves;
    let committing = false;
    try {
      await rng.pick(islands).client.transaction(async (tx) => {
        for (const [at, { client }] of islands.entries()) {
          const key = await tx.on(client).acquire({ key: rng.pick(accounts), backoff });
          const { balance, moves } = await key.loadOr(emptyAccount);
          await key.save({ balance: balance + (at === 0 ? -move : move), moves: [...moves, move] });
        }
        const receipts = tx.on(rng.pick(islands).client);
        if (transfers.hasReceipt(move)) await receipts.enqueue("receipts", String(move));
        committing = true;
      }, txnOptions);
      transfers.confirmed.add(move);
    } catch (error) {
      if (!(error instanceof LockdError)) throw error;
      if (committing && error.outcomeUnknown) transfers.unknown.add(move);
      await sleep(50);
    }
  }
}

/** Kills or freezes one server or both, for less or more time than an election takes. */
async function injectFault(islands: readonly Island[], rng: Rng, isKill: boolean): Promise<void> {
  const hit = rng.chance(0.15) ? islands : [rng.pick(islands)];
  if (isKill) await Promise.all(hit.map(({ server }) => server.close()));
  else for (const { server } of hit) server.send("SIGSTOP");
  await sleep(rng.chance(0.5) ? rng.between(0, 1_000) : rng.between(1_000, 6_000));
  for (const island of hit) {
    if (isKill) island.restart();
    else island.server.send("SIGCONT");
  }
}

/** The transfers that an island's accounts show, and the sum of those accounts. */
async function audit({ name, operator: client }: Island) {
  const all: Account[] = [];
  for (const key of accounts) {
    // This acquire also checks that no key stays locked.
    const lease = await client.acquire({ key, owner: "audit", ttlMs: 60_000, waitMs: 60_000 });
    all.push(await lease.loadOr(emptyAccount));
    await lease.release();
  }
  await until(async () => {
    const { transactions } = await client.txn.list();
    const left = transactions.map(({ txnId, state }) => `${txnId} (${state})`);
    if (left.length > 0) throw new Error(`${name} still has ${left.join(", ")}`);
  });
  const receipts: number[] = [];
  const taking = { owner: "audit", waitMs: "none", pageSize: 64, visibilityMs: 600_000 } as const;
  for (;;) {
    const page = await client.dequeueBatch("receipts", taking);
    if (page.length === 0) break;
    for (const { payload } of page) receipts.push(Number(await payload.text()));
  }
  const sum = all.reduce((total, { balance }) => total + balance, 0);
  return { name, sum, moves: all.flatMap(({ moves }) => moves), receipts };
}

async function check(islands: readonly Island[], transfers: Transfers): Promise<void> {
  const found = await Promise.all(islands.map(audit));
  const total = found.reduce((all, { sum }) => all + sum, 0);
  if (total !== 0) throw new Error(`the total is ${total}`);
  const happened = found[0]?.moves.filter((move) => transfers.unknown.has(move)) ?? [];
  const expected = [...transfers.confirmed, ...new Set(happened)];
  for (const { name, moves } of found) assertSame(`the transfers at ${name}`, moves, expected);
  const receipts = found.flatMap(({ receipts }) => receipts);
  assertSame("the receipts", receipts, expected.filter(transfers.hasReceipt));
}

function assertSame(what: string, found: readonly number[], expected: readonly number[]): void {
  const [is, should] = [new Set(found), new Set(expected)];
  const missing = expected.filter((move) => !is.has(move));
  const refused = found.filter((move) => !should.has(move));
  const twice = found.length - is.size;
  if (missing.length + refused.length + twice === 0) return;
  throw new Error(`${what}: missing [${missing}], refused but there [${refused}], ${twice} twice`);
}

/** @throws when a total is wrong, a transfer is partial, missing or refused, or one never ends */
export async function runIslandChaos({ faults, seed, log }: IslandChaosOptions): Promise<string> {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-island-chaos-"));
  const used: { close(): unknown }[] = [];
  const use: Use = (resource) => {
    used.unshift(resource);
    return resource;
  };
  const rng = new Rng(seed);
  const [confirmed, unknown] = [new Set<number>(), new Set<number>()];
  const hasReceipt = (move: number): boolean => move % 4 === 0;
  const transfers: Transfers = { moves: 0, stopping: false, confirmed, unknown, hasReceipt };
  try {
    const islands = await twoIslands(directory, use);
    const running = Promise.all(
      Array.from({ length: clients }, (_, at) =>
        runClient(islands, transfers, rng.fork(`lane ${at}`)),
      ),
    );
    /** Transfers must continue after every fault. */
    const waitForProgress = async (): Promise<void> => {
      const enough = confirmed.size + rng.between(clients + 1, 30);
      const grows = untilReachable("more transfers", async () => confirmed.size >= enough);
      await Promise.race([running, grows]);
    };
    for (let fault = 1; fault <= faults; fault += 1) {
      await waitForProgress();
      await injectFault(islands, rng, fault % 3 !== 2);
      if (fault % 10 === 0) log(`${fault} faults, ${confirmed.size} transfers over islands`);
    }
    await waitForProgress();
    transfers.stopping = true;
    await running;
    await check(islands, transfers);
  } catch (error) {
    log(`the stores of the islands are kept in ${directory}`);
    throw error;
  } finally {
    transfers.stopping = true;
    for (const resource of used) await resource.close();
  }
  rmSync(directory, { recursive: true });
  const refused = transfers.moves - confirmed.size - unknown.size;
  return (
    `${faults} kills and freezes, ${confirmed.size} transfers between two islands all whole, ` +
    `${refused} given up, ${unknown.size} unknown`
  );
}
