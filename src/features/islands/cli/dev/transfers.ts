/** The sample load of `lockd dev --islands`: money that moves between an account on each island. */
import assert from "node:assert";
import { setTimeout as sleep } from "node:timers/promises";
import { beginningOfBody } from "../../../../api/bodies.ts";
import type { AcquireResult, Lockd } from "../../../../api/lockd.ts";
import { mintTxnId } from "../../../../client/txn/own-txn.ts";
import { SystemClock } from "../../../../platform/clock.ts";
import { plural } from "../../../../platform/text.ts";
import { decideOverIslands, type IslandPart } from "../../client/distributed-decision.ts";
import { OneCluster } from "../../client/one-cluster.ts";

/** The balance of an account that has no state yet. */
const openingBalance = 100;

const amountMax = 20;

const pauseMs = 250;

/** The limit of a transfer's leases, and of its decision. A short one frees keys after a kill. */
const transferMsMax = 5_000;

export interface TransferIsland {
  readonly name: string;
  readonly lockd: Lockd;
  responds(): Promise<boolean>;
}

export interface Transfers {
  /** The transfers whose commit was confirmed. */
  readonly committed: number;
  /** The transfers that failed, or whose outcome was not reported in time. */
  readonly interrupted: number;
  /** By island, as the last transfer left them; undefined for an island that was away. */
  readonly balances: readonly (readonly [island: string, balance: number | undefined])[];
  /** The sum of the balances, as of the last transaction that held all accounts. */
  readonly sum: number | undefined;
}

/** `12 transfers, sum 300 = eu 97 + us 98 + ap 105`. */
export function transfersText({ committed, interrupted, balances, sum }: Transfers): string {
  const terms = balances.map(([island, balance]) => `${island} ${balance ?? "?"}`).join(" + ");
  const isCurrent = balances.every(([, balance]) => balance !== undefined);
  const total = isCurrent ? `sum ${sum} = ${terms}` : `last sum ${sum ?? "?"}, now ${terms}`;
  const failed = interrupted === 0 ? "" : `; ${interrupted} interrupted`;
  return `${plural(committed, "transfer")}, ${total}${failed}`;
}

/** Transfers between the islands that respond, and reports each attempt, until `signal` aborts. */
export async function runTransfers(
  islands: readonly TransferIsland[],
  namespace: string,
  report: (transfers: Transfers) => void,
  signal: AbortSignal,
): Promise<void> {
  let committed = 0;
  let interrupted = 0;
  let sum: number | undefined;
  let known = new Map<TransferIsland, number>();
  while (!signal.aborted) {
    const responses = await Promise.all(islands.map((island) => island.responds()));
    const live = islands.filter((_, at) => responses[at]);
    for (const island of islands) if (!live.includes(island)) known.delete(island);
    if (live.length > 1) {
      const after = await transfer(live, namespace).catch(() => undefined);
      if (after === undefined) interrupted += 1;
      else committed += 1;
      if (after?.size === islands.length) sum = [...after.values()].reduce((a, b) => a + b);
      known = after ?? known;
    }
    if (signal.aborted) return;
    const balances = islands.map((island) => [island.name, known.get(island)] as const);
    report({ committed, interrupted, balances, sum });
    await sleep(pauseMs, undefined, { signal }).catch(() => {});
  }
}

/**
 * Moves money from the richest account to another one, and returns the balances. It holds all
 * accounts, because only balances that are read under leases have to add up.
 */
async function transfer(islands: readonly TransferIsland[], namespace: string) {
  const clock = new SystemClock();
  const cluster = new OneCluster(clock);
  const txnId = mintTxnId(clock.wallMs());
  const address = { namespace, key: "account" };
  const seconds = transferMsMax / 1000;
  const request = { ...address, txnId, owner: "transfer", ttlSeconds: seconds, blockSeconds: 2 };
  const call = { signal: AbortSignal.timeout(transferMsMax) };
  const parts: IslandPart[] = [];
  const decision = { txnId, parts, clock, call: {}, msMax: transferMsMax };
  const accounts: { island: TransferIsland; lease: AcquireResult; balance: number }[] = [];
  try {
    for (const island of islands) {
      const { lockd } = island;
      const member = await cluster.admit(lockd, call);
      parts.push({ transactions: lockd.transactions, member, participants: [address] });
      const lease = await lockd.acquire(request, call);
      const { exists, body, size } = await lockd.get(lease, call);
      const text = (await beginningOfBody(body, size)).toString();
      accounts.push({ island, lease, balance: exists ? JSON.parse(text).balance : openingBalance });
    }
    accounts.sort((one, other) => one.balance - other.balance);
    const receiver = Math.floor(Math.random() * (accounts.length - 1));
    const amount = 1 + Math.floor(Math.random() * amountMax);
    for (const [at, change] of [
      [receiver, amount],
      [-1, -amount],
    ] as const) {
      const account = accounts.at(at);
      assert(account !== undefined, "a transfer has at least two accounts");
      account.balance += change;
      const state = Buffer.from(JSON.stringify({ balance: account.balance }));
      await account.island.lockd.update(account.lease, state, call);
    }
  } catch (error) {
    // Not awaited: an island that is down must not hold up the transfers between the others.
    decideOverIslands({ ...decision, state: "rollback" }).catch(() => {});
    throw error;
  }
  if ((await decideOverIslands({ ...decision, state: "commit" })) !== "commit") return undefined;
  return new Map(accounts.map(({ island, balance }) => [island, balance]));
}
