/** The customers of the sample's checkout programs, and the comparison of rows with receipts. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { type LockdClient, startConsumers } from "lockd";
import type pg from "pg";

/** An unknown item fails only at `COMMIT`, when its receipt has been written. */
export const createCheckouts = `CREATE TABLE items (item text PRIMARY KEY);
  INSERT INTO items VALUES ('tea');
  CREATE TABLE checkouts (id integer, item text REFERENCES items DEFERRABLE INITIALLY DEFERRED)`;

export class CheckoutCustomers {
  /** The order of each receipt, by its message id. */
  readonly #receipts = new Map<string, number>();
  readonly #confirmed: number[] = [];
  readonly #ordering: Promise<unknown>;
  #sent = 0;
  #isStopping = false;

  constructor(lockd: LockdClient, ports: readonly number[]) {
    this.#ordering = Promise.all([...ports, ...ports].map((port) => this.#order(port)));
    startConsumers(lockd, [
      {
        queue: "receipts",
        workers: 8,
        subscribe: { visibilityMs: 4_000 },
        restart: { maxMs: 500 },
        handler: async ({ message }) => {
          this.#receipts.set(message.messageId, Number(/\d+/.exec(await message.payload.text())));
        },
      },
    ]);
  }

  async stopOrdering(): Promise<void> {
    this.#isStopping = true;
    await this.#ordering;
  }

  /** For when outbox and queue are empty. @returns a summary @throws unless the ids are equal */
  async check(pool: pg.Pool): Promise<string> {
    const { rows } = await pool.query<{ id: number }>("SELECT id FROM checkouts");
    const stored = Map.groupBy(rows, ({ id }) => id);
    const mailed = Map.groupBy(this.#receipts.values(), (id) => id);
    const wrong = [...new Set([...stored.keys(), ...mailed.keys(), ...this.#confirmed])]
      .map((id) => [id, stored.get(id)?.length ?? 0, mailed.get(id)?.length ?? 0])
      .filter(([, rowCount, receiptCount]) => rowCount !== 1 || receiptCount !== 1)
      .map(([id, rowCount, receiptCount]) => `${id} has ${rowCount} and ${receiptCount}`);
    assert(wrong.length === 0, `rows and receipts: checkout ${wrong.slice(0, 10).join(", ")}`);
    assert(this.#confirmed.length > 0, "no checkout was confirmed");
    return (
      `${rows.length} of ${this.#sent} checkouts committed, each with one row and receipt ` +
      `(${rows.length - this.#confirmed.length} unknown to their customers); the rest have neither`
    );
  }

  /** No order is sent twice, so each has at most one row. */
  async #order(port: number): Promise<void> {
    for (; !this.#isStopping; await sleep(100)) {
      const id = this.#sent++;
      const body = JSON.stringify({ id, item: id % 10 === 9 ? "unknown" : "tea" });
      const request = { method: "POST", body, signal: AbortSignal.timeout(30_000) };
      const response = await fetch(`http://127.0.0.1:${port}`, request).catch(() => undefined);
      if (response?.status === 201) this.#confirmed.push(id);
    }
  }
}
