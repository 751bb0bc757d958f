/**
 * Transfers between two islands with a witness, while their servers are killed with -9, restarted
 * and frozen: the total never changes, every confirmed transfer is on both islands, no refused one
 * is on either, and nothing stays staged.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { type Island, twoIslands, untilAnswered } from "../../examples/support/islands.ts";
import type { Use } from "../../examples/support/place.ts";
import { LockdError } from "../../src/api/errors.ts";
import { Rng } from "../sim/rng.ts";
import { until } from "../support/until.ts";

const accounts = ["a", "b", "c", "d", "e", "f"];
const clients = 4;

/** Leases are shorter than some faults, so that lapsed ones meet commits. */
const terms = { islands: true, ttlMs: 3_000, waitMs: 1_000 };
const backoff = { baseMs: 20, maxMs: 100, jitterMs: 10, failureRetries: 0 };

export interface IslandStorm {
  readonly faults: number;
  readonly seed: number;
  readonly say: (text: string) => void;
}

interface Account {
  readonly balance: number;
  /** Every transfer that touched it. */
  readonly moves: readonly number[];
}

const opened: Account = { balance: 0, moves: [] };

/** What the clients know. */
interface Books {
  moves: number;
  stopping: boolean;
  readonly answered: Set<number>;
  readonly unknown: Set<number>;
  /** Those that also enqueue a receipt. */
  readonly hasReceipt: (move: number) => boolean;
}

/** One client; only lockd's own failures are expected. */
async function lane(islands: readonly Island[], books: Books, rng: Rng): Promise<void> {
  while (!books.stopping) {
    books.moves += 1;
    const move = books.moves;
    let committing = false;
    try {
      await rng.pick(islands).client.transaction(async (tx) => {
        for (const [at, { client }] of islands.entries()) {
          const key = await tx.on(client).acquire({ key: rng.pick(accounts), backoff });
          const { balance, moves } = await key.loadOr(opened);
          await key.save({ balance: balance + (at === 0 ? -move : move), moves: [...moves, move] });
        }
        const receipts = tx.on(rng.pick(islands).client);
        if (books.hasReceipt(move)) await receipts.enqueue("receipts", String(move));
        committing = true;
      }, terms);
      books.answered.add(move);
    } catch (error) {
      if (!(error instanceof LockdError)) throw error;
      if (committing && error.outcomeUnknown) books.unknown.add(move);
      await sleep(50);
    }
  }
}

/** Kills or freezes one server or both, for less or more time than an election takes. */
async function strike(islands: readonly Island[], rng: Rng, isKill: boolean): Promise<void> {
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
    // Nobody holds the key for ever.
    const lease = await client.acquire({ key, owner: "audit", ttlMs: 60_000, waitMs: 60_000 });
    all.push(await lease.loadOr(opened));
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

async function check(islands: readonly Island[], books: Books): Promise<void> {
  const found = await Promise.all(islands.map(audit));
  const total = found.reduce((all, { sum }) => all + sum, 0);
  if (total !== 0) throw new Error(`the total is ${total}`);
  const happened = found[0]?.moves.filter((move) => books.unknown.has(move)) ?? [];
  const expected = [...books.answered, ...new Set(happened)];
  for (const { name, moves } of found) assertSame(`the transfers at ${name}`, moves, expected);
  const receipts = found.flatMap(({ receipts }) => receipts);
  assertSame("the receipts", receipts, expected.filter(books.hasReceipt));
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
export async function islandStorm({ faults, seed, say }: IslandStorm): Promise<string> {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-island-storm-"));
  const used: { close(): unknown }[] = [];
  const use: Use = (resource) => {
    used.unshift(resource);
    return resource;
  };
  const rng = new Rng(seed);
  const [answered, unknown] = [new Set<number>(), new Set<number>()];
  const hasReceipt = (move: number): boolean => move % 4 === 0;
  const books: Books = { moves: 0, stopping: false, answered, unknown, hasReceipt };
  try {
    const islands = await twoIslands(directory, use);
    const lanes = Promise.all(
      Array.from({ length: clients }, (_, at) => lane(islands, books, rng.fork(`lane ${at}`))),
    );
    /** Transfers go on after every fault. */
    const recovered = async (): Promise<void> => {
      const enough = answered.size + rng.between(clients + 1, 30);
      const grows = untilAnswered("more transfers", async () => answered.size >= enough);
      await Promise.race([lanes, grows]);
    };
    for (let fault = 1; fault <= faults; fault += 1) {
      await recovered();
      await strike(islands, rng, fault % 3 !== 2);
      if (fault % 10 === 0) say(`${fault} faults, ${answered.size} transfers over islands`);
    }
    await recovered();
    books.stopping = true;
    await lanes;
    await check(islands, books);
  } catch (error) {
    say(`the stores of the islands are kept in ${directory}`);
    throw error;
  } finally {
    books.stopping = true;
    for (const resource of used) await resource.close();
  }
  rmSync(directory, { recursive: true });
  const refused = books.moves - answered.size - unknown.size;
  return (
    `${faults} kills and freezes, ${answered.size} transfers between two islands all whole, ` +
    `${refused} given up, ${unknown.size} unknown`
  );
}
