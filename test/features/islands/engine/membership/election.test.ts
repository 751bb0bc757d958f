/** Who leads, and when nobody does. Leases last 2 s, memberships 6 s. */
import { expect, test } from "vitest";
import { StoreFailure } from "../../../../../src/ports/store.ts";
import { asServer, endpointOf, Islands } from "../../../../support/islands.ts";
import { eventsOf, staged, termOf, three, versions } from "./cluster-helpers.ts";

/** Keeps the members, and loses the calls of the election. */
function muteElection(fixture: Islands): void {
  fixture.intercept = ({ name }) => {
    if (name.startsWith("tc.lease.") || name === "tc.leader") throw new Error("lost");
  };
}

test("a lone server leads before it serves, and in a higher term after each restart", async () => {
  const fixture = new Islands({ servers: ["a1"], join: () => [] });
  for (const term of [1, 2]) {
    await fixture.start("a1", { passive: true });
    await fixture.takeOver("a1");
    expect(fixture.node("a1").liveLeader()).toMatchObject({ term, isSelf: true });
    fixture.abort("a1");
  }
});

test("a leader keeps leading for as long as nothing fails", async () => {
  const fixture = await Islands.bootstrapped({ servers: ["a1", "a2", "b1"] });
  const leader = fixture.leader();
  const logs = fixture.logs.length;
  const writes = fixture.store("b1").applies;
  for (let ms = 0; ms < 20_000; ms += 250) {
    await fixture.clock.advance(250);
    expect(fixture.leader()).toBe(leader);
  }
  expect(fixture.logs.slice(logs)).toEqual([]);
  expect(fixture.store("b1").applies).toBe(writes);
});

test("a dead leader is named until its lease ends, and replaced soon after", async () => {
  const fixture = await Islands.bootstrapped({ servers: three, leaseMs: 15_000 });
  const leader = await fixture.elected();
  const [one = "", other = ""] = three.filter((name) => name !== leader);
  const { term = 0, expiresAtMs = 0 } = fixture.node(one).liveLeader() ?? {};
  for (const name of [one, other]) fixture.cut(leader, name);
  fixture.abort(leader);
  await fixture.clock.advance(expiresAtMs - fixture.clock.wallMs() - 1);
  expect(fixture.node(one).liveLeader()?.endpoint).toBe(endpointOf(leader));
  await fixture.clock.advance(1);
  expect(fixture.node(one).liveLeader()).toBeUndefined();
  expect(await fixture.node(one).leader()).toMatchObject({ leaderId: `node-${leader}`, term });
  expect(termOf(fixture, await fixture.elected([one, other], 6_000))).toBe(term + 1);
});

test("a lease counts from the start of its round, and ends even if the loop hangs", async () => {
  let isHanging = false;
  const beforeRenewRound = () => (isHanging ? new Promise<void>(() => {}) : Promise.resolve());
  const fixture = await Islands.bootstrapped({
    servers: three,
    hooks: () => ({ beforeRenewRound }),
  });
  const leader = await fixture.elected();
  for (const name of three) fixture.delay(name, leader, 300);
  await fixture.clock.advance(3_000);
  isHanging = true;
  await fixture.clock.advance(400);
  const askedAtMs = fixture.calls.findLast(({ name }) => name === "tc.lease.renew")?.atMs ?? 0;
  await fixture.clock.advance(askedAtMs + 1_999 - fixture.clock.wallMs());
  expect(fixture.node(leader).liveLeader()?.isSelf).toBe(true);
  fixture.clock.work(1);
  expect(fixture.node(leader).liveLeader()).toBeUndefined();
  await fixture.clock.advance(1);
  expect(eventsOf(fixture, "tc.leader.stepped_down", leader).at(-1)?.fields).toMatchObject({
    reason: "the lease ran out",
  });
});

test("peers that each take half a round still elect", async () => {
  const servers = [...three, "d1", "e1"];
  const fixture = await Islands.bootstrapped({ servers });
  const leader = await fixture.elected();
  for (const from of servers) for (const to of servers) fixture.delay(from, to, 300);
  fixture.abort(leader);
  const next = await fixture.elected(fixture.running, 20_000);
  const term = termOf(fixture, next);
  await fixture.clock.advance(6_000);
  expect([fixture.leader(), termOf(fixture, next)]).toEqual([next, term]);
});

test("without a quorum candidacies become rare, and the terms do not grow", async () => {
  const fixture = await Islands.bootstrapped({ servers: three });
  const term = termOf(fixture, "a1");
  muteElection(fixture);
  await fixture.until(() => three.every((name) => fixture.node(name).liveLeader() === undefined));
  await fixture.clock.advance(1_000);
  const tries = () => eventsOf(fixture, "tc.leader.election.failed", "a1");
  expect(tries().length).toBeLessThanOrEqual(2);
  await fixture.clock.advance(29_000);
  expect(tries().length).toBeLessThanOrEqual(14);
  expect(tries().filter(({ level }) => level === "warn")).toHaveLength(1);
  expect(eventsOf(fixture, "tc.leader.renew.failed")).not.toEqual([]);
  fixture.intercept = undefined;
  expect(termOf(fixture, await fixture.elected())).toBe(term + 1);
});

test("nobody leads without its own grant, or in a term that it could not store", async () => {
  const fixture = new Islands({ servers: ["a1", "a2", "a3"] });
  await fixture.run(Promise.all(["a1", "a2", "a3"].map((name) => fixture.start(name))));
  await fixture.untilConverged();
  const term = termOf(fixture, "a1");
  muteElection(fixture);
  await fixture.until(() => fixture.node("a1").liveLeader() === undefined);
  const rival = { candidateId: "x", candidateEndpoint: "https://x", term: term + 1, ttlMs: 8_000 };
  await fixture.until(() =>
    fixture
      .node("a1")
      .acquireLead(rival)
      .catch(() => false),
  );
  fixture.intercept = undefined;
  const elections = eventsOf(fixture, "tc.leader.elected").length;
  await fixture.clock.advance(7_900);
  const failure = new StoreFailure("closed", "the disk is gone");
  fixture.store("a1").scripts.push(...Array(50).fill({ kind: "fail", failure }));
  await fixture.until(() => fixture.store("a1").scripts.length < 49);
  expect(eventsOf(fixture, "tc.leader.elected")).toHaveLength(elections);
  fixture.store("a1").scripts.length = 0;
  expect(await fixture.elected()).toBe("a1");
});

test("a restart of the leader or of its only peer needs no election", async () => {
  const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"] });
  const leader = await fixture.elected();
  const term = termOf(fixture, "a1");
  for (const name of fixture.running) {
    fixture.abort(name);
    await fixture.run(fixture.start(name));
    await fixture.elected(fixture.running, 500);
    await fixture.clock.advance(5_000);
    expect([fixture.leader(), termOf(fixture, "a1")]).toEqual([leader, term]);
  }
});

test.each([3_600_000, -3_600_000])("a clock that is off by %i ms delays nothing", async (ms) => {
  const fixture = await Islands.bootstrapped({
    servers: three,
    skewMs: (name) => (name === "c1" ? ms : 0),
  });
  const leader = await fixture.elected();
  const term = termOf(fixture, "a1");
  fixture.abort("c1");
  await fixture.run(fixture.start("c1"));
  await fixture.elected(three, 1_000);
  await fixture.clock.advance(5_000);
  expect([fixture.leader(), termOf(fixture, "c1")]).toEqual([leader, term]);
  fixture.abort(leader);
  await fixture.elected(fixture.running, 6_000);
});

test("a leader that loses its store steps down, and a standby never leads", async () => {
  const fixture = await Islands.bootstrapped({ servers: ["a2", "a1"] });
  const term = termOf(fixture, "a1");
  expect(fixture.leader()).toBe("a2");
  await fixture.takeOver("a1");
  expect(fixture.node("a2").liveLeader()?.isSelf).not.toBe(true);
  expect([await fixture.elected(fixture.running, 500), termOf(fixture, "a1")]).toEqual([
    "a1",
    term + 1,
  ]);
});

test("each side of a long partition has a leader, and one remains after it", async () => {
  const fixture = await Islands.bootstrapped({ servers: three });
  const { commitOn } = await staged(fixture, ["a1", "c1"]);
  for (const name of ["a1", "b1"]) fixture.cut("c1", name);
  await fixture.elected(["c1"]);
  await fixture.elected(["a1", "b1"]);
  await expect(commitOn("c1")).rejects.toMatchObject({ code: "tc_unavailable" });
  const highest = Math.max(termOf(fixture, "a1"), termOf(fixture, "c1"));
  fixture.heal();
  expect(termOf(fixture, await fixture.elected(three, 6_000))).toBeGreaterThanOrEqual(highest);
  await commitOn("c1");
  expect(await versions(fixture, ["a1", "c1"])).toEqual([1, 1]);
});

test("a server that has seen a higher term is not left without a leader", async () => {
  const fixture = await Islands.bootstrapped({ servers: three });
  const leader = await fixture.elected();
  const node = fixture.node(three.find((name) => name !== leader) ?? "");
  await node.releaseLead({ leaderId: `node-${leader}`, term: node.liveLeader()?.term });
  const rival = { term: 40, ttlMs: 100 };
  await node.acquireLead({ ...rival, candidateId: "x", candidateEndpoint: "https://x" });
  await node.renewLead({ ...rival, leaderId: "x" });
  expect(termOf(fixture, await fixture.elected(three, 3_000))).toBe(41);
});

test("after the quorum was lost, a new leader commits what was pending", async () => {
  const fixture = await Islands.bootstrapped({ servers: ["a1", "a2", "b1", "b2"], witness: true });
  const { txnId, commitOn } = await staged(fixture, ["a1", "b1"]);
  const tcTerm = termOf(fixture, "a1");
  const apply = () =>
    fixture.run(fixture.engine("b1").transactions.apply("commit", { txnId, tcTerm }));
  for (const name of ["a2", "b2"]) fixture.abort(name);
  await fixture.until(
    () => fixture.running.every((name) => !fixture.node(name).liveLeader()),
    2_100,
  );
  await expect(commitOn("a1")).rejects.toMatchObject({ code: "tc_unavailable" });
  await expect(apply()).rejects.toMatchObject({ code: "tc_unavailable" });
  await fixture.run(fixture.start("a2"));
  expect(termOf(fixture, await fixture.elected())).toBeGreaterThan(tcTerm);
  await expect(apply()).rejects.toMatchObject({ code: "tc_term_stale" });
  await commitOn("b1");
  expect(await versions(fixture, ["a1", "b1"])).toEqual([1, 1]);
});

test("the last of two leads once the other's membership is over", async () => {
  const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"], witness: true });
  const { commitOn } = await staged(fixture, ["b1"]);
  const term = termOf(fixture, "b1");
  fixture.abort("a1");
  await fixture.clock.advance(3_000);
  expect(fixture.node("b1").liveLeader()).toBeUndefined();
  expect(termOf(fixture, await fixture.elected(["b1"], 3_100))).toBe(term + 1);
  expect(await commitOn("b1")).toMatchObject({ state: "commit" });
});

test("terms go on after all have restarted, also without the last leader", async () => {
  const fixture = await Islands.bootstrapped({ servers: three });
  const { commitOn } = await staged(fixture, three);
  while (termOf(fixture, await fixture.elected()) < 7) {
    const leader = await fixture.elected();
    await fixture.run(fixture.node(leader).leave({}, asServer(leader)));
    await fixture.node(leader).announce({ selfEndpoint: endpointOf(leader) }, asServer(leader));
  }
  const leader = await fixture.elected();
  const term = termOf(fixture, "a1");
  await fixture.clock.advance(0);
  for (const name of three) fixture.abort(name);
  await fixture.run(
    Promise.all(three.filter((one) => one !== leader).map((one) => fixture.start(one))),
  );
  expect(termOf(fixture, await fixture.elected())).toBeGreaterThan(term);
  await fixture.run(fixture.start(leader));
  await fixture.untilConverged();
  await commitOn(leader);
  expect(await versions(fixture, three)).toEqual([1, 1, 1]);
});

test("requests for the lease are checked, and a refusal names the leader", async () => {
  const fixture = await Islands.bootstrapped({ servers: ["a1"] });
  const node = fixture.node("a1");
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
    "missing_candidate_id",
    "missing_candidate_endpoint",
    "invalid_endpoint",
    "invalid_term",
    "invalid_term",
    "invalid_ttl",
    "missing_leader_id",
    "invalid_term",
  ]);
  await expect(node.acquireLead(good)).rejects.toMatchObject({
    code: "tc_lease_active",
    leaderEndpoint: endpointOf("a1"),
  });
});

test("a grant shows no leader until it is renewed", async () => {
  const fixture = new Islands({ servers: ["a1"] });
  await fixture.start("a1", { passive: true });
  const node = fixture.node("a1");
  expect(await node.leader()).toEqual({});
  const lease = { term: 4, ttlMs: 500 };
  const shown = { term: 4, expiresAtMs: fixture.clock.wallMs() + 500 };
  await node.acquireLead({ ...lease, candidateId: "x", candidateEndpoint: "https://x/" });
  expect([await node.leader(), node.liveLeader()]).toEqual([shown, undefined]);
  await node.renewLead({ ...lease, leaderId: "x" });
  expect(await node.leader()).toEqual({ ...shown, leaderId: "x", leaderEndpoint: "https://x" });
});

test("a server follows the leader again after a late release from its earlier run", async () => {
  const fixture = await Islands.bootstrapped({ servers: three });
  const leader = await fixture.elected();
  const follower = three.find((name) => name !== leader) ?? "";
  const { leaderId, term } = await fixture.node(leader).leader();
  await fixture.node(follower).releaseLead({ leaderId, term });
  expect(fixture.node(follower).liveLeader()).toBeUndefined();
  expect(await fixture.elected(three, 10_000)).toBe(leader);
});
