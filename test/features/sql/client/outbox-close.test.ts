/** How long closing forwards, and what it says of the rows that stay, on a manual clock. */
import { expect, test, vi } from "vitest";
import { failure } from "../../../../src/api/errors.ts";
import { Forwarder } from "../../../../src/features/sql/client/outbox/forwarder.ts";
import type { OutboxTable } from "../../../../src/features/sql/client/outbox/outbox-table.ts";
import { pause } from "../../../../src/platform/pause.ts";
import { MemoryOutbox } from "../../../sim/outbox/memory-outbox.ts";
import type { Scheduler } from "../../../sim/scheduler.ts";
import { testEngine } from "../../../support/test-engine.ts";

const message = { namespace: "default", queue: "mails", options: "{}", payload: Buffer.of(1) };

/** A started forwarder, whose claims take two rows. */
async function setUp() {
  const { engine, clock } = testEngine();
  const memory = new MemoryOutbox("shop", { now: 0 } as Scheduler, 2);
  const database = { delayMs: 0, isDown: false, claims: 0, onClaim() {} };
  const sql = async <T>(statement: () => T): Promise<T> => {
    if (database.delayMs > 0) await pause(clock, database.delayMs, undefined);
    if (database.isDown) throw failure("database_unavailable", "it is down");
    return statement();
  };
  const table: Partial<OutboxTable> = {
    insert: async (db, row) => memory.insert(db as never, row),
    claim: (request) =>
      sql(() => {
        database.claims += 1;
        database.onClaim();
        return memory.claim(request);
      }),
    finish: (name, outcome) => sql(() => memory.finish(name, outcome)),
    countOwn: (name) => sql(() => memory.countOwn(name)),
    attend: async () => {},
    groups: async () => [],
  };
  const warnings: string[] = [];
  const logger = { warn: (event: string) => void warnings.push(event) };
  const deps = { lockd: engine, place: undefined, clock, logger };
  const forwarder = new Forwarder(deps, table as OutboxTable);
  await forwarder.start();
  await clock.advance(0);
  const write = async (rows: number) => {
    const transaction = memory.begin();
    for (let row = 0; row < rows; row += 1) await forwarder.write(transaction, message);
    return transaction;
  };
  let others = 0;
  return {
    engine,
    clock,
    memory,
    database,
    warnings,
    write,
    commit: async (rows: number) => memory.end(await write(rows), "committed"),
    commitOfOthers(rows: number, options = "{}"): void {
      const transaction = memory.begin();
      const [store = ""] = forwarder.stores;
      for (let row = 0; row < rows; row += 1)
        memory.insert(transaction, {
          ...message,
          queue: "theirs",
          options,
          store,
          id: `other-${++others}`,
        });
      memory.end(transaction, "committed");
    },
    /** Resolves with "open" if closing takes longer than `withinMs` of the manual clock. */
    async close(withinMs: number, limitMs?: number) {
      const closing = forwarder.close(limitMs);
      await clock.advance(withinMs);
      return await Promise.race([closing, "open"]);
    },
  };
}

test.each(["committed", "rolled back", "open"] as const)(
  "nothing stays of a transaction that is %s after two minutes",
  async (state) => {
    const { write, clock, memory, close, warnings } = await setUp();
    const transaction = await write(3);
    await clock.advance(122_000);
    if (state !== "open") memory.end(transaction, state);
    expect([await close(0), memory.rows, warnings]).toEqual([undefined, [], []]);
  },
);

test("a transaction is polled for a minute, and then left to the search", async () => {
  const { write, clock, database } = await setUp();
  await write(1);
  await clock.advance(50_000);
  const claimsIn = async (ms: number): Promise<number> => {
    database.claims = 0;
    await clock.advance(ms);
    return database.claims;
  };
  expect(await claimsIn(10_000)).toBeGreaterThan(15);
  await clock.advance(1_000);
  expect(await claimsIn(10_000)).toBeLessThan(4);
});

test("a transaction that a thousand later ones have displaced is forwarded", async () => {
  const { write, clock, memory, close } = await setUp();
  const first = await write(1);
  for (let count = 0; count < 1_000; count += 1) memory.end(await write(1), "rolled back");
  await clock.advance(100);
  memory.end(first, "committed");
  expect([await close(0), memory.rows]).toEqual([undefined, []]);
});

test("closing goes on while its rows move, although others' rows keep arriving", async () => {
  const { commit, commitOfOthers, database, close, memory } = await setUp();
  await commit(20);
  database.delayMs = 1_000;
  database.onClaim = () => commitOfOthers(3);
  expect(await close(24_000)).toBeUndefined();
  expect(memory.rows.filter(({ id }) => !id.startsWith("other"))).toEqual([]);
});

test("closing goes on after one failure, if rows have moved", async () => {
  const { commit, database, close, memory } = await setUp();
  await commit(6);
  database.onClaim = () => {
    if (database.claims === 3) throw failure("database_unavailable", "a connection broke");
  };
  expect([await close(0), memory.rows]).toEqual([undefined, []]);
});

test("a limit ends closing, and the rest is counted", async () => {
  const { commit, commitOfOthers, database, close, memory } = await setUp();
  // This row cannot be forwarded, but it is not what holds up the others.
  commitOfOthers(1, '{"colour":"red"}');
  await commit(100);
  database.delayMs = 400;
  const cause = "closeTimeoutMs ended a call to the database";
  expect(await close(9_000, 7_000)).toEqual({
    count: memory.rows.length - 1,
    isExact: true,
    cause,
  });
});

test("the backlog of other programs does not prolong closing", async () => {
  const { commit, commitOfOthers, database, close } = await setUp();
  commitOfOthers(100);
  await commit(3);
  database.delayMs = 300;
  const cause = "other programs' messages were ahead";
  expect(await close(7_000)).toEqual({ count: 3, isExact: true, cause });
});

test.each([
  ["committed", { count: 3, isExact: true, cause: "no space" }],
  ["rolled back", undefined],
] as const)("a full store, and a transaction that is %s", async (state, left) => {
  const { engine, write, memory, close, warnings } = await setUp();
  vi.spyOn(engine.queues, "enqueueMany").mockRejectedValue(failure("store_full", "no space"));
  memory.end(await write(3), state);
  expect([await close(0), warnings]).toEqual([left, []]);
});

test("a store that hangs is the cause, and not the abort of its call", async () => {
  const { engine, clock, commit, close } = await setUp();
  vi.spyOn(engine.queues, "enqueueMany").mockImplementation(
    (_request, call) => pause(clock, 3_600_000, call?.signal) as never,
  );
  await commit(3);
  const cause = "the store did not respond in time";
  expect(await close(5_000)).toEqual({ count: 3, isExact: true, cause });
});

test.each([
  [{ isDown: true }, "it is down"],
  [{ delayMs: 3_600_000 }, "the database did not respond in time"],
])("without the database (%o), the program's own count is reported", async (fault, cause) => {
  const { commit, clock, database, close } = await setUp();
  await commit(5);
  await clock.advance(1_000);
  await commit(3);
  Object.assign(database, fault);
  expect(await close(6_000)).toEqual({ count: 3, isExact: false, cause });
});

test("without the database, nothing is reported of rows that are known to be gone", async () => {
  const { commit, write, memory, clock, database, close } = await setUp();
  await commit(3);
  const long = await write(3);
  await clock.advance(70_000);
  memory.end(long, "rolled back");
  await clock.advance(6_000);
  database.isDown = true;
  expect(await close(0)).toBeUndefined();
});
