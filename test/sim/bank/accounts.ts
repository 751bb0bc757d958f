/**
 * Accounts and orders: the contents of keys, statements and messages, and what the clients of a run
 * know of each transaction.
 */
import type { CallerDependencies } from "../caller.ts";
import type { Attempt } from "../txn/client.ts";

/** The balance of an account that has no state yet. */
export const startBalance = 100;

export const ordersQueue = "orders";

/** The state of an account. */
export interface Account {
  readonly balance: number;
  /** The marks (unique labels) of the transactions that changed it, in their order. */
  readonly marks: readonly string[];
}

/** The payload of a message: move `amount` from one account to another. */
export interface Order {
  readonly id: string;
  readonly from: string;
  readonly to: string;
  readonly amount: number;
}

/** One delivery of an order and the transaction it is carried out in. */
export interface BankAttempt extends Attempt {
  readonly order: Order;
  readonly messageId: string;
  /** The token of the message's lease. */
  readonly fencingToken: number;
  readonly deliveredAt: number;
  /** Virtual milliseconds, according to the dequeue's response. */
  readonly leaseEndsAt: number;
  /** When a response confirmed the commit; undefined if none did. */
  settledAt: number | undefined;
}

/** A read of several accounts that must be a consistent snapshot. */
export interface Audit {
  readonly mark: string;
  readonly kind: "leased" | "public";
  readonly accounts: ReadonlyMap<string, Account>;
  readonly beganAt: number;
  readonly endedAt: number;
}

/** The clients' records of a run, which the checks compare with the store. */
export interface BankHistory {
  readonly attempts: BankAttempt[];
  readonly audits: Audit[];
  /** Ids of orders whose message was acknowledged, by the ids of their messages. */
  readonly ordered: Map<string, string>;
  /** Statements that did not agree with the state beside them. */
  readonly mismatches: string[];
}

export function emptyHistory(): BankHistory {
  return { attempts: [], audits: [], ordered: new Map(), mismatches: [] };
}

export function accountOf(body: unknown): Account {
  if (!(body instanceof Uint8Array)) return { balance: startBalance, marks: [] };
  return JSON.parse(Buffer.from(body).toString()) as Account;
}

/** The account after the order, as its payer or its payee. */
export function moved(account: Account, key: string, { order, mark }: BankAttempt): Account {
  const change = key === order.from ? -order.amount : order.amount;
  return { balance: account.balance + change, marks: [...account.marks, mark] };
}

/** An account's statement repeats its state, under a name that differs after every change. */
export function statementName({ marks }: Account): string {
  return `statement-${marks.length % 2}`;
}

export function bytesOf(account: Account): Buffer {
  return Buffer.from(JSON.stringify(account));
}

export interface BankDependencies extends CallerDependencies {
  readonly accounts: readonly string[];
  readonly history: BankHistory;
  /** The share of transfers that also write receipts, which makes them too large for one batch. */
  readonly receiptShare: number;
}
