/** The table of joins with two processes on one store, and with time that passes. */
import { afterAll, beforeAll } from "vitest";
import type { Lockd } from "../../src/api/lockd.ts";
import { SkippingClock } from "../support/fleet.ts";
import { joinCasesBetween } from "./join-cases.ts";
import {
  changedKey,
  expectAllCells,
  joinTable,
  type Processes,
  sentMessage,
  ttlSeconds,
} from "./join-table.ts";
import { describe, expect, LockdFixture, test } from "./lockd-suite.ts";

export interface JoinSetUp {
  /** Both processes are clients of one server. Otherwise each has an engine of its own. */
  readonly isServed: boolean;
  /** Runs one case after the other. The cells of a case still run at once. */
  readonly isSequential?: boolean;
  /** Opens two processes on a new store that runs on this clock. What it defers runs at the end. */
  open(clock: SkippingClock, defer: Defer): Promise<readonly [Lockd, Lockd]>;
}

export type Defer = (close: () => unknown) => void;

/** Two such pauses outlast the first TTL of a lease, and each outlasts the default TTL. */
const pauseMs = 0.6 * ttlSeconds * 1_000;

export function describeJoins(name: string, setUp: JoinSetUp): void {
  describe(name, () => {
    const clock = new SkippingClock();
    const holder = new LockdFixture();
    const joiner = new LockdFixture();
    const deferred: (() => unknown)[] = [];
    beforeAll(async () => {
      [holder.lockd, joiner.lockd] = await setUp.open(clock, (close) => deferred.push(close));
    });
    afterAll(async () => {
      for (const close of deferred.toReversed()) await close();
    });

    // A server does not know which process calls it, so one of the two ways is enough there.
    const ways = new Map([["another process joins", { holder, joiner }]]);
    if (!setUp.isServed) ways.set("the same process joins", { holder, joiner: holder });
    const concurrent = setUp.isSequential !== true;
    for (const [way, processes] of ways)
      describe(way, { concurrent }, () => joinCasesBetween(processes));

    // These move the clock, so nothing runs beside them.
    for (const [way, processes] of ways) {
      test(`${way}, and renewals keep the transaction open`, async () => {
        await runWithRenewals(processes, clock);
      });
    }
    if (!setUp.isServed) deadlineCase({ holder, joiner }, clock);
  });
}

/** Runs all cells in step, because they share the clock. A cell that has failed drops out. */
async function runWithRenewals(processes: Processes, clock: SkippingClock): Promise<void> {
  const cells = Object.entries(joinTable).flatMap(([source, ofSource]) =>
    ofSource.map(({ name, begin }) => ({
      name: `${source}: ${name}`,
      // The first renewal cannot wait for the other cells: a message has only the default TTL.
      run: begin(processes).then((cell) => cell.renew().then(() => cell)),
    })),
  );
  for (let pause = 0; pause < 2; pause += 1) {
    await Promise.allSettled(cells.map(({ run }) => run));
    clock.aheadMs += pauseMs;
    for (const cell of cells) {
      cell.run = cell.run.then(async (begun) => {
        await begun.recover();
        await begun.renew();
        return begun;
      });
    }
  }
  await expectAllCells(cells.map(({ name, run }) => [name, run.then((begun) => begun.end())]));
}

/** The engine that stages the message does not know how long the other one's lease lasts. */
function deadlineCase({ holder, joiner }: Processes, clock: SkippingClock): void {
  test("another process's message has 30 s unless the holder renews", async () => {
    const key = await changedKey(holder);
    const { txnId } = key;
    const message = await sentMessage(joiner, txnId);
    const { createdAtUnix, expiresAtUnix } = await joiner.lockd.transactions.explain({ txnId });
    // Both are whole seconds, and the creation is read from the clock last.
    expect(Number(expiresAtUnix) - Number(createdAtUnix)).toBeOneOf([29, 30]);
    clock.aheadMs += 32_000;
    expect((await joiner.lockd.transactions.replay({ txnId })).state).toBe("rollback");
    // Only the message is pinned here, not whether the key can still be committed without it.
    await key.release().catch(() => {});
    expect(await message.effects(holder)).toBe(0);
  });
}
