/**
 * Two-key transfers while the server is repeatedly killed with -9 and restarted: the total never
 * changes, every confirmed transfer is present, and no refused one is. The client retries a commit
 * whose response was lost to a kill, so no outcome stays unknown.
 */
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { freePort } from "../../examples/support/free-port.ts";
import { LockdError } from "../../src/api/errors.ts";
import { withLease } from "../../src/client/free-functions.ts";
import { HttpLockd } from "../../src/client/transports/http/http-lockd.ts";
import type { LockdClient } from "../../src/client/types.ts";
import { createClient } from "../../src/index.ts";
import type { KillChaosOptions } from "./kill-chaos.ts";
import { startServer, untilServing } from "./server-process.ts";

const accounts = 5;
const startBalance = 100;
const clients = 6;

interface Account {
  readonly balance: number;
  /** Every transfer that touched it. */
  readonly moves: readonly number[];
}

/** What the clients know. */
interface Transfers {
  nextMove: number;
  stopping: boolean;
  readonly confirmed: Set<number>;
  unknown: number;
  refused: number;
}

function nameOf(at: number): string {
  return `accounts/${at}`;
}

const txnOptions = { ttlMs: 3_000, waitMs: 5_000 };
const backoff = { baseMs: 20, maxMs: 100, jitterMs: 10, failureRetries: -1 };

/** One client; only lockd's own failures are expected. */
async function runClient(client: LockdClient, transfers: Transfers): Promise<void> {
  while (!transfers.stopping) {
    const move = transfers.nextMove;
    transfers.nextMove += 1;
    const from = Math.floor(Math.random() * accounts);
    const to = (from + 1 + Math.floor(Math.random() * (accounts - 1))) % accounts;
    let committing = false;
    try {
      await client.transaction(async (tx) => {
        const requests = [from, to].map((at) => ({ key: nameOf(at), backoff }));
        const keys = await tx.acquireAll(requests);
        for (const [at, key] of keys.entries()) {
          const { balance, moves } = await key.load<Account>();
          const amount = at === 0 ? -(move % 7) : move % 7;
          await key.save({ balance: balance + amount, moves: [...moves, move] });
        }
        committing = true;
      }, txnOptions);
      transfers.confirmed.add(move);
    } catch (error) {
      if (!(error instanceof LockdError)) throw error;
      transfers.refused += 1;
      if (committing && error.outcomeUnknown) transfers.unknown += 1;
      await sleep(10);
    }
  }
}

async function check(client: LockdClient, { confirmed, unknown }: Transfers): Promise<void> {
  const seen = new Map<number, number>();
  let total = 0;
  for (let at = 0; at < accounts; at += 1) {
    const { balance, moves } = await client.load<Account>(nameOf(at));
    total += balance;
    for (const move of moves) seen.set(move, (seen.get(move) ?? 0) + 1);
  }
  if (total !== accounts * startBalance) throw new Error(`the total is ${total}`);
  if (unknown > 0) throw new Error(`${unknown} transfers stayed unknown`);
  for (const [move, count] of seen) {
    if (count !== 2) throw new Error(`transfer ${move} is on ${count} of its 2 accounts`);
    if (!confirmed.has(move)) throw new Error(`transfer ${move} was refused, and is there`);
  }
  for (const move of confirmed) {
    if (!seen.has(move)) throw new Error(`transfer ${move} was answered, and is missing`);
  }
}

async function waitUntilServing(endpoints: string): Promise<void> {
  const lockd = new HttpLockd({ endpoints, failureRetries: 0 });
  await untilServing(lockd);
  await lockd.close();
}

/** @throws when a total is wrong, or a transfer is partial, missing, or unexpectedly present */
export async function runTransferChaos({ cycles, log }: KillChaosOptions): Promise<string> {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-transfers-"));
  const port = await freePort();
  const endpoints = `http://127.0.0.1:${port}`;
  const client = createClient({ endpoints });
  const transfers: Transfers = {
    nextMove: 1,
    stopping: false,
    confirmed: new Set(),
    unknown: 0,
    refused: 0,
  };
  let server = startServer(directory, port);
  await waitUntilServing(endpoints);
  for (let at = 0; at < accounts; at += 1) {
    const request = { key: nameOf(at), owner: "chaos", ttlMs: 10_000 };
    await withLease(client, request, async (lease) => {
      await lease.save({ balance: startBalance, moves: [] });
    });
  }
  for (let cycle = 0; cycle < cycles; cycle += 1) {
    transfers.stopping = false;
    const running = Array.from({ length: clients }, () => runClient(client, transfers));
    await sleep(150 + Math.random() * 300);
    server.kill("SIGKILL");
    await once(server, "exit");
    transfers.stopping = true;
    server = startServer(directory, port);
    await waitUntilServing(endpoints);
    await Promise.all(running);
    await check(client, transfers);
    if ((cycle + 1) % 10 === 0) log(`${cycle + 1} kills, ${transfers.confirmed.size} transfers`);
  }
  server.kill("SIGTERM");
  await once(server, "exit");
  await client.close();
  rmSync(directory, { recursive: true });
  return (
    `${cycles} kills, ${transfers.confirmed.size} transfers between two keys all whole, ` +
    `${transfers.refused} given up, none unknown`
  );
}
