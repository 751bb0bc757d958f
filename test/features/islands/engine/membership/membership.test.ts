/** Who is a member. Memberships last 6 s, and are renewed every 2 s. */
import { expect, test } from "vitest";
import { asServer, endpointOf, Islands } from "../../../../support/islands.ts";
import { eventsOf, lists, staged, three, versions } from "./cluster-helpers.ts";

const all = ["a1 b1 c1", "a1 b1 c1", "a1 b1 c1"];

function announce(fixture: Islands, name: string, to = name) {
  return fixture.node(to).announce({ selfEndpoint: endpointOf(name) }, asServer(name));
}

/** Servers without `--join`, each announced to the first by hand. */
async function joinedByHand(): Promise<Islands> {
  const fixture = new Islands({ servers: three, join: () => [] });
  for (const name of three) await fixture.start(name);
  for (const name of three) await announce(fixture, name, "a1");
  await fixture.untilConverged();
  return fixture;
}

test("a lone server calls nobody, and leaves its store alone", async () => {
  const fixture = await Islands.bootstrapped({ servers: ["a1"], leaseMs: 15_000 });
  const use = () => [fixture.store("a1").applies, fixture.store("a1").gets];
  const before = use();
  await fixture.clock.advance(200_000);
  expect([use(), fixture.leader()]).toEqual([before, "a1"]);
  await fixture.stop("a1");
  expect([use(), fixture.calls]).toEqual([before, []]);
});

test("a start says whether any server of --join responded", async () => {
  const fixture = new Islands({ servers: three, join: () => ["a1"] });
  expect(await fixture.run(fixture.start("b1"))).toEqual({ hasJoined: false });
  expect(await fixture.run(fixture.start("a1"))).toEqual({ hasJoined: true });
  expect(await fixture.run(fixture.start("c1"))).toEqual({ hasJoined: true });
});

test("one member is enough to find all, and newcomers do not unseat the leader", async () => {
  const fixture = new Islands({ servers: three, join: () => ["a1"] });
  for (const name of three) await fixture.run(fixture.start(name));
  expect(await lists(fixture)).toEqual(all);
  await fixture.untilConverged();
  expect(eventsOf(fixture, "tc.leader.elected").map(({ server }) => server)).toEqual(["a1"]);
});

test("servers that were joined by hand find each other after all were down", async () => {
  const fixture = await joinedByHand();
  for (const name of three) await fixture.run(fixture.stop(name));
  await fixture.clock.advance(3_600_000);
  for (const name of three) {
    await fixture.run(fixture.start(name));
    await fixture.clock.advance(10_000);
  }
  expect(await lists(fixture)).toEqual(all);
  await (await staged(fixture, three)).commitOn("b1");
  expect(await versions(fixture, three)).toEqual([1, 1, 1]);
});

test("servers that were joined by hand find each other after a long partition", async () => {
  const fixture = await joinedByHand();
  for (const name of three) fixture.down(name);
  await fixture.clock.advance(30_000);
  expect(await lists(fixture)).toEqual(three);
  expect(eventsOf(fixture, "tc.cluster.announce.failed", "a1").filter(isWarning)).toHaveLength(2);
  fixture.heal();
  await fixture.elected(three, 5_000);
  expect(await lists(fixture)).toEqual(all);
});

function isWarning({ level }: { readonly level: string }): boolean {
  return level === "warn";
}

test("a copy of a store that was alone does not call its original's standby", async () => {
  let place = "here";
  const join = (name: string) => (name === "a2" ? ["a1"] : []);
  const fixture = await Islands.bootstrapped({
    servers: ["a1", "a2"],
    join,
    island: () => ({ place }),
  });
  for (const name of fixture.running) fixture.abort(name);
  place = "elsewhere";
  fixture.calls.length = 0;
  await fixture.start("a3");
  await fixture.clock.advance(5_000);
  expect([fixture.leader(), fixture.calls]).toEqual(["a3", []]);
});

test("a crashed member is listed until its lease ends, a stopped one is out at once", async () => {
  const fixture = await Islands.bootstrapped({ servers: three });
  const { expiresAtMs = 0 } = await announce(fixture, "c1", "a1");
  fixture.abort("c1");
  await fixture.clock.advance(expiresAtMs - fixture.clock.wallMs() - 1);
  expect(await lists(fixture, ["a1"])).toEqual(["a1 b1 c1"]);
  await fixture.clock.advance(1);
  expect(await lists(fixture)).toEqual(["a1 b1", "a1 b1"]);
  await fixture.run(fixture.stop(await fixture.elected()), 0);
  expect(await lists(fixture)).toEqual(fixture.running);
  await fixture.elected(fixture.running, 0);
});

test("a stop waits two seconds at most, and still notifies the servers that respond", async () => {
  const fixture = await Islands.bootstrapped({ servers: three, leaseMs: 15_000 });
  const leader = await fixture.elected();
  const [silent = "", other = ""] = three.filter((name) => name !== leader);
  fixture.cut(leader, silent);
  await fixture.run(fixture.stop(leader), 2_000);
  expect(await lists(fixture, [other])).toEqual([`${silent} ${other}`]);
  expect(fixture.node(other).liveLeader()?.endpoint).not.toBe(endpointOf(leader));
});

test("a restarted server knows the members at once", async () => {
  const fixture = await Islands.bootstrapped({ servers: three });
  fixture.abort("c1");
  await fixture.run(fixture.start("c1"), 0);
  expect(await lists(fixture)).toEqual(all);
});

test("a leader that leaves is replaced at once, and stays out until it is announced", async () => {
  const fixture = await Islands.bootstrapped({ servers: three, leaseMs: 15_000 });
  const leaver = await fixture.elected();
  const rest = three.filter((name) => name !== leaver);
  const without = three.map(() => rest.join(" "));
  const leave = () => fixture.run(fixture.node(leaver).leave({}, asServer(leaver)));
  expect((await leave()).endpoints).toEqual(rest.map(endpointOf));
  expect(await lists(fixture)).toEqual(without);
  await expect(fixture.node(leaver).leader()).rejects.toMatchObject({ code: "tc_unavailable" });
  await fixture.elected(rest, 1_000);
  await fixture.clock.advance(31_000);
  await leave();
  expect([await lists(fixture), fixture.node(leaver).liveMembers()]).toEqual([without, []]);
  await announce(fixture, leaver);
  await fixture.elected(three, 1_000);
  expect(await lists(fixture)).toEqual(all);
});

test("an announcement in flight does not undo a leave", async () => {
  const fixture = await Islands.bootstrapped({ servers: three });
  fixture.delay("c1", "a1", 500);
  const count = fixture.calls.length;
  await fixture.until(() =>
    fixture.calls.slice(count).some(({ from, name }) => from === "c1" && name.endsWith("announce")),
  );
  fixture.heal();
  await fixture.run(fixture.node("c1").leave({}, asServer("c1")));
  await fixture.clock.advance(1_000);
  expect(await lists(fixture, ["a1"])).toEqual(["a1 b1"]);
});

test("a leave that is sent to another server changes only that one's list", async () => {
  const fixture = await Islands.bootstrapped({ servers: three });
  await fixture.run(fixture.node("b1").leave({}, asServer("c1")), 0);
  expect(await lists(fixture)).toEqual(["a1 b1 c1", "a1 b1", "a1 b1 c1"]);
});

test("a leave that does not reach everybody is undone", async () => {
  const fixture = await Islands.bootstrapped({ servers: three });
  fixture.cut("c1", "b1");
  await expect(fixture.run(fixture.node("c1").leave({}, asServer("c1")))).rejects.toMatchObject({
    code: "tc_cluster_unavailable",
    detail: expect.stringContaining(`${endpointOf("b1")}: timed out`),
  });
  expect(await lists(fixture, ["a1"])).toEqual(["a1 b1 c1"]);
});

test("a leave is repeated after a failure", async () => {
  const fixture = await Islands.bootstrapped({ servers: three });
  fixture.dropResponse("c1", "b1", 2);
  await fixture.run(fixture.node("c1").leave({}, asServer("c1")));
  expect(await lists(fixture, ["a1", "b1"])).toEqual(["a1 b1", "a1 b1"]);
});

test("a server that shares this one's bundle does not remove it by stopping", async () => {
  const fixture = await Islands.bootstrapped({ servers: ["a1"] });
  await fixture.node("a1").announce({ selfEndpoint: endpointOf("a2") }, asServer("a1"));
  await fixture.node("a1").leave({ fanout: "1" }, asServer("a1"));
  expect([await lists(fixture), fixture.leader()]).toEqual([["a1"], "a1"]);
  expect(eventsOf(fixture, "tc.cluster.identity.shared")).toHaveLength(1);
});

test("an identity has one endpoint, and comes from the certificate alone", async () => {
  const fixture = await Islands.bootstrapped({ servers: ["a1"] });
  const node = fixture.node("a1");
  await announce(fixture, "x1", "a1");
  expect(
    await node.announce({ selfEndpoint: `${endpointOf("y1")}/` }, asServer("x1")),
  ).toMatchObject({
    endpoints: ["a1", "y1"].map(endpointOf),
    config: { islands: ["island-a"] },
  });
  const calls = [
    node.announce({}),
    node.announce({ selfEndpoint: "x1:9341" }),
    node.announce({ selfEndpoint: endpointOf("x1") }),
    node.leave({}, { caller: { identity: "CN=client", require: () => {} } }),
  ];
  expect(await Promise.all(calls.map((call) => call.catch(({ code }) => code)))).toEqual([
    "missing_self_endpoint",
    "invalid_self_endpoint",
    "tc_cluster_identity_missing",
    "tc_cluster_identity_missing",
  ]);
});

test("a server that is taken for the one it calls warns of the shared bundle too", async () => {
  const fixture = new Islands({
    servers: ["a1", "b1"],
    join: (name) => (name === "b1" ? ["a1"] : []),
  });
  await fixture.start("a1");
  const first = fixture.node("a1");
  const admit = first.announce.bind(first);
  first.announce = (request) => admit(request, asServer("a1"));
  await fixture.run(fixture.start("b1"));
  await fixture.clock.advance(10_000);
  const warned = fixture.logs.filter(({ event }) => event === "tc.cluster.identity.shared");
  expect(warned.filter(({ server }) => server === "b1")).toHaveLength(1);
});
