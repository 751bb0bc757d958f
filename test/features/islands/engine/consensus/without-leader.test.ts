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
  const rig = await Islands.bootstrapped({ servers, ...real, ...options });
  const leader = await rig.elected();
  const [one = "", two = one, three = ""] = servers.filter((name) => name !== leader);
  const { config } = await rig.engine(one).islands.status({});
  const txnId = rig.txnId();
  const request = { txnId, state: "commit", clusterId: config?.clusterId };
  const commit = (server: string, more = {}) =>
    stateOrCode(rig, rig.engine(server).transactions.decide({ ...request, ...more }));
  const isolate = (name: string): void => {
    for (const other of servers) if (other !== name) rig.cut(name, other);
  };
  const msOf = async (work: () => Promise<unknown>): Promise<number> => {
    const startMs = rig.clock.monotonicMs();
    await work();
    return rig.clock.monotonicMs() - startMs;
  };
  const stageOn = async (...names: string[]): Promise<void> => {
    for (const name of new Set(names)) await stage(rig, name, txnId);
  };
  const shownOn = (...names: string[]) => Promise.all(names.map((name) => shown(rig, name)));
  const untilShown = (...names: string[]) =>
    msOf(() => rig.until(async () => (await shownOn(...names)).every((by) => by === txnId)));
  const steps = { commit, isolate, msOf, stageOn, shownOn, untilShown };
  return { rig, leader, one, two, three, config, txnId, request, ...steps };
}

type Cluster = Awaited<ReturnType<typeof cluster>>;

/** Each with the longest time that a transaction of the other islands may take. */
const faults: Record<string, readonly [number, (cluster: Cluster) => void]> = {
  "is killed": [100, ({ rig, leader }) => rig.abort(leader)],
  "is frozen": [1_500, ({ isolate, leader }) => isolate(leader)],
  "cannot call the others": [
    1_500,
    ({ rig, leader }) => {
      rig.intercept = ({ from }) => (from === leader ? never() : undefined);
    },
  ],
  "has a full disk": [
    100,
    ({ rig, leader }) => {
      rig.store(leader).apply = () => Promise.reject(new StoreFailure("full", "no space"));
    },
  ],
  "has a disk that hangs": [
    1_500,
    ({ rig, leader }) => {
      rig.store(leader).apply = () => new Promise(() => {});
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
    const { rig, leader, one, two, three, txnId, ...steps } = await cluster(5);
    const rest = rig.running.filter((name) => ![leader, three].includes(name));
    for (const name of rest) await stage(rig, name, rig.txnId(), { key: "earlier" });
    for (const name of [leader, three]) steps.isolate(name);
    const ms = await steps.msOf(async () => {
      await steps.stageOn(...rest);
      expect(await steps.commit(one)).toBe("commit");
    });
    expect(await steps.shownOn(one, two)).toEqual([txnId, txnId]);
    expect(ms).toBeLessThan(2_000);
  });

  test("calls that name no cluster are refused, and so is a stale term", async () => {
    const { rig, leader, one, config, txnId, stageOn } = await cluster();
    await stageOn(one);
    rig.abort(leader);
    expect(await decide(rig, one, txnId, "commit")).toBe("tc_not_leader");
    const stale = { txnId, tcTerm: 77, participants: [participant(one)] };
    for (const more of [{}, { clusterId: config?.clusterId }, { targetBackendHash: hashOf(one) }]) {
      const applying = rig.engine(one).transactions.apply("commit", { ...stale, ...more });
      expect(await stateOrCode(rig, applying)).toBe("tc_term_stale");
    }
    expect(await shown(rig, one)).toBe("held");
  });

  test("between two terms, the fan-out carries the last one", async () => {
    const { rig, leader, one, txnId, commit, stageOn } = await cluster(2);
    const term = rig.node(one).liveLeader()?.term;
    rig.abort(leader);
    await rig.until(() => rig.node(one).liveLeader() === undefined);
    await stageOn(one);
    expect(await decide(rig, one, txnId, "commit")).toBe("tc_unavailable");
    expect(await commit(one, { participants: [participant(leader)] })).toBe("txn_fanout_failed");
    expect(rig.calls.findLast(({ name }) => name === "txn.commit")?.request).toMatchObject({
      tcTerm: term,
    });
  });

  test("without a majority nothing is staged or decided", async () => {
    const { rig, leader, one, two, commit, stageOn } = await cluster();
    await stageOn(one);
    for (const name of [leader, two]) rig.abort(name);
    const late = stage(rig, one, rig.txnId(), { key: "late" });
    await expect(late).rejects.toMatchObject({ code: "tc_unavailable" });
    expect(await commit(one)).toBe("tc_unavailable");
    expect([await shown(rig, one), await shown(rig, one, "late")]).toEqual(["held", undefined]);
  });

  test("a server that has left coordinates nothing", async () => {
    const { rig, one, commit, stageOn } = await cluster();
    await stageOn(one);
    await rig.run(rig.node(one).leave({}, asServer(one)));
    expect(await commit(one)).toBe("tc_unavailable");
  });

  test("nothing joins a transaction that was decided without this island", async () => {
    const { rig, leader, one, two, txnId, commit, stageOn } = await cluster();
    const lease = await rig.engine(two).acquire({ key: "k", owner: "test", txnId });
    await stageOn(one);
    rig.intercept = ({ to }) => (to === two ? never() : undefined);
    expect(await commit(one)).toBe("commit");
    rig.abort(leader);
    const update = rig.run(rig.engine(two).update(lease, Buffer.from("{}")));
    await expect(update).rejects.toMatchObject({ code: "txn_conflict" });
    expect(await shown(rig, two)).toBeUndefined();
  });

  test("joining and deciding still take rights on the other islands", async () => {
    const { rig, leader, one, two, txnId } = await cluster();
    const team = callWith({ team: "rw" });
    const take = (key: string) =>
      rig.engine(two).acquire({ namespace: "team", key, owner: "test", txnId }, team);
    const [early, late] = [await take("early"), await take("late")];
    rig.abort(leader);
    await rig.run(rig.engine(two).update(early, Buffer.from("{}"), team));
    await stage(rig, one, txnId);
    const forbidden = { code: "namespace_forbidden" };
    await expect(rig.run(rig.engine(two).release(early, team))).rejects.toMatchObject(forbidden);
    const other = callWith({ team: "rw" });
    const stranger = { caller: other.caller && { ...other.caller, identity: "CN=stranger" } };
    const update = rig.engine(two).update(late, Buffer.from("{}"), stranger);
    await expect(rig.run(update)).rejects.toMatchObject(forbidden);
    expect(await shown(rig, one)).toBe("held");
  });

  test.each(["ack", "nack"] as const)("an %s decides for another island", async (verb) => {
    const { rig, leader, one, two, txnId } = await cluster();
    const [from, to] = [rig.engine(one).queues, rig.engine(two).queues];
    rig.abort(leader);
    await from.enqueue({ queue: "in" }, Buffer.from("order"));
    const request = { queue: "in", owner: "test", txnId, txnBound: true, withState: true };
    const [delivery] = await rig.run(from.dequeue(request));
    await rig.run(to.enqueue({ queue: "out", txnId }, Buffer.from("receipt")));
    await rig.run<unknown>(from[verb]({ ...delivery }));
    const stats = [await from.stats({ queue: "in" }), await to.stats({ queue: "out" })];
    expect(stats.map(({ available }) => available)).toEqual([verb === "nack", verb === "ack"]);
  });

  test("a lease on another island keeps a commit in time", async () => {
    const { rig, leader, one, two, txnId, commit, stageOn } = await cluster(3, {
      engine: { defaultTtlSeconds: 2 },
    });
    await rig.run(rig.engine(one).queues.enqueue({ queue: "out", txnId }, Buffer.from("x")));
    await stageOn(two);
    rig.abort(leader);
    await rig.clock.advance(8_000);
    expect(await commit(one)).toBe("commit");
  });

  test("a promise to the frozen leader does not make a commit wait for it", async () => {
    const { rig, leader, one, two, config, txnId, ...steps } = await cluster();
    await steps.stageOn(one);
    const { storeId } = config?.voters.find((voter) => voter.backendHash === hashOf(two)) ?? {};
    const votes = [{ txnId, ballot: [1, "00000000000000ff"] as const }];
    await rig.engine(two).islands.vote({ storeId, epoch: config?.epoch, votes });
    steps.isolate(leader);
    const ms = await steps.msOf(async () => expect(await steps.commit(one)).toBe("commit"));
    expect(ms).toBeLessThan(2_000);
  });

  test("what the leader has decided is applied, although nobody asks", async () => {
    const island = () => ({ fanOut, beforeFanOut: never });
    const { rig, leader, one, two, request, ...steps } = await cluster(3, { island });
    await steps.stageOn(leader, one, two);
    void rig.engine(leader).transactions.decide(request);
    await rig.clock.advance(10);
    expect(await steps.shownOn(leader, one)).toEqual([request.txnId, "held"]);
    rig.abort(leader);
    expect(await steps.untilShown(one, two)).toBeLessThan(1_000);
  });

  test("what an island has decided before it died too is applied", async () => {
    const island = () => ({ fanOut, beforeFanOut: never });
    const { rig, leader, one, two, three, request, ...steps } = await cluster(5, { island });
    rig.abort(leader);
    await steps.stageOn(one, two, three);
    void rig.engine(one).transactions.decide(request);
    await rig.clock.advance(10);
    expect(await steps.shownOn(one, two)).toEqual([request.txnId, "held"]);
    rig.abort(one);
    expect(await steps.untilShown(two, three)).toBeLessThan(1_200);
  });

  test("the voters may change meanwhile", async () => {
    const { rig, leader, one, two, txnId, commit, stageOn, shownOn } = await cluster();
    rig.intercept = ({ from, to }) => (from === two && to === leader ? never() : undefined);
    await stageOn(one, two);
    const islands = [one, two].map((name) => ({ backendHash: hashOf(name) }));
    const voters = [...islands, { store: witnessUrl }];
    const change = rig.engine(leader).islands.nameVoters({ voters });
    await rig.until(async () => (await commit(two)) === "commit");
    await rig.run(change);
    rig.abort(leader);
    expect(await commit(one, { state: "rollback" })).toBe("txn_conflict");
    expect(await shownOn(one, two)).toEqual([txnId, txnId]);
  });
});

describe("with a cut link to the leader", () => {
  test("an island applies what the leader commits without knowing of it", async () => {
    const { rig, leader, one, two, commit, stageOn, untilShown } = await cluster();
    rig.cut(leader, two);
    await stageOn(one, two);
    expect(await commit(one)).toBe("commit");
    expect(await untilShown(two)).toBeLessThan(1_200);
  });

  test("an island enlists when the link is back", async () => {
    const { rig, leader, two, txnId, commit, stageOn } = await cluster();
    rig.cut(leader, two);
    await stageOn(two);
    rig.heal();
    await rig.clock.advance(7_000);
    expect(await commit(leader)).toBe("commit");
    expect(await shown(rig, two)).toBe(txnId);
  });
});

describe("a frozen participant", () => {
  test.each([
    ["two", "leader"],
    ["two", "one"],
    ["leader", "one"],
  ] as const)("(%s) delays the answer at the %s by 3 s at most", async (frozen, asked) => {
    const all = await cluster();
    const { rig, request, isolate, msOf, stageOn, untilShown } = all;
    await stageOn(all[frozen], all[asked]);
    isolate(all[frozen]);
    const participants = [participant(all[frozen])];
    const { transactions } = rig.engine(all[asked]);
    const commit = () => rig.run(transactions.decide({ ...request, participants }));
    const ms = await msOf(() => expect(commit()).rejects.toThrow("is committed, but not yet"));
    expect(ms).toBeLessThanOrEqual(3_000);
    rig.heal();
    await untilShown(all[frozen]);
    await rig.until(async () => (await transactions.list({})).transactions.length === 0);
  });

  test("gets no more calls when clients repeat the commit", async () => {
    const { rig, leader, two, commit, isolate, stageOn } = await cluster();
    await stageOn(leader, two);
    isolate(two);
    for (const _ of [1, 2]) {
      const repeated = await Promise.all([commit(leader), commit(leader), commit(leader)]);
      expect(new Set(repeated)).toEqual(new Set(["txn_fanout_failed"]));
    }
    const sent = rig.calls.filter(({ name }) => name === "txn.commit");
    expect(sent.length).toBeLessThanOrEqual(3);
  });

  test("is awaited as the settings say; not so through another island", async () => {
    const { rig, leader, one, two, commit, isolate, msOf, stageOn } = await cluster(3, {
      island: (name) => ({ fanOut: name === "a1" ? tuned : fanOut }),
    });
    expect(leader).toBe("a1");
    await stageOn(one, two);
    isolate(two);
    const failsAt = (name: string) =>
      msOf(async () => expect(await commit(name)).toBe("txn_fanout_failed"));
    expect(await failsAt(one)).toBeLessThanOrEqual(3_000);
    expect(await failsAt(leader)).toBeGreaterThan(20_000);
    expect(rig.logs.filter(({ event }) => event === "txn.tc.leaderless")).toEqual([]);
  });

  test.each(["leader", "one"] as const)("keeps no expired key at the %s", async (who) => {
    const all = await cluster();
    const { rig, two, txnId, isolate, msOf } = all;
    for (const name of [all[who], two]) await stage(rig, name, txnId, { ttlSeconds: 2 });
    isolate(two);
    await rig.clock.advance(3_000);
    const next = () => rig.run(rig.engine(all[who]).acquire({ key: "k", owner: "next" }));
    expect(await msOf(next)).toBeLessThan(500);
  });
});

describe("probes", () => {
  test.each([300, 700])("leave a leader in charge that is %i ms away", async (roundTripMs) => {
    const { rig, leader, one, two, commit } = await cluster();
    for (const from of rig.running) {
      for (const to of rig.running) rig.delay(from, to, roundTripMs / 2);
    }
    const transfer = async (state: string): Promise<void> => {
      const txnId = rig.txnId();
      for (const name of [leader, one, two]) await stage(rig, name, txnId);
      expect(await commit(one, { txnId, state })).toBe(state);
    };
    // The first probes measure the round trip.
    if (roundTripMs > 500) await transfer("commit").then(() => rig.clock.advance(6_000));
    rig.logs.length = 0;
    for (const state of ["commit", "rollback", "commit"]) await transfer(state);
    expect(rig.logs.filter(({ event }) => /suspected|leaderless/.test(event))).toEqual([]);
  });

  test("are logged once for a dead leader, and end when the island is idle", async () => {
    const { rig, leader, one, commit, stageOn } = await cluster();
    const callsIn = async (ms: number): Promise<number> => {
      rig.calls.length = 0;
      await rig.clock.advance(ms);
      const probes = rig.calls.filter(({ name }) => name === "tc.standing");
      return probes.filter(({ from, to }) => from === one && to === leader).length;
    };
    await stageOn(one);
    await commit(one);
    expect(await callsIn(10_000)).toBeGreaterThan(20);
    await rig.clock.advance(25_000);
    // The membership reconciler makes the same call every 5 s.
    expect(await callsIn(10_000)).toBeLessThanOrEqual(3);
    await stage(rig, one, rig.txnId());
    rig.abort(leader);
    await rig.clock.advance(10_000);
    const logged = rig.logs.filter(({ event }) => event.startsWith("tc.peer."));
    expect(logged).toMatchObject([{ server: one, event: "tc.peer.suspected" }]);
  });
});
