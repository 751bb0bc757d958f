/** One outcome on all islands, whoever is asked and whoever dies. */
import { describe, expect, test } from "vitest";
import { hashOf, Islands, type IslandsOptions } from "../../../../support/islands.ts";
import { decide, participant, roles, shown, stage, stateOrCode } from "./steps.ts";

/** Two islands and a witness, with a change staged on each. */
async function stagedOnTwo(options: Partial<IslandsOptions> = {}) {
  const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"], witness: true, ...options });
  const { leader, other } = await roles(fixture);
  const txnId = fixture.txnId();
  const leases = [await stage(fixture, leader, txnId), await stage(fixture, other, txnId)] as const;
  const both = async () => [await shown(fixture, leader), await shown(fixture, other)];
  return { fixture, leader, other, txnId, leases, both };
}

/** Stops every fan-out until the leader is dead. */
function gate() {
  const reached: string[] = [];
  const beforeFanOut = (txnId: string): Promise<void> =>
    reached.push(txnId) === 1 ? new Promise(() => {}) : Promise.resolve();
  return { reached, island: () => ({ beforeFanOut }) };
}

describe("without faults", () => {
  test.each(["leader", "other"] as const)("a commit at the %s shows on both", async (who) => {
    const story = await stagedOnTwo();
    const { fixture, txnId, both } = story;
    expect(await decide(fixture, story[who], txnId, "commit")).toBe("commit");
    expect(await both()).toEqual([txnId, txnId]);
    for (const server of fixture.running) {
      expect(await decide(fixture, server, txnId, "commit")).toBe("commit");
      expect(await decide(fixture, server, txnId, "rollback")).toBe("txn_conflict");
      expect(await decide(fixture, server, txnId, "pending")).toBe("txn_conflict");
      expect((await fixture.engine(server).transactions.list({})).transactions).toEqual([]);
    }
  });

  test("a release that rolls back frees both keys", async () => {
    const { fixture, other, leases, both } = await stagedOnTwo();
    await fixture.run(fixture.engine(other).release({ ...leases[1], rollback: true }));
    expect(await both()).toEqual([undefined, undefined]);
  });

  test("a commit is one vote and one fan-out, and leaves the witness alone", async () => {
    const { fixture, leader, txnId } = await stagedOnTwo();
    await fixture.clock.advance(500);
    const calls = fixture.calls.length;
    const witnessed = fixture.witness.objects.size;
    await fixture.engine(leader).transactions.decide({ txnId, state: "commit" });
    expect(fixture.calls.slice(calls).map(({ name }) => name)).toEqual(["tc.vote", "txn.commit"]);
    expect(fixture.witness.objects.size).toBe(witnessed);
  });

  test("concurrent proposals are sent in one batch", async () => {
    const { fixture, leader, other } = await stagedOnTwo();
    const ids = Array.from({ length: 100 }, () => fixture.txnId());
    fixture.delay(leader, other, 20);
    const before = fixture.calls.length;
    const { transactions } = fixture.engine(leader);
    await fixture.run(
      Promise.all(ids.map((txnId) => transactions.decide({ txnId, state: "commit" }))),
    );
    expect(
      fixture.calls.slice(before).filter(({ name }) => name === "tc.vote").length,
    ).toBeLessThan(4);
  });

  test("of a hundred commits and rollbacks at once, one kind wins everywhere", async () => {
    const { fixture, txnId, both } = await stagedOnTwo();
    const asked = Array.from({ length: 100 }, (_, at) => {
      const { transactions } = fixture.engine(at % 2 === 0 ? "a1" : "b1");
      return transactions.decide({ txnId, state: at % 3 === 0 ? "commit" : "rollback" });
    });
    const results = await fixture.run(Promise.allSettled(asked));
    const answers = results.map((one) =>
      one.status === "fulfilled" ? one.value.state : one.reason.code,
    );
    const [outcome, ...rest] = new Set(answers.filter((answer) => answer !== "txn_conflict"));
    expect(rest).toEqual([]);
    expect(await both()).toEqual(outcome === "commit" ? [txnId, txnId] : [undefined, undefined]);
  });

  test("nothing joins after the decision, also on an island that has not learned it", async () => {
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"] });
    const { leader, other } = await roles(fixture);
    const txnId = fixture.txnId();
    const late = await fixture.engine(other).acquire({ key: "k", owner: "test", txnId });
    await stage(fixture, leader, txnId);
    await fixture.engine(leader).transactions.decide({ txnId, state: "commit" });
    const update = fixture.engine(other).update(late, Buffer.from("{}"));
    await expect(fixture.run(update)).rejects.toMatchObject({ code: "txn_conflict" });
    expect(await shown(fixture, other)).toBeUndefined();
  });

  test("a local transaction of the same id is a different transaction", async () => {
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"] });
    const { leader, other } = await roles(fixture);
    const txnId = fixture.txnId();
    const local = await fixture
      .engine(leader)
      .acquire({ key: "k", owner: "test", txnId, txnLocal: true });
    await fixture.engine(leader).update(local, Buffer.from('{"by":"local"}'));
    await stage(fixture, other, txnId);
    expect(await decide(fixture, other, txnId, "rollback")).toBe("rollback");
    await fixture.clock.advance(1_000);
    expect(await shown(fixture, leader)).toBe("held");
    const contradicting = fixture
      .engine(leader)
      .acquire({ key: "more", owner: "test", txnId, txnLocal: false });
    await expect(contradicting).rejects.toMatchObject({ code: "txn_conflict" });
    fixture.abort(other);
    await fixture.engine(leader).release(local);
    expect(await shown(fixture, leader)).toBe("local");
  });

  test("a participant that nobody has registered fails the fan-out, not the decision", async () => {
    const { fixture, other, txnId, both } = await stagedOnTwo();
    const participants = [participant("z1")];
    const commit = fixture
      .engine(other)
      .transactions.decide({ txnId, state: "commit", participants });
    await expect(fixture.run(commit)).rejects.toThrow(`<none> (backend ${hashOf("z1")})`);
    expect(await both()).toEqual([txnId, txnId]);
  });
});

describe("when the leader dies", () => {
  test("before the commit, the next one commits, and its island follows later", async () => {
    const { fixture, leader, other, txnId, both } = await stagedOnTwo();
    fixture.abort(leader);
    expect(await decide(fixture, other, txnId, "commit")).toBe("tc_not_leader");
    await fixture.elected();
    expect(await decide(fixture, other, txnId, "commit")).toBe("commit");
    await fixture.run(fixture.start(leader));
    await fixture.until(async () => (await both()).every((by) => by === txnId), 20_000);
  });

  test.each(["nobody asks", "the client repeats", "somebody replays"])(
    "after the decision, the other island follows if %s",
    async (what) => {
      const { reached, island } = gate();
      const { fixture, leader, other, txnId } = await stagedOnTwo({ island });
      void fixture.engine(leader).transactions.decide({ txnId, state: "commit" });
      await fixture.until(() => reached.length > 0);
      expect(await shown(fixture, leader)).toBe(txnId);
      fixture.abort(leader);
      expect(await shown(fixture, other)).toBe("held");
      if (what === "somebody replays") {
        expect(
          await stateOrCode(fixture, fixture.engine(other).transactions.replay({ txnId })),
        ).toBe("commit");
      }
      await fixture.elected();
      if (what === "the client repeats")
        expect(await decide(fixture, other, txnId, "commit")).toBe("commit");
      await fixture.until(async () => (await shown(fixture, other)) === txnId, 10_000);
      expect(await decide(fixture, other, txnId, "rollback")).toBe("txn_conflict");
    },
  );

  test("an update and its release need no election", async () => {
    const { fixture, leader, other } = await stagedOnTwo();
    const txnId = fixture.txnId();
    const lease = await fixture.engine(other).acquire({ key: "second", owner: "test", txnId });
    fixture.cut(leader, other);
    await fixture.run(fixture.engine(other).update(lease, Buffer.from('{"by":"me"}')));
    await fixture.run(fixture.engine(other).release(lease));
    expect(await shown(fixture, other, "second")).toBe("me");
  });
});

describe("when an island is down", () => {
  test("the commit stands, is listed as in doubt, and reaches it when it is back", async () => {
    const { fixture, leader, other, txnId, both } = await stagedOnTwo();
    fixture.abort(other);
    expect(await decide(fixture, leader, txnId, "commit")).toBe("txn_fanout_failed");
    const again = fixture.engine(leader).transactions.decide({ txnId, state: "commit" });
    await expect(fixture.run(again)).rejects.toThrow(/is committed, but not yet everywhere/);
    const inDoubt = async () =>
      (await fixture.engine(leader).transactions.list({ inDoubt: true })).transactions;
    expect(await inDoubt()).toMatchObject([{ txnId, state: "commit", shared: true }]);
    await fixture.clock.advance(30_000);
    const warnings = fixture.logs.filter(
      ({ level, fields }) => level === "warn" && fields.txn_id === txnId,
    );
    expect(warnings.map(({ event }) => event)).toEqual(["txn.coordinator.fanout.failed"]);
    await fixture.run(fixture.start(other));
    await fixture.until(async () => (await inDoubt()).length === 0, 30_000);
    expect(await both()).toEqual([txnId, txnId]);
  });

  test("without a majority a key stays held beyond its lease, without a busy wait", async () => {
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"] });
    const txnId = fixture.txnId();
    await stage(fixture, "b1", txnId, { ttlSeconds: 5 });
    fixture.abort("a1");
    let isGranted = false;
    const waiting = fixture.engine("b1").acquire({ key: "k", owner: "next" });
    void waiting.then(() => (isGranted = true));
    await fixture.clock.advance(60_000);
    expect([isGranted, await shown(fixture, "b1")]).toEqual([false, "held"]);
    expect(fixture.logs.filter(({ event }) => event === "txn.in_doubt").length).toBeLessThan(200);
    await fixture.run(fixture.start("a1"));
    await fixture.run(waiting);
    expect(await decide(fixture, "a1", txnId, "commit")).toMatch(/txn_conflict|tc_/);
    expect(await shown(fixture, "b1")).toBeUndefined();
  });

  test("a thousand transactions in doubt cause as few calls as one", async () => {
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"] });
    for (let at = 0; at < 1_000; at += 1) {
      const txnId = fixture.txnId();
      const lease = await fixture
        .engine("b1")
        .acquire({ key: `k${at}`, owner: "test", txnId, ttlSeconds: 5 });
      await fixture.engine("b1").update(lease, Buffer.from("{}"));
    }
    fixture.abort("a1");
    await fixture.clock.advance(60_000);
    expect(
      fixture.calls.filter(
        ({ name, atMs }) => name === "tc.vote" && atMs > fixture.clock.wallMs() - 30_000,
      ).length,
    ).toBeLessThan(20);
    await fixture.run(fixture.start("a1"));
    await fixture.until(
      async () =>
        (await fixture.engine("b1").transactions.list({ limit: 1 })).transactions.length === 0,
      30_000,
    );
  });

  test("an operator may force an outcome in doubt, and is warned if it was wrong", async () => {
    const { reached, island } = gate();
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"], island });
    const txnId = fixture.txnId();
    await stage(fixture, "b1", txnId);
    const resolve = (force: boolean) =>
      fixture.engine("b1").transactions.resolve({ txnId, state: "rollback", force });
    expect(await stateOrCode(fixture, resolve(true))).toBe("txn_pending");
    void fixture
      .engine("a1")
      .transactions.decide({ txnId, state: "commit", participants: [participant("b1")] });
    await fixture.until(() => reached.length > 0);
    fixture.abort("a1");
    expect(await stateOrCode(fixture, resolve(false))).toBe("tc_unavailable");
    expect(await fixture.run(resolve(true))).toEqual({ txnId, state: "rollback", heuristic: true });
    await fixture.run(fixture.start("a1"));
    const alarms = () =>
      fixture.logs.filter(({ event, server }) => event === "txn.heuristic" && server === "b1");
    await fixture.until(() => alarms().some(({ fields }) => fields.state === "commit"));
    expect(await shown(fixture, "b1")).toBeUndefined();
  });

  test("a leader that was forced passes on the voters' outcome, not its own", async () => {
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1", "c1"] });
    const { leader, other } = await roles(fixture);
    const others = fixture.running.filter((name) => name !== leader);
    const txnId = fixture.txnId();
    for (const server of [leader, other]) await stage(fixture, server, txnId);
    for (const server of others) fixture.abort(server);
    await fixture.run(
      fixture.engine(leader).transactions.resolve({ txnId, state: "commit", force: true }),
    );
    for (const server of others) await fixture.run(fixture.start(server));
    expect(await fixture.elected()).toBe(leader);
    expect(await decide(fixture, other, txnId, "rollback")).toBe("rollback");
    expect(await shown(fixture, other)).toBeUndefined();
  });
});

describe("leases and messages", () => {
  test("a lease that ends on one island rolls back the other", async () => {
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"], witness: true });
    const txnId = fixture.txnId();
    await stage(fixture, "a1", txnId, { ttlSeconds: 90 });
    await stage(fixture, "b1", txnId, { ttlSeconds: 5 });
    await fixture.run(fixture.engine("b1").acquire({ key: "k", owner: "next" }), 7_000);
    expect(await decide(fixture, "a1", txnId, "commit")).toBe("txn_conflict");
    expect([await shown(fixture, "a1"), await shown(fixture, "b1")]).toEqual([
      undefined,
      undefined,
    ]);
  });

  test("a renewal keeps the transaction open at the leader too", async () => {
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"] });
    const { leader, other } = await roles(fixture);
    const txnId = fixture.txnId();
    const lease = await stage(fixture, other, txnId, { ttlSeconds: 5 });
    await fixture.engine(other).keepAlive({ ...lease, ttlSeconds: 60 });
    await fixture.clock.advance(20_000);
    expect(await decide(fixture, leader, txnId, "commit")).toBe("commit");
    expect(await shown(fixture, other)).toBe(txnId);
  });

  test.each(["ack", "nack"] as const)(
    "an %s decides for a message sent on another island",
    async (verb) => {
      const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"], witness: true });
      const from = fixture.engine("b1").queues;
      const to = fixture.engine("a1").queues;
      const txnId = fixture.txnId();
      await from.enqueue({ queue: "in" }, Buffer.from("order"));
      const request = { queue: "in", owner: "test", txnId, txnBound: true, withState: true };
      const deliveries = await fixture.run(from.dequeue(request));
      await fixture.run(to.enqueue({ queue: "out", txnId }, Buffer.from("receipt")));
      expect((await to.stats({ queue: "out" })).available).toBe(false);
      await fixture.run<unknown>(from[verb]({ ...deliveries[0] }));
      const available = [await from.stats({ queue: "in" }), await to.stats({ queue: "out" })];
      expect(available.map((one) => one.available)).toEqual([verb === "nack", verb === "ack"]);
    },
  );

  test.each(["leader", "other"] as const)(
    "a message sent at the %s waits as long as a lease elsewhere lasts",
    async (who) => {
      const fixture = await Islands.bootstrapped({
        servers: ["a1", "b1"],
        engine: { defaultTtlSeconds: 5 },
      });
      const { leader, other } = await roles(fixture);
      const [sender, holder] = who === "leader" ? [leader, other] : [other, leader];
      const txnId = fixture.txnId();
      const abandoned = fixture.txnId();
      const { queues, transactions } = fixture.engine(sender);
      await stage(fixture, holder, txnId, { ttlSeconds: 40 });
      for (const id of [txnId, abandoned])
        await fixture.run(queues.enqueue({ queue: "out", txnId: id }, Buffer.from("x")));
      await fixture.clock.advance(30_000);
      expect((await transactions.list({})).transactions).toMatchObject([{ txnId, inDoubt: false }]);
      expect(await decide(fixture, holder, txnId, "commit")).toBe("commit");
      expect((await queues.stats({ queue: "out" })).available).toBe(true);
    },
  );

  test("a bound delivery goes to nobody else until the outcome is known", async () => {
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"] });
    const { queues } = fixture.engine("b1");
    await queues.enqueue({ queue: "in" }, Buffer.from("order"));
    const bound = { txnId: fixture.txnId(), txnBound: true, visibilityTimeoutSeconds: 5 };
    await fixture.run(queues.dequeue({ queue: "in", owner: "test", ...bound }));
    fixture.abort("a1");
    const again = (waitSeconds: number) =>
      queues.dequeue({ queue: "in", owner: "next", waitSeconds });
    await expect(fixture.run(again(30))).rejects.toMatchObject({ code: "waiting" });
    await fixture.run(fixture.start("a1"));
    expect(await fixture.run(again(60))).toMatchObject([{ attempts: 2 }]);
  });
});
