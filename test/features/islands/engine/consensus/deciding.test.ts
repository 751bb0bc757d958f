/** One outcome on all islands, whoever is asked and whoever dies. */
import { describe, expect, test } from "vitest";
import { hashOf, Islands, type IslandsOptions } from "../../../../support/islands.ts";
import { decide, participant, roles, shown, stage, stateOrCode } from "./steps.ts";

/** Two islands and a witness, with a change staged on each. */
async function stagedOnTwo(options: Partial<IslandsOptions> = {}) {
  const rig = await Islands.bootstrapped({ servers: ["a1", "b1"], witness: true, ...options });
  const { leader, other } = await roles(rig);
  const txnId = rig.txnId();
  const leases = [await stage(rig, leader, txnId), await stage(rig, other, txnId)] as const;
  const both = async () => [await shown(rig, leader), await shown(rig, other)];
  return { rig, leader, other, txnId, leases, both };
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
    const { rig, txnId, both } = story;
    expect(await decide(rig, story[who], txnId, "commit")).toBe("commit");
    expect(await both()).toEqual([txnId, txnId]);
    for (const server of rig.running) {
      expect(await decide(rig, server, txnId, "commit")).toBe("commit");
      expect(await decide(rig, server, txnId, "rollback")).toBe("txn_conflict");
      expect(await decide(rig, server, txnId, "pending")).toBe("txn_conflict");
      expect((await rig.engine(server).transactions.list({})).transactions).toEqual([]);
    }
  });

  test("a release that rolls back frees both keys", async () => {
    const { rig, other, leases, both } = await stagedOnTwo();
    await rig.run(rig.engine(other).release({ ...leases[1], rollback: true }));
    expect(await both()).toEqual([undefined, undefined]);
  });

  test("a commit is one vote and one fan-out, and leaves the witness alone", async () => {
    const { rig, leader, txnId } = await stagedOnTwo();
    await rig.clock.advance(500);
    const [calls, witnessed] = [rig.calls.length, rig.witness.objects.size];
    await rig.engine(leader).transactions.decide({ txnId, state: "commit" });
    expect(rig.calls.slice(calls).map(({ name }) => name)).toEqual(["tc.vote", "txn.commit"]);
    expect(rig.witness.objects.size).toBe(witnessed);
  });

  test("concurrent proposals are sent in one batch", async () => {
    const { rig, leader, other } = await stagedOnTwo();
    const ids = Array.from({ length: 100 }, () => rig.txnId());
    rig.delay(leader, other, 20);
    const before = rig.calls.length;
    const { transactions } = rig.engine(leader);
    await rig.run(Promise.all(ids.map((txnId) => transactions.decide({ txnId, state: "commit" }))));
    expect(rig.calls.slice(before).filter(({ name }) => name === "tc.vote").length).toBeLessThan(4);
  });

  test("of a hundred commits and rollbacks at once, one kind wins everywhere", async () => {
    const { rig, txnId, both } = await stagedOnTwo();
    const asked = Array.from({ length: 100 }, (_, at) => {
      const { transactions } = rig.engine(at % 2 === 0 ? "a1" : "b1");
      return transactions.decide({ txnId, state: at % 3 === 0 ? "commit" : "rollback" });
    });
    const results = await rig.run(Promise.allSettled(asked));
    const answers = results.map((one) =>
      one.status === "fulfilled" ? one.value.state : one.reason.code,
    );
    const [outcome, ...rest] = new Set(answers.filter((answer) => answer !== "txn_conflict"));
    expect(rest).toEqual([]);
    expect(await both()).toEqual(outcome === "commit" ? [txnId, txnId] : [undefined, undefined]);
  });

  test("nothing joins after the decision, also on an island that has not learned it", async () => {
    const rig = await Islands.bootstrapped({ servers: ["a1", "b1"] });
    const { leader, other } = await roles(rig);
    const txnId = rig.txnId();
    const late = await rig.engine(other).acquire({ key: "k", owner: "test", txnId });
    await stage(rig, leader, txnId);
    await rig.engine(leader).transactions.decide({ txnId, state: "commit" });
    const update = rig.engine(other).update(late, Buffer.from("{}"));
    await expect(rig.run(update)).rejects.toMatchObject({ code: "txn_conflict" });
    expect(await shown(rig, other)).toBeUndefined();
  });

  test("a local transaction of the same id is a different transaction", async () => {
    const rig = await Islands.bootstrapped({ servers: ["a1", "b1"] });
    const { leader, other } = await roles(rig);
    const txnId = rig.txnId();
    const local = await rig
      .engine(leader)
      .acquire({ key: "k", owner: "test", txnId, txnLocal: true });
    await rig.engine(leader).update(local, Buffer.from('{"by":"local"}'));
    await stage(rig, other, txnId);
    expect(await decide(rig, other, txnId, "rollback")).toBe("rollback");
    await rig.clock.advance(1_000);
    expect(await shown(rig, leader)).toBe("held");
    const contradicting = rig
      .engine(leader)
      .acquire({ key: "more", owner: "test", txnId, txnLocal: false });
    await expect(contradicting).rejects.toMatchObject({ code: "txn_conflict" });
    rig.abort(other);
    await rig.engine(leader).release(local);
    expect(await shown(rig, leader)).toBe("local");
  });

  test("a participant that nobody has registered fails the fan-out, not the decision", async () => {
    const { rig, other, txnId, both } = await stagedOnTwo();
    const participants = [participant("z1")];
    const commit = rig.engine(other).transactions.decide({ txnId, state: "commit", participants });
    await expect(rig.run(commit)).rejects.toThrow(`<none> (backend ${hashOf("z1")})`);
    expect(await both()).toEqual([txnId, txnId]);
  });
});

describe("when the leader dies", () => {
  test("before the commit, the next one commits, and its island follows later", async () => {
    const { rig, leader, other, txnId, both } = await stagedOnTwo();
    rig.abort(leader);
    expect(await decide(rig, other, txnId, "commit")).toBe("tc_not_leader");
    await rig.elected();
    expect(await decide(rig, other, txnId, "commit")).toBe("commit");
    await rig.run(rig.start(leader));
    await rig.until(async () => (await both()).every((by) => by === txnId), 20_000);
  });

  test.each(["nobody asks", "the client repeats", "somebody replays"])(
    "after the decision, the other island follows if %s",
    async (what) => {
      const { reached, island } = gate();
      const { rig, leader, other, txnId } = await stagedOnTwo({ island });
      void rig.engine(leader).transactions.decide({ txnId, state: "commit" });
      await rig.until(() => reached.length > 0);
      expect(await shown(rig, leader)).toBe(txnId);
      rig.abort(leader);
      expect(await shown(rig, other)).toBe("held");
      if (what === "somebody replays") {
        expect(await stateOrCode(rig, rig.engine(other).transactions.replay({ txnId }))).toBe(
          "commit",
        );
      }
      await rig.elected();
      if (what === "the client repeats")
        expect(await decide(rig, other, txnId, "commit")).toBe("commit");
      await rig.until(async () => (await shown(rig, other)) === txnId, 10_000);
      expect(await decide(rig, other, txnId, "rollback")).toBe("txn_conflict");
    },
  );

  test("an update and its release need no election", async () => {
    const { rig, leader, other } = await stagedOnTwo();
    const txnId = rig.txnId();
    const lease = await rig.engine(other).acquire({ key: "second", owner: "test", txnId });
    rig.cut(leader, other);
    await rig.run(rig.engine(other).update(lease, Buffer.from('{"by":"me"}')));
    await rig.run(rig.engine(other).release(lease));
    expect(await shown(rig, other, "second")).toBe("me");
  });
});

describe("when an island is down", () => {
  test("the commit stands, is listed as in doubt, and reaches it when it is back", async () => {
    const { rig, leader, other, txnId, both } = await stagedOnTwo();
    rig.abort(other);
    expect(await decide(rig, leader, txnId, "commit")).toBe("txn_fanout_failed");
    const again = rig.engine(leader).transactions.decide({ txnId, state: "commit" });
    await expect(rig.run(again)).rejects.toThrow(/is committed, but not yet everywhere/);
    const inDoubt = async () =>
      (await rig.engine(leader).transactions.list({ inDoubt: true })).transactions;
    expect(await inDoubt()).toMatchObject([{ txnId, state: "commit", shared: true }]);
    await rig.clock.advance(30_000);
    const warnings = rig.logs.filter(
      ({ level, fields }) => level === "warn" && fields.txn_id === txnId,
    );
    expect(warnings.map(({ event }) => event)).toEqual(["txn.coordinator.fanout.failed"]);
    await rig.run(rig.start(other));
    await rig.until(async () => (await inDoubt()).length === 0, 30_000);
    expect(await both()).toEqual([txnId, txnId]);
  });

  test("without a majority a key stays held beyond its lease, without a busy wait", async () => {
    const rig = await Islands.bootstrapped({ servers: ["a1", "b1"] });
    const txnId = rig.txnId();
    await stage(rig, "b1", txnId, { ttlSeconds: 5 });
    rig.abort("a1");
    let isGranted = false;
    const waiting = rig.engine("b1").acquire({ key: "k", owner: "next" });
    void waiting.then(() => (isGranted = true));
    await rig.clock.advance(60_000);
    expect([isGranted, await shown(rig, "b1")]).toEqual([false, "held"]);
    expect(rig.logs.filter(({ event }) => event === "txn.in_doubt").length).toBeLessThan(200);
    await rig.run(rig.start("a1"));
    await rig.run(waiting);
    expect(await decide(rig, "a1", txnId, "commit")).toMatch(/txn_conflict|tc_/);
    expect(await shown(rig, "b1")).toBeUndefined();
  });

  test("a thousand transactions in doubt cause as few calls as one", async () => {
    const rig = await Islands.bootstrapped({ servers: ["a1", "b1"] });
    for (let at = 0; at < 1_000; at += 1) {
      const txnId = rig.txnId();
      const lease = await rig
        .engine("b1")
        .acquire({ key: `k${at}`, owner: "test", txnId, ttlSeconds: 5 });
      await rig.engine("b1").update(lease, Buffer.from("{}"));
    }
    rig.abort("a1");
    await rig.clock.advance(60_000);
    expect(
      rig.calls.filter(({ name, atMs }) => name === "tc.vote" && atMs > rig.clock.wallMs() - 30_000)
        .length,
    ).toBeLessThan(20);
    await rig.run(rig.start("a1"));
    await rig.until(
      async () =>
        (await rig.engine("b1").transactions.list({ limit: 1 })).transactions.length === 0,
      30_000,
    );
  });

  test("an operator may force an outcome in doubt, and is warned if it was wrong", async () => {
    const { reached, island } = gate();
    const rig = await Islands.bootstrapped({ servers: ["a1", "b1"], island });
    const txnId = rig.txnId();
    await stage(rig, "b1", txnId);
    const resolve = (force: boolean) =>
      rig.engine("b1").transactions.resolve({ txnId, state: "rollback", force });
    expect(await stateOrCode(rig, resolve(true))).toBe("txn_pending");
    void rig
      .engine("a1")
      .transactions.decide({ txnId, state: "commit", participants: [participant("b1")] });
    await rig.until(() => reached.length > 0);
    rig.abort("a1");
    expect(await stateOrCode(rig, resolve(false))).toBe("tc_unavailable");
    expect(await rig.run(resolve(true))).toEqual({ txnId, state: "rollback", heuristic: true });
    await rig.run(rig.start("a1"));
    const alarms = () =>
      rig.logs.filter(({ event, server }) => event === "txn.heuristic" && server === "b1");
    await rig.until(() => alarms().some(({ fields }) => fields.state === "commit"));
    expect(await shown(rig, "b1")).toBeUndefined();
  });

  test("a leader that was forced passes on the voters' outcome, not its own", async () => {
    const rig = await Islands.bootstrapped({ servers: ["a1", "b1", "c1"] });
    const { leader, other } = await roles(rig);
    const others = rig.running.filter((name) => name !== leader);
    const txnId = rig.txnId();
    for (const server of [leader, other]) await stage(rig, server, txnId);
    for (const server of others) rig.abort(server);
    await rig.run(rig.engine(leader).transactions.resolve({ txnId, state: "commit", force: true }));
    for (const server of others) await rig.run(rig.start(server));
    expect(await rig.elected()).toBe(leader);
    expect(await decide(rig, other, txnId, "rollback")).toBe("rollback");
    expect(await shown(rig, other)).toBeUndefined();
  });
});

describe("leases and messages", () => {
  test("a lease that ends on one island rolls back the other", async () => {
    const rig = await Islands.bootstrapped({ servers: ["a1", "b1"], witness: true });
    const txnId = rig.txnId();
    await stage(rig, "a1", txnId, { ttlSeconds: 90 });
    await stage(rig, "b1", txnId, { ttlSeconds: 5 });
    await rig.run(rig.engine("b1").acquire({ key: "k", owner: "next" }), 7_000);
    expect(await decide(rig, "a1", txnId, "commit")).toBe("txn_conflict");
    expect([await shown(rig, "a1"), await shown(rig, "b1")]).toEqual([undefined, undefined]);
  });

  test("a renewal keeps the transaction open at the leader too", async () => {
    const rig = await Islands.bootstrapped({ servers: ["a1", "b1"] });
    const { leader, other } = await roles(rig);
    const txnId = rig.txnId();
    const lease = await stage(rig, other, txnId, { ttlSeconds: 5 });
    await rig.engine(other).keepAlive({ ...lease, ttlSeconds: 60 });
    await rig.clock.advance(20_000);
    expect(await decide(rig, leader, txnId, "commit")).toBe("commit");
    expect(await shown(rig, other)).toBe(txnId);
  });

  test.each(["ack", "nack"] as const)(
    "an %s decides for a message sent on another island",
    async (verb) => {
      const rig = await Islands.bootstrapped({ servers: ["a1", "b1"], witness: true });
      const [from, to] = [rig.engine("b1").queues, rig.engine("a1").queues];
      const txnId = rig.txnId();
      await from.enqueue({ queue: "in" }, Buffer.from("order"));
      const request = { queue: "in", owner: "test", txnId, txnBound: true, withState: true };
      const deliveries = await rig.run(from.dequeue(request));
      await rig.run(to.enqueue({ queue: "out", txnId }, Buffer.from("receipt")));
      expect((await to.stats({ queue: "out" })).available).toBe(false);
      await rig.run<unknown>(from[verb]({ ...deliveries[0] }));
      const available = [await from.stats({ queue: "in" }), await to.stats({ queue: "out" })];
      expect(available.map((one) => one.available)).toEqual([verb === "nack", verb === "ack"]);
    },
  );

  test.each(["leader", "other"] as const)(
    "a message sent at the %s waits as long as a lease elsewhere lasts",
    async (who) => {
      const rig = await Islands.bootstrapped({
        servers: ["a1", "b1"],
        engine: { defaultTtlSeconds: 5 },
      });
      const { leader, other } = await roles(rig);
      const [sender, holder] = who === "leader" ? [leader, other] : [other, leader];
      const [txnId, abandoned] = [rig.txnId(), rig.txnId()];
      const { queues, transactions } = rig.engine(sender);
      await stage(rig, holder, txnId, { ttlSeconds: 40 });
      for (const id of [txnId, abandoned])
        await rig.run(queues.enqueue({ queue: "out", txnId: id }, Buffer.from("x")));
      await rig.clock.advance(30_000);
      expect((await transactions.list({})).transactions).toMatchObject([{ txnId, inDoubt: false }]);
      expect(await decide(rig, holder, txnId, "commit")).toBe("commit");
      expect((await queues.stats({ queue: "out" })).available).toBe(true);
    },
  );

  test("a bound delivery goes to nobody else until the outcome is known", async () => {
    const rig = await Islands.bootstrapped({ servers: ["a1", "b1"] });
    const { queues } = rig.engine("b1");
    await queues.enqueue({ queue: "in" }, Buffer.from("order"));
    const bound = { txnId: rig.txnId(), txnBound: true, visibilityTimeoutSeconds: 5 };
    await rig.run(queues.dequeue({ queue: "in", owner: "test", ...bound }));
    rig.abort("a1");
    const again = (waitSeconds: number) =>
      queues.dequeue({ queue: "in", owner: "next", waitSeconds });
    await expect(rig.run(again(30))).rejects.toMatchObject({ code: "waiting" });
    await rig.run(rig.start("a1"));
    expect(await rig.run(again(60))).toMatchObject([{ attempts: 2 }]);
  });
});
