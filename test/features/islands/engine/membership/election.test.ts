/** Who leads, and when nobody does. Leases last 2 s, memberships 6 s. */
import { expect, test } from "vitest";
import { StoreFailure } from "../../../../../src/ports/store.ts";
import { asServer, endpointOf, Islands } from "../../../../support/islands.ts";
import { eventsOf, staged, termOf, three, versions } from "./cluster-helpers.ts";

/** Keeps the members, and loses the calls of the election. */
function muteElection(rig: Islands): void {
  rig.intercept = ({ name }) => {
    if (name.startsWith("tc.lease.") || name === "tc.leader") throw new Error("lost");
  };
}

test("a lone server leads before it serves, and in a higher term after each restart", async () => {
  const rig = new Islands({ servers: ["a1"], join: () => [] });
  for (const term of [1, 2]) {
    await rig.start("a1", { passive: true });
    await rig.takeOver("a1");
    expect(rig.node("a1").liveLeader()).toMatchObject({ term, isSelf: true });
    rig.abort("a1");
  }
});

test("a leader keeps leading for as long as nothing fails", async () => {
  const rig = await Islands.bootstrapped({ servers: ["a1", "a2", "b1"] });
  const [leader, logs, writes] = [rig.leader(), rig.logs.length, rig.store("b1").applies];
  for (let ms = 0; ms < 20_000; ms += 250) {
    await rig.clock.advance(250);
    expect(rig.leader()).toBe(leader);
  }
  expect(rig.logs.slice(logs)).toEqual([]);
  expect(rig.store("b1").applies).toBe(writes);
});

test("a dead leader is named until its lease ends, and replaced soon after", async () => {
  const rig = await Islands.bootstrapped({ servers: three, leaseMs: 15_000 });
  const leader = await rig.elected();
  const [one = "", other = ""] = three.filter((name) => name !== leader);
  const { term = 0, expiresAtMs = 0 } = rig.node(one).liveLeader() ?? {};
  for (const name of [one, other]) rig.cut(leader, name);
  rig.abort(leader);
  await rig.clock.advance(expiresAtMs - rig.clock.wallMs() - 1);
  expect(rig.node(one).liveLeader()?.endpoint).toBe(endpointOf(leader));
  await rig.clock.advance(1);
  expect(rig.node(one).liveLeader()).toBeUndefined();
  expect(await rig.node(one).leader()).toMatchObject({ leaderId: `node-${leader}`, term });
  expect(termOf(rig, await rig.elected([one, other], 6_000))).toBe(term + 1);
});

test("a lease counts from the start of its round, and ends even if the loop hangs", async () => {
  let isHanging = false;
  const beforeRenewRound = () => (isHanging ? new Promise<void>(() => {}) : Promise.resolve());
  const rig = await Islands.bootstrapped({ servers: three, hooks: () => ({ beforeRenewRound }) });
  const leader = await rig.elected();
  for (const name of three) rig.delay(name, leader, 300);
  await rig.clock.advance(3_000);
  isHanging = true;
  await rig.clock.advance(400);
  const askedAtMs = rig.calls.findLast(({ name }) => name === "tc.lease.renew")?.atMs ?? 0;
  await rig.clock.advance(askedAtMs + 1_999 - rig.clock.wallMs());
  expect(rig.node(leader).liveLeader()?.isSelf).toBe(true);
  rig.clock.work(1);
  expect(rig.node(leader).liveLeader()).toBeUndefined();
  await rig.clock.advance(1);
  expect(eventsOf(rig, "tc.leader.stepped_down", leader).at(-1)?.fields).toMatchObject({
    reason: "the lease ran out",
  });
});

test("peers that each take half a round still elect", async () => {
  const servers = [...three, "d1", "e1"];
  const rig = await Islands.bootstrapped({ servers });
  const leader = await rig.elected();
  for (const from of servers) for (const to of servers) rig.delay(from, to, 300);
  rig.abort(leader);
  const next = await rig.elected(rig.running, 20_000);
  const term = termOf(rig, next);
  await rig.clock.advance(6_000);
  expect([rig.leader(), termOf(rig, next)]).toEqual([next, term]);
});

test("without a quorum candidacies become rare, and the terms do not grow", async () => {
  const rig = await Islands.bootstrapped({ servers: three });
  const term = termOf(rig, "a1");
  muteElection(rig);
  await rig.until(() => three.every((name) => rig.node(name).liveLeader() === undefined));
  await rig.clock.advance(1_000);
  const tries = () => eventsOf(rig, "tc.leader.election.failed", "a1");
  expect(tries().length).toBeLessThanOrEqual(2);
  await rig.clock.advance(29_000);
  expect(tries().length).toBeLessThanOrEqual(14);
  expect(tries().filter(({ level }) => level === "warn")).toHaveLength(1);
  expect(eventsOf(rig, "tc.leader.renew.failed")).not.toEqual([]);
  rig.intercept = undefined;
  expect(termOf(rig, await rig.elected())).toBe(term + 1);
});

test("nobody leads without its own grant, or in a term that it could not store", async () => {
  const rig = new Islands({ servers: ["a1", "a2", "a3"] });
  await rig.run(Promise.all(["a1", "a2", "a3"].map((name) => rig.start(name))));
  await rig.untilConverged();
  const term = termOf(rig, "a1");
  muteElection(rig);
  await rig.until(() => rig.node("a1").liveLeader() === undefined);
  const rival = { candidateId: "x", candidateEndpoint: "https://x", term: term + 1, ttlMs: 8_000 };
  await rig.until(() =>
    rig
      .node("a1")
      .acquireLead(rival)
      .catch(() => false),
  );
  rig.intercept = undefined;
  const elections = eventsOf(rig, "tc.leader.elected").length;
  await rig.clock.advance(7_900);
  const failure = new StoreFailure("closed", "the disk is gone");
  rig.store("a1").scripts.push(...Array(50).fill({ kind: "fail", failure }));
  await rig.until(() => rig.store("a1").scripts.length < 49);
  expect(eventsOf(rig, "tc.leader.elected")).toHaveLength(elections);
  rig.store("a1").scripts.length = 0;
  expect(await rig.elected()).toBe("a1");
});

test("a restart of the leader or of its only peer needs no election", async () => {
  const rig = await Islands.bootstrapped({ servers: ["a1", "b1"] });
  const [leader, term] = [await rig.elected(), termOf(rig, "a1")];
  for (const name of rig.running) {
    rig.abort(name);
    await rig.run(rig.start(name));
    await rig.elected(rig.running, 500);
    await rig.clock.advance(5_000);
    expect([rig.leader(), termOf(rig, "a1")]).toEqual([leader, term]);
  }
});

test.each([3_600_000, -3_600_000])("a clock that is off by %i ms delays nothing", async (ms) => {
  const rig = await Islands.bootstrapped({
    servers: three,
    skewMs: (name) => (name === "c1" ? ms : 0),
  });
  const [leader, term] = [await rig.elected(), termOf(rig, "a1")];
  rig.abort("c1");
  await rig.run(rig.start("c1"));
  await rig.elected(three, 1_000);
  await rig.clock.advance(5_000);
  expect([rig.leader(), termOf(rig, "c1")]).toEqual([leader, term]);
  rig.abort(leader);
  await rig.elected(rig.running, 6_000);
});

test("a leader that loses its store steps down, and a standby never leads", async () => {
  const rig = await Islands.bootstrapped({ servers: ["a2", "a1"] });
  const term = termOf(rig, "a1");
  expect(rig.leader()).toBe("a2");
  await rig.takeOver("a1");
  expect(rig.node("a2").liveLeader()?.isSelf).not.toBe(true);
  expect([await rig.elected(rig.running, 500), termOf(rig, "a1")]).toEqual(["a1", term + 1]);
});

test("each side of a long partition has a leader, and one remains after it", async () => {
  const rig = await Islands.bootstrapped({ servers: three });
  const { commitOn } = await staged(rig, ["a1", "c1"]);
  for (const name of ["a1", "b1"]) rig.cut("c1", name);
  await rig.elected(["c1"]);
  await rig.elected(["a1", "b1"]);
  await expect(commitOn("c1")).rejects.toMatchObject({ code: "tc_unavailable" });
  const highest = Math.max(termOf(rig, "a1"), termOf(rig, "c1"));
  rig.heal();
  expect(termOf(rig, await rig.elected(three, 6_000))).toBeGreaterThanOrEqual(highest);
  await commitOn("c1");
  expect(await versions(rig, ["a1", "c1"])).toEqual([1, 1]);
});

test("a server that has seen a higher term is not left without a leader", async () => {
  const rig = await Islands.bootstrapped({ servers: three });
  const leader = await rig.elected();
  const node = rig.node(three.find((name) => name !== leader) ?? "");
  await node.releaseLead({ leaderId: `node-${leader}`, term: node.liveLeader()?.term });
  const rival = { term: 40, ttlMs: 100 };
  await node.acquireLead({ ...rival, candidateId: "x", candidateEndpoint: "https://x" });
  await node.renewLead({ ...rival, leaderId: "x" });
  expect(termOf(rig, await rig.elected(three, 3_000))).toBe(41);
});

test("after the quorum was lost, a new leader commits what was pending", async () => {
  const rig = await Islands.bootstrapped({ servers: ["a1", "a2", "b1", "b2"], witness: true });
  const { txnId, commitOn } = await staged(rig, ["a1", "b1"]);
  const tcTerm = termOf(rig, "a1");
  const apply = () => rig.run(rig.engine("b1").transactions.apply("commit", { txnId, tcTerm }));
  for (const name of ["a2", "b2"]) rig.abort(name);
  await rig.until(() => rig.running.every((name) => !rig.node(name).liveLeader()), 2_100);
  await expect(commitOn("a1")).rejects.toMatchObject({ code: "tc_unavailable" });
  await expect(apply()).rejects.toMatchObject({ code: "tc_unavailable" });
  await rig.run(rig.start("a2"));
  expect(termOf(rig, await rig.elected())).toBeGreaterThan(tcTerm);
  await expect(apply()).rejects.toMatchObject({ code: "tc_term_stale" });
  await commitOn("b1");
  expect(await versions(rig, ["a1", "b1"])).toEqual([1, 1]);
});

test("the last of two leads once the other's membership is over", async () => {
  const rig = await Islands.bootstrapped({ servers: ["a1", "b1"], witness: true });
  const { commitOn } = await staged(rig, ["b1"]);
  const term = termOf(rig, "b1");
  rig.abort("a1");
  await rig.clock.advance(3_000);
  expect(rig.node("b1").liveLeader()).toBeUndefined();
  expect(termOf(rig, await rig.elected(["b1"], 3_100))).toBe(term + 1);
  expect(await commitOn("b1")).toMatchObject({ state: "commit" });
});

test("terms go on after all have restarted, also without the last leader", async () => {
  const rig = await Islands.bootstrapped({ servers: three });
  const { commitOn } = await staged(rig, three);
  while (termOf(rig, await rig.elected()) < 7) {
    const leader = await rig.elected();
    await rig.run(rig.node(leader).leave({}, asServer(leader)));
    await rig.node(leader).announce({ selfEndpoint: endpointOf(leader) }, asServer(leader));
  }
  const [leader, term] = [await rig.elected(), termOf(rig, "a1")];
  await rig.clock.advance(0);
  for (const name of three) rig.abort(name);
  await rig.run(Promise.all(three.filter((one) => one !== leader).map((one) => rig.start(one))));
  expect(termOf(rig, await rig.elected())).toBeGreaterThan(term);
  await rig.run(rig.start(leader));
  await rig.untilConverged();
  await commitOn(leader);
  expect(await versions(rig, three)).toEqual([1, 1, 1]);
});

test("requests for the lease are checked, and a refusal names the leader", async () => {
  const rig = await Islands.bootstrapped({ servers: ["a1"] });
  const node = rig.node("a1");
  const good = { candidateId: "x", candidateEndpoint: "https://x", term: "2", ttlMs: 1 };
  const calls = [
    node.acquireLead({}),
    node.acquireLead({ candidateId: "x" }),
    node.acquireLead({ ...good, candidateEndpoint: "x" }),
    node.acquireLead({ ...good, term: 0, ttlMs: 0 }),
    node.acquireLead({ ...good, term: "9223372036854775807" }),
    node.acquireLead({ ...good, ttlMs: 0 }),
    node.renewLead({ term: 1, ttlMs: 1 }),
    node.releaseLead({ leaderId: "x" }),
  ];
  expect(await Promise.all(calls.map((call) => call.catch(({ code }) => code)))).toEqual([
    ...["missing_candidate_id", "missing_candidate_endpoint", "invalid_endpoint", "invalid_term"],
    ...["invalid_term", "invalid_ttl", "missing_leader_id", "invalid_term"],
  ]);
  await expect(node.acquireLead(good)).rejects.toMatchObject({
    code: "tc_lease_active",
    leaderEndpoint: endpointOf("a1"),
  });
});

test("a grant shows no leader until it is renewed", async () => {
  const rig = new Islands({ servers: ["a1"] });
  await rig.start("a1", { passive: true });
  const node = rig.node("a1");
  expect(await node.leader()).toEqual({});
  const lease = { term: 4, ttlMs: 500 };
  const shown = { term: 4, expiresAtMs: rig.clock.wallMs() + 500 };
  await node.acquireLead({ ...lease, candidateId: "x", candidateEndpoint: "https://x/" });
  expect([await node.leader(), node.liveLeader()]).toEqual([shown, undefined]);
  await node.renewLead({ ...lease, leaderId: "x" });
  expect(await node.leader()).toEqual({ ...shown, leaderId: "x", leaderEndpoint: "https://x" });
});

test("a server follows the leader again after a late release from its earlier run", async () => {
  const rig = await Islands.bootstrapped({ servers: three });
  const leader = await rig.elected();
  const follower = three.find((name) => name !== leader) ?? "";
  const { leaderId, term } = await rig.node(leader).leader();
  await rig.node(follower).releaseLead({ leaderId, term });
  expect(rig.node(follower).liveLeader()).toBeUndefined();
  expect(await rig.elected(three, 10_000)).toBe(leader);
});
