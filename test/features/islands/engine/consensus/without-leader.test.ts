/**
 * Islands go on while their leader is lost, and a frozen participant delays nobody for long. The
 * settings are those of a real server, so that no election helps. Times are on the manual clock.
 */
import { describe, expect, test } from "vitest";
import { StoreFailure } from "../../../../../src/ports/store.ts";
import { callWith } from "../../../../support/callers.ts";
import {
  asServer,
  hashOf,
  Islands,
  type IslandsOptions,
  witnessUrl,
} from "../../../../support/islands.ts";
import { decide, participant, shown, stage, stateOrCode } from "./steps.ts";

const tuned = { timeoutMs: 5_000, attempts: 4, baseDelayMs: 100, multiplier: 2, maxDelayMs: 2_000 };
const fanOut = { ...tuned, clientWaitMs: 2_000 };
const never = () => new Promise<void>(() => {});

/** Two islands get a witness. With two islands, `one` and `two` are the same. */
async function cluster(size = 3, options: Partial<IslandsOptions> = {}) {
  const servers = ["a1", "b1", "c1", "d1", "e1"].slice(0, size);
  const real = { leaseMs: 15_000, island: () => ({ fanOut }), witness: size === 2 };
  const fixture = await Islands.bootstrapped({ servers, ...real, ...options });
  const leader = await fixture.elected();
  const [one = "", two = one, three = ""] = servers.filter((name) => name !== leader);
  const { config } = await fixture.engine(one).islands.status({});
  const txnId = fixture.txnId();
  const request = { txnId, state: "commit", clusterId: config?.clusterId };
  const commit = (server: string, more = {}) =>
    stateOrCode(fixture, fixture.engine(server).transactions.decide({ ...request, ...more }));
  const isolate = (name: string): void => {
    for (const other of servers) if (other !== name) fixture.cut(name, other);
  };
  const msOf = async (work: () => Promise<unknown>): Promise<number> => {
    const startMs = fixture.clock.monotonicMs();
    await work();
    return fixture.clock.monotonicMs() - startMs;
  };
  const stageOn = async (...names: string[]): Promise<void> => {
    for (const name of new Set(names)) await stage(fixture, name, txnId);
  };
  const shownOn = (...names: string[]) => Promise.all(names.map((name) => shown(fixture, name)));
  const untilShown = (...names: string[]) =>
    msOf(() => fixture.until(async () => (await shownOn(...names)).every((by) => by === txnId)));
  const steps = { commit, isolate, msOf, stageOn, shownOn, untilShown };
  return { fixture, leader, one, two, three, config, txnId, request, ...steps };
}

type Cluster = Awaited<ReturnType<typeof cluster>>;

/** Each with the longest time that a transaction of the other islands may take. */
const faults: Record<string, readonly [number, (cluster: Cluster) => void]> = {
  "is killed": [100, ({ fixture, leader }) => fixture.abort(leader)],
  "is frozen": [1_500, ({ isolate, leader }) => isolate(leader)],
  "cannot call the others": [
    1_500,
    ({ fixture, leader }) => {
      fixture.intercept = ({ from }) => (from === leader ? never() : undefined);
    },
  ],
  "has a full disk": [
    100,
    ({ fixture, leader }) => {
      fixture.store(leader).apply = () => Promise.reject(new StoreFailure("full", "no space"));
    },
  ],
  "has a disk that hangs": [
    1_500,
    ({ fixture, leader }) => {
      fixture.store(leader).apply = () => new Promise(() => {});
    },
  ],
};

describe.each([3, 2])("%i islands", (size) => {
  test.each(Object.entries(faults))("commit while the leader %s", async (_, [msMax, begin]) => {
    const all = await cluster(size);
    const { one, two, txnId, commit, msOf, stageOn, shownOn } = all;
    begin(all);
    const ms = await msOf(async () => {
      await stageOn(one, two);
      expect(await commit(one)).toBe("commit");
    });
    expect(await shownOn(one, two)).toEqual([txnId, txnId]);
    expect(ms).toBeLessThan(msMax);
  });
});

describe("while the leader is lost", () => {
  test("busy islands notice it together, and two of five may be frozen", async () => {
    const { fixture, leader, one, two, three, txnId, ...steps } = await cluster(5);
    const rest = fixture.running.filter((name) => ![leader, three].includes(name));
    for (const name of rest) await stage(fixture, name, fixture.txnId(), { key: "earlier" });
    for (const name of [leader, three]) steps.isolate(name);
    const ms = await steps.msOf(async () => {
      await steps.stageOn(...rest);
      expect(await steps.commit(one)).toBe("commit");
    });
    expect(await steps.shownOn(one, two)).toEqual([txnId, txnId]);
    expect(ms).toBeLessThan(2_000);
  });

  test("calls that name no cluster are refused, and so is a stale term", async () => {
    const { fixture, leader, one, config, txnId, stageOn } = await cluster();
    await stageOn(one);
    fixture.abort(leader);
    expect(await decide(fixture, one, txnId, "commit")).toBe("tc_not_leader");
    const stale = { txnId, tcTerm: 77, participants: [participant(one)] };
    for (const more of [{}, { clusterId: config?.clusterId }, { targetBackendHash: hashOf(one) }]) {
      const applying = fixture.engine(one).transactions.apply("commit", { ...stale, ...more });
      expect(await stateOrCode(fixture, applying)).toBe("tc_term_stale");
    }
    expect(await shown(fixture, one)).toBe("held");
  });

  test("between two terms, the fan-out carries the last one", async () => {
    const { fixture, leader, one, txnId, commit, stageOn } = await cluster(2);
    const term = fixture.node(one).liveLeader()?.term;
    fixture.abort(leader);
    await fixture.until(() => fixture.node(one).liveLeader() === undefined);
    await stageOn(one);
    expect(await decide(fixture, one, txnId, "commit")).toBe("tc_unavailable");
    expect(await commit(one, { participants: [participant(leader)] })).toBe("txn_fanout_failed");
    expect(fixture.calls.findLast(({ name }) => name === "txn.commit")?.request).toMatchObject({
      tcTerm: term,
    });
  });

  test("without a majority nothing is staged or decided", async () => {
    const { fixture, leader, one, two, commit, stageOn } = await cluster();
    await stageOn(one);
    for (const name of [leader, two]) fixture.abort(name);
    const late = stage(fixture, one, fixture.txnId(), { key: "late" });
    await expect(late).rejects.toMatchObject({ code: "tc_unavailable" });
    expect(await commit(one)).toBe("tc_unavailable");
    expect([await shown(fixture, one), await shown(fixture, one, "late")]).toEqual([
      "held",
      undefined,
    ]);
  });

  test("a server that has left coordinates nothing", async () => {
    const { fixture, one, commit, stageOn } = await cluster();
    await stageOn(one);
    await fixture.run(fixture.node(one).leave({}, asServer(one)));
    expect(await commit(one)).toBe("tc_unavailable");
  });

  test("nothing joins a transaction that was decided without this island", async () => {
    const { fixture, leader, one, two, txnId, commit, stageOn } = await cluster();
    const lease = await fixture.engine(two).acquire({ key: "k", owner: "test", txnId });
    await stageOn(one);
    fixture.intercept = ({ to }) => (to === two ? never() : undefined);
    expect(await commit(one)).toBe("commit");
    fixture.abort(leader);
    const update = fixture.run(fixture.engine(two).update(lease, Buffer.from("{}")));
    await expect(update).rejects.toMatchObject({ code: "txn_conflict" });
    expect(await shown(fixture, two)).toBeUndefined();
  });

  test("joining and deciding still take rights on the other islands", async () => {
    const { fixture, leader, one, two, txnId } = await cluster();
    const team = callWith({ team: "rw" });
    const take = (key: string) =>
      fixture.engine(two).acquire({ namespace: "team", key, owner: "test", txnId }, team);
    const early = await take("early");
    const late = await take("late");
    fixture.abort(leader);
    await fixture.run(fixture.engine(two).update(early, Buffer.from("{}"), team));
    await stage(fixture, one, txnId);
    const forbidden = { code: "namespace_forbidden" };
    await expect(fixture.run(fixture.engine(two).release(early, team))).rejects.toMatchObject(
      forbidden,
    );
    const other = callWith({ team: "rw" });
    const stranger = { caller: other.caller && { ...other.caller, identity: "CN=stranger" } };
    const update = fixture.engine(two).update(late, Buffer.from("{}"), stranger);
    await expect(fixture.run(update)).rejects.toMatchObject(forbidden);
    expect(await shown(fixture, one)).toBe("held");
  });

  test.each(["ack", "nack"] as const)("an %s decides for another island", async (verb) => {
    const { fixture, leader, one, two, txnId } = await cluster();
    const from = fixture.engine(one).queues;
    const to = fixture.engine(two).queues;
    fixture.abort(leader);
    await from.enqueue({ queue: "in" }, Buffer.from("order"));
    const request = { queue: "in", owner: "test", txnId, txnBound: true, withState: true };
    const [delivery] = await fixture.run(from.dequeue(request));
    await fixture.run(to.enqueue({ queue: "out", txnId }, Buffer.from("receipt")));
    await fixture.run<unknown>(from[verb]({ ...delivery }));
    const stats = [await from.stats({ queue: "in" }), await to.stats({ queue: "out" })];
    expect(stats.map(({ available }) => available)).toEqual([verb === "nack", verb === "ack"]);
  });

  test("a lease on another island keeps a commit in time", async () => {
    const { fixture, leader, one, two, txnId, commit, stageOn } = await cluster(3, {
      engine: { defaultTtlSeconds: 2 },
    });
    await fixture.run(
      fixture.engine(one).queues.enqueue({ queue: "out", txnId }, Buffer.from("x")),
    );
    await stageOn(two);
    fixture.abort(leader);
    await fixture.clock.advance(8_000);
    expect(await commit(one)).toBe("commit");
  });

  test("a promise to the frozen leader does not make a commit wait for it", async () => {
    const { fixture, leader, one, two, config, txnId, ...steps } = await cluster();
    await steps.stageOn(one);
    const { storeId } = config?.voters.find((voter) => voter.backendHash === hashOf(two)) ?? {};
    const votes = [{ txnId, ballot: [1, "00000000000000ff"] as const }];
    await fixture.engine(two).islands.vote({ storeId, epoch: config?.epoch, votes });
    steps.isolate(leader);
    const ms = await steps.msOf(async () => expect(await steps.commit(one)).toBe("commit"));
    expect(ms).toBeLessThan(2_000);
  });

  test("what the leader has decided is applied, although nobody asks", async () => {
    const island = () => ({ fanOut, beforeFanOut: never });
    const { fixture, leader, one, two, request, ...steps } = await cluster(3, { island });
    await steps.stageOn(leader, one, two);
    void fixture.engine(leader).transactions.decide(request);
    await fixture.clock.advance(10);
    expect(await steps.shownOn(leader, one)).toEqual([request.txnId, "held"]);
    fixture.abort(leader);
    expect(await steps.untilShown(one, two)).toBeLessThan(1_000);
  });

  test("what an island has decided before it died too is applied", async () => {
    const island = () => ({ fanOut, beforeFanOut: never });
    const { fixture, leader, one, two, three, request, ...steps } = await cluster(5, { island });
    fixture.abort(leader);
    await steps.stageOn(one, two, three);
    void fixture.engine(one).transactions.decide(request);
    await fixture.clock.advance(10);
    expect(await steps.shownOn(one, two)).toEqual([request.txnId, "held"]);
    fixture.abort(one);
    expect(await steps.untilShown(two, three)).toBeLessThan(1_200);
  });

  test("the voters may change meanwhile", async () => {
    const { fixture, leader, one, two, txnId, commit, stageOn, shownOn } = await cluster();
    fixture.intercept = ({ from, to }) => (from === two && to === leader ? never() : undefined);
    await stageOn(one, two);
    const islands = [one, two].map((name) => ({ backendHash: hashOf(name) }));
    const voters = [...islands, { store: witnessUrl }];
    const change = fixture.engine(leader).islands.nameVoters({ voters });
    await fixture.until(async () => (await commit(two)) === "commit");
    await fixture.run(change);
    fixture.abort(leader);
    expect(await commit(one, { state: "rollback" })).toBe("txn_conflict");
    expect(await shownOn(one, two)).toEqual([txnId, txnId]);
  });
});

describe("with a cut link to the leader", () => {
  test("an island applies what the leader commits without knowing of it", async () => {
    const { fixture, leader, one, two, commit, stageOn, untilShown } = await cluster();
    fixture.cut(leader, two);
    await stageOn(one, two);
    expect(await commit(one)).toBe("commit");
    expect(await untilShown(two)).toBeLessThan(1_200);
  });

  test("an island enlists when the link is back", async () => {
    const { fixture, leader, two, txnId, commit, stageOn } = await cluster();
    fixture.cut(leader, two);
    await stageOn(two);
    fixture.heal();
    await fixture.clock.advance(7_000);
    expect(await commit(leader)).toBe("commit");
    expect(await shown(fixture, two)).toBe(txnId);
  });
});

describe("a frozen participant", () => {
  test.each([
    ["two", "leader"],
    ["two", "one"],
    ["leader", "one"],
  ] as const)("(%s) delays the answer at the %s by 3 s at most", async (frozen, asked) => {
    const all = await cluster();
    const { fixture, request, isolate, msOf, stageOn, untilShown } = all;
    await stageOn(all[frozen], all[asked]);
    isolate(all[frozen]);
    const participants = [participant(all[frozen])];
    const { transactions } = fixture.engine(all[asked]);
    const commit = () => fixture.run(transactions.decide({ ...request, participants }));
    const ms = await msOf(() => expect(commit()).rejects.toThrow("is committed, but not yet"));
    expect(ms).toBeLessThanOrEqual(3_000);
    fixture.heal();
    await untilShown(all[frozen]);
    await fixture.until(async () => (await transactions.list({})).transactions.length === 0);
  });

  test("gets no more calls when clients repeat the commit", async () => {
    const { fixture, leader, two, commit, isolate, stageOn } = await cluster();
    await stageOn(leader, two);
    isolate(two);
    for (const _ of [1, 2]) {
      const repeated = await Promise.all([commit(leader), commit(leader), commit(leader)]);
      expect(new Set(repeated)).toEqual(new Set(["txn_fanout_failed"]));
    }
    const sent = fixture.calls.filter(({ name }) => name === "txn.commit");
    expect(sent.length).toBeLessThanOrEqual(3);
  });

  test("is awaited as the settings say; not so through another island", async () => {
    const { fixture, leader, one, two, commit, isolate, msOf, stageOn } = await cluster(3, {
      island: (name) => ({ fanOut: name === "a1" ? tuned : fanOut }),
    });
    expect(leader).toBe("a1");
    await stageOn(one, two);
    isolate(two);
    const failsAt = (name: string) =>
      msOf(async () => expect(await commit(name)).toBe("txn_fanout_failed"));
    expect(await failsAt(one)).toBeLessThanOrEqual(3_000);
    expect(await failsAt(leader)).toBeGreaterThan(20_000);
    expect(fixture.logs.filter(({ event }) => event === "txn.tc.leaderless")).toEqual([]);
  });

  test.each(["leader", "one"] as const)("keeps no expired key at the %s", async (who) => {
    const all = await cluster();
    const { fixture, two, txnId, isolate, msOf } = all;
    for (const name of [all[who], two]) await stage(fixture, name, txnId, { ttlSeconds: 2 });
    isolate(two);
    await fixture.clock.advance(3_000);
    const next = () => fixture.run(fixture.engine(all[who]).acquire({ key: "k", owner: "next" }));
    expect(await msOf(next)).toBeLessThan(500);
  });
});

describe("probes", () => {
  test.each([300, 700])("leave a leader in charge that is %i ms away", async (roundTripMs) => {
    const { fixture, leader, one, two, commit } = await cluster();
    for (const from of fixture.running) {
      for (const to of fixture.running) fixture.delay(from, to, roundTripMs / 2);
    }
    const transfer = async (state: string): Promise<void> => {
      const txnId = fixture.txnId();
      for (const name of [leader, one, two]) await stage(fixture, name, txnId);
      expect(await commit(one, { txnId, state })).toBe(state);
    };
    // The first probes measure the round trip.
    if (roundTripMs > 500) await transfer("commit").then(() => fixture.clock.advance(6_000));
    fixture.logs.length = 0;
    for (const state of ["commit", "rollback", "commit"]) await transfer(state);
    expect(fixture.logs.filter(({ event }) => /suspected|leaderless/.test(event))).toEqual([]);
  });

  test("are logged once for a dead leader, and end when the island is idle", async () => {
    const { fixture, leader, one, commit, stageOn } = await cluster();
    const callsIn = async (ms: number): Promise<number> => {
      fixture.calls.length = 0;
      await fixture.clock.advance(ms);
      const probes = fixture.calls.filter(({ name }) => name === "tc.standing");
      return probes.filter(({ from, to }) => from === one && to === leader).length;
    };
    await stageOn(one);
    await commit(one);
    expect(await callsIn(10_000)).toBeGreaterThan(20);
    await fixture.clock.advance(25_000);
    // The membership reconciler makes the same call every 5 s.
    expect(await callsIn(10_000)).toBeLessThanOrEqual(3);
    await stage(fixture, one, fixture.txnId());
    fixture.abort(leader);
    await fixture.clock.advance(10_000);
    const logged = fixture.logs.filter(({ event }) => event.startsWith("tc.peer."));
    expect(logged).toMatchObject([{ server: one, event: "tc.peer.suspected" }]);
  });
});
