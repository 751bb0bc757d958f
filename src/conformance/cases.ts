/** The cases by their titles. Each starts with one order in the queue of a new store. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import type { Outcome } from "../api/islands.ts";
import type { DatabaseFixture } from "./fixture.ts";
import { leaseMs, type Opened, type Scenario } from "./scenario.ts";

/** `needs` is the optional member that the fixture of the tested database must have. */
export type Case = ((s: Scenario) => Promise<void>) & { readonly needs?: Member };
type Member = keyof DatabaseFixture<unknown, unknown>;

const needing = (needs: Member, run: Case): Case => Object.assign(run, { needs });

const outcomes = ["commit", "rollback"] as const;
const prepared = { code: "txn_prepared" };
const unavailable = { code: "database_unavailable" };
const isDefinite = (error: unknown): boolean => Object(error).outcomeUnknown !== true;

/** The step before which a program must die for its transaction to get each outcome. */
const lastStep = { commit: "report", rollback: "commit" } as const;

/** Longer than any lease, and than a store remembers the outcome of a finished transaction. */
const weekMs = 7 * 24 * 3_600_000;

function reportedTwice(first: Outcome, second: Outcome): Case {
  return async (s) => {
    await s.killAt(lastStep[first]);
    const [furtherId = ""] = await s.prepared();
    for (const state of [first, second]) {
      assert.equal(await s.adapter.outcome(s.taken.txnId), first);
      assert.equal(await s.decide(state, s.adapter.decider), first);
      await s.manager?.[state](s.adapter.decider, furtherId);
      await s.expect(first);
    }
  };
}

function misled(needs: "withAnother" | "withStandby"): Case {
  return needing(needs, async (s) => {
    const { database } = await s.open();
    await s.killAt("report");
    const [furtherId = ""] = await s.prepared();
    await s.during(needs, async () => {
      await database.settle().catch(() => {});
      if (s.manager) return await assert.rejects(s.manager.commit(s.adapter.decider, furtherId));
      await assert.rejects(s.adapter.outcome(s.taken.txnId));
      await assert.rejects(s.writeRows([s.value]));
    });
    await s.expect("prepared", { rows: 1 });
    await s.recover();
    await s.expect("commit");
  });
}

function spoiled(needs: "fail" | "rollback" | "failAtCommit"): Case {
  return needing(needs, async (s) => {
    const by = await s.open();
    const ordering = s.order(by, async (tx) => {
      const calls = by.further ? tx.on(by.further) : tx;
      await calls.sql((db) => s.subject[needs]?.(db).catch(() => {}));
    });
    await assert.rejects(ordering, isDefinite);
    await s.expect("rollback");
  });
}

function killedBetween(step: "prepare" | "report", state: Outcome): Case {
  return async (s) => {
    const store = await s.newStore();
    const by = await s.open();
    const { database } = await s.open(store, by.program);
    const run = () => s.order(by, (tx) => tx.on(database).enqueue("mails", s.value));
    await s.killAt(step, { nth: s.manager ? 3 : 2, by, run });
    s.pass(2 * leaseMs);
    // The first recovery deletes its rows before the second has looked.
    await s.recover();
    await s.recover(store);
    await s.expect(state);
    assert.deepEqual(await s.messages("mails", store), [Number(state === "commit"), 0]);
  };
}

function killedBefore(step: "prepare" | "commit"): Case {
  return async (s) => {
    await s.killAt(step);
    s.pass(2 * leaseMs);
    if (step === "commit") await s.expect("prepared");
    await s.recover();
    await s.expect("rollback");
  };
}

function latePrepare(state: Outcome): Case {
  return async (s) => {
    await s.killAt(lastStep[state]);
    const [furtherId = ""] = await s.prepared();
    await s.recover();
    assert.equal(await s.decide("pending", s.adapter.decider), state);
    if (s.manager && state === "rollback") {
      // A database cannot refuse it, so recovery must find it.
      const late = await s.manager.begin();
      await s.subject.insert(late.db, s.value);
      await late.prepare(s.adapter.decider, furtherId);
      await s.recover();
    }
    await s.expect(state);
  };
}

function serverKilled(state: Outcome): Case {
  return async (s) => {
    const paused = await s.pauseAt(lastStep[state]);
    await s.store.restart();
    await s.expect("prepared", { rows: Number(state === "commit") });
    await (state === "commit" ? paused.resume() : paused.kill().then(() => s.recover()));
    await s.expect(state);
  };
}

/** A transaction that changes nothing in the store. Its key ends long before the transaction. */
function underLock(s: Scenario): (by: Opened) => Promise<void> {
  return ({ database }) =>
    database.transaction(async (tx) => {
      await tx.acquire({ key: "lock", ttlMs: leaseMs / 4 });
      await tx.acquire({ key: "count", ttlMs: leaseMs });
      await tx.sql((db) => s.subject.insert(db, s.value));
    });
}

export const forBoth: Readonly<Record<string, Case>> = {
  async "X1 a commit shows once, and its outcome rows are deleted afterwards"(s) {
    const before = await s.rows();
    const by = await s.open();
    await s.order(by);
    await s.expect("commit");
    assert.equal((await s.rows()).get(s.taken.txnId), "commit");
    await by.database.close();
    for (const id of (await s.rows()).keys()) assert(before.has(id), `the row ${id} is left`);
  },
  "X2 a commit that is reported twice takes effect once": reportedTwice("commit", "commit"),
  "X3 a rollback may be reported twice": reportedTwice("rollback", "rollback"),
  "X4 a commit after a rollback changes nothing": reportedTwice("rollback", "commit"),
  "X5 a rollback after a commit changes nothing": reportedTwice("commit", "rollback"),
  async "X6 another decider cannot end a prepared transaction"(s) {
    const paused = await s.pauseAt("commit");
    const other = s.adapter.decider.slice(0, -1);
    const [furtherId = ""] = await s.prepared();
    assert.deepEqual(await s.prepared(other), []);
    for (const state of outcomes) {
      await assert.rejects(s.decide(state, other), prepared);
      await s.manager?.[state](other, furtherId);
    }
    await s.expect("prepared");
    await paused.resume();
    await s.expect("commit");
  },
  async "X7 no decision, release, ack, nack or expiry ends a prepared transaction"(s) {
    const paused = await s.pauseAt("commit");
    const { txnId, key, message } = s.taken;
    const lease = { key: key.key, leaseId: key.leaseId, fencingToken: key.fencingToken, txnId };
    for (const state of outcomes) await assert.rejects(s.decide(state, undefined), prepared);
    await assert.rejects(s.store.transport.release(lease), prepared);
    await assert.rejects(s.client.queues.ack(message), prepared);
    await assert.rejects(s.client.queues.nack(message), prepared);
    s.pass(weekMs);
    assert.equal((await s.client.txn.replay(txnId)).state, "pending");
    await s.expect("prepared");
    await paused.resume();
    await s.expect("commit");
  },
  "X8 another database behind the same connection settles nothing": misled("withAnother"),
  "X8 a standby settles nothing": misled("withStandby"),
  "X9 a program that dies before the prepare is rolled back": killedBefore("prepare"),
  "X9 a program that dies before the commit is rolled back": killedBefore("commit"),
  async "X10 a program that dies after the commit is committed once, also a week later"(s) {
    await s.killAt("report");
    s.pass(weekMs);
    await s.expect("prepared", { rows: 1 });
    await Promise.all([s.recover(), s.recover()]);
    await s.expect("commit");
  },
  "X11 a prepare that arrives after the commit holds nothing": latePrepare("commit"),
  "X11 a prepare that arrives after the rollback holds nothing": latePrepare("rollback"),
  async "X12 key, messages and rows roll back as one, and commit as one"(s) {
    const by = await s.open();
    const error = new Error("the body has failed");
    const fail = () => Promise.reject(error);
    await assert.rejects(s.order(by, fail), error);
    await s.expect("rollback");
    await s.order(by);
    await s.expect("commit");
  },
  "X13 a commit completes after the store's server was killed": serverKilled("commit"),
  "X13 a rollback completes after the store's server was killed": serverKilled("rollback"),
  "X19 a death between the prepares rolls everything back": killedBetween("prepare", "rollback"),
  "X19 a death between the reports commits everything": killedBetween("report", "commit"),
  "X21 nothing commits after a failed statement that the program ignores": spoiled("fail"),
  "X21 nothing commits after the program's own ROLLBACK": spoiled("rollback"),
  "X21 nothing commits if a deferred constraint is violated": spoiled("failAtCommit"),
  "X22 a confirmed commit survives a crash": needing("whileDown", async (s) => {
    await s.order(await s.open());
    await s.during("whileDown", async () => {});
    await s.expect("commit");
  }),
};

export const forDecider: Readonly<Record<string, Case>> = {
  "X14 all is held while the database is down": needing("whileDown", async (s) => {
    const { database } = await s.open();
    const paused = await s.pauseAt("commit");
    const open = await s.adapter.begin();
    await s.during("whileDown", async () => {
      await open.rollback();
      await assert.rejects(paused.resume(), { ...unavailable, outcomeUnknown: true });
      await assert.rejects(s.adapter.outcome(s.taken.txnId), unavailable);
      await assert.rejects(database.settle(), unavailable);
    });
    await s.expect("prepared");
    await database.settle();
    await s.expect("rollback");
  }),
  async "X15 looking up an outcome waits for the open transaction"(s) {
    const paused = await s.pauseAt("commit");
    const lookUp = () => s.adapter.outcome(s.taken.txnId);
    const early = lookUp().catch(() => undefined);
    // An adapter that does not wait gets the time to give its wrong result.
    await Promise.race([early, sleep(200)]);
    await paused.resume();
    assert.equal((await early) ?? (await lookUp()), "commit");
    await s.expect("commit");
  },
  async "X15 the database ends the transaction of a program that is silent for 30 s"(s) {
    const paused = await s.pauseAt("commit");
    await (s.fixtures.decider.wait?.(35_000) ?? sleep(35_000));
    await s.recover();
    await s.expect("rollback");
    await assert.rejects(paused.resume(), isDefinite);
    await s.expect("rollback");
  },
  async "X16 a commit whose response is lost succeeds, even if others have deleted its row"(s) {
    const by = await s.open();
    by.program.losesResponse = true;
    const paused = await s.pauseAt("look up", { by });
    await s.recover();
    assert.equal((await s.rows()).get(s.taken.txnId), undefined);
    await paused.resume();
    await s.expect("commit");
  },
  async "X17 no SQL commits if an unchanged key is lost before the prepare"(s) {
    const paused = await s.pauseAt("prepare", { run: underLock(s) });
    s.pass(leaseMs / 2);
    await s.client.acquire("lock", { waitMs: "none" });
    await assert.rejects(paused.resume(), { code: "txn_conflict", outcomeUnknown: false });
    assert.deepEqual([await s.subject.count(s.value), await s.isHeld("count")], [0, false]);
  },
  async "X17 nobody gets an unchanged key between the prepare and the outcome"(s) {
    const paused = await s.pauseAt("commit", { run: underLock(s) });
    s.pass(2 * leaseMs);
    assert.equal(await s.isHeld("lock"), true);
    await paused.resume();
    assert.deepEqual([await s.subject.count(s.value), await s.isHeld("lock")], [1, false]);
  },
  async "X20 an unrelated store deletes none of this store's rows"(s) {
    await s.killAt("report");
    const { database } = await s.open(await s.newStore());
    await database.transaction((tx) => tx.sql((db) => s.subject.insert(db, "unrelated")));
    await database.settle();
    await s.recover();
    await s.expect("commit");
  },
  async "X20 rows never change, are listed in byte order, and are deleted by their exact ids"(s) {
    const [stays = "", ...odd] = ["a", "A", "'\"\\%_$1?"].map((end) => s.value + end);
    const many = Array.from({ length: 1_100 }, (_, n) => `${s.value}${n}`.padEnd(160, "~"));
    const own = async () => [...(await s.rows(s.value))].filter(([id]) => id.startsWith(s.value));
    try {
      assert.equal(await s.adapter.outcome(stays), "rollback");
      await assert.rejects(s.writeRows([stays]));
      await s.writeRows([...odd, ...many]);
      const written = [...odd, ...many].map((id) => [id, "commit"] as const);
      assert.deepEqual(new Map(await own()), new Map([[stays, "rollback"], ...written]));
      await s.adapter.forget([...odd, ...many, "absent"]);
      assert.deepEqual(await own(), [[stays, "rollback"]]);
    } finally {
      await s.adapter.forget([stays, ...odd, ...many]);
    }
  },
  "X22 a rollback that was looked up survives a crash": needing("whileDown", async (s) => {
    await s.adapter.outcome(s.value);
    await s.during("whileDown", async () => {});
    assert.equal((await s.rows()).get(s.value), "rollback");
    await s.adapter.forget([s.value]);
  }),
};

export const forFurther: Readonly<Record<string, Case>> = {
  "X14 a killed database commits when it is back": needing("whileDown", async (s) => {
    const { database } = await s.open();
    const paused = await s.pauseAt("commit");
    await s.during("whileDown", async () => {
      await paused.resume();
      await assert.rejects(s.prepared(), unavailable);
      await database.settle().catch(() => {});
    });
    await s.expect("prepared", { rows: 1 });
    await database.settle();
    await s.expect("commit");
  }),
  async "X19 no message shows before the rows of all databases"(s) {
    await s.killAt("report", { nth: 2 });
    await s.expect("prepared", { rows: 1, further: "commit" });
    await s.recover();
    await s.expect("commit");
  },
};
