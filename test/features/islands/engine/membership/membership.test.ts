/** Who is a member. Memberships last 6 s, and are renewed every 2 s. */
import { expect, test } from "vitest";
import { asServer, endpointOf, Islands } from "../../../../support/islands.ts";
import { eventsOf, lists, staged, three, versions } from "./cluster-helpers.ts";

const all = ["a1 b1 c1", "a1 b1 c1", "a1 b1 c1"];

function announce(rig: Islands, name: string, to = name) {
  return rig.node(to).announce({ selfEndpoint: endpointOf(name) }, asServer(name));
}

/** Servers without `--join`, each announced to the first by hand. */
async function joinedByHand(): Promise<Islands> {
  const rig = new Islands({ servers: three, join: () => [] });
  for (const name of three) await rig.start(name);
  for (const name of three) await announce(rig, name, "a1");
  await rig.untilConverged();
  return rig;
}

test("a lone server calls nobody, and leaves its store alone", async () => {
  const rig = await Islands.bootstrapped({ servers: ["a1"], leaseMs: 15_000 });
  const use = () => [rig.store("a1").applies, rig.store("a1").gets];
  const before = use();
  await rig.clock.advance(200_000);
  expect([use(), rig.leader()]).toEqual([before, "a1"]);
  await rig.stop("a1");
  expect([use(), rig.calls]).toEqual([before, []]);
});

test("a start says whether any server of --join responded", async () => {
  const rig = new Islands({ servers: three, join: () => ["a1"] });
  expect(await rig.run(rig.start("b1"))).toEqual({ hasJoined: false });
  expect(await rig.run(rig.start("a1"))).toEqual({ hasJoined: true });
  expect(await rig.run(rig.start("c1"))).toEqual({ hasJoined: true });
});

test("one member is enough to find all, and newcomers do not unseat the leader", async () => {
  const rig = new Islands({ servers: three, join: () => ["a1"] });
  for (const name of three) await rig.run(rig.start(name));
  expect(await lists(rig)).toEqual(all);
  await rig.untilConverged();
  expect(eventsOf(rig, "tc.leader.elected").map(({ server }) => server)).toEqual(["a1"]);
});

test("servers that were joined by hand find each other after all were down", async () => {
  const rig = await joinedByHand();
  for (const name of three) await rig.run(rig.stop(name));
  await rig.clock.advance(3_600_000);
  for (const name of three) {
    await rig.run(rig.start(name));
    await rig.clock.advance(10_000);
  }
  expect(await lists(rig)).toEqual(all);
  await (await staged(rig, three)).commitOn("b1");
  expect(await versions(rig, three)).toEqual([1, 1, 1]);
});

test("servers that were joined by hand find each other after a long partition", async () => {
  const rig = await joinedByHand();
  for (const name of three) rig.down(name);
  await rig.clock.advance(30_000);
  expect(await lists(rig)).toEqual(three);
  expect(eventsOf(rig, "tc.cluster.announce.failed", "a1").filter(isWarning)).toHaveLength(2);
  rig.heal();
  await rig.elected(three, 5_000);
  expect(await lists(rig)).toEqual(all);
});

function isWarning({ level }: { readonly level: string }): boolean {
  return level === "warn";
}

test("a copy of a store that was alone does not call its original's standby", async () => {
  let place = "here";
  const join = (name: string) => (name === "a2" ? ["a1"] : []);
  const rig = await Islands.bootstrapped({
    servers: ["a1", "a2"],
    join,
    island: () => ({ place }),
  });
  for (const name of rig.running) rig.abort(name);
  place = "elsewhere";
  rig.calls.length = 0;
  await rig.start("a3");
  await rig.clock.advance(5_000);
  expect([rig.leader(), rig.calls]).toEqual(["a3", []]);
});

test("a crashed member is listed until its lease ends, a stopped one is out at once", async () => {
  const rig = await Islands.bootstrapped({ servers: three });
  const { expiresAtMs = 0 } = await announce(rig, "c1", "a1");
  rig.abort("c1");
  await rig.clock.advance(expiresAtMs - rig.clock.wallMs() - 1);
  expect(await lists(rig, ["a1"])).toEqual(["a1 b1 c1"]);
  await rig.clock.advance(1);
  expect(await lists(rig)).toEqual(["a1 b1", "a1 b1"]);
  await rig.run(rig.stop(await rig.elected()), 0);
  expect(await lists(rig)).toEqual(rig.running);
  await rig.elected(rig.running, 0);
});

test("a stop waits two seconds at most, and still notifies the servers that respond", async () => {
  const rig = await Islands.bootstrapped({ servers: three, leaseMs: 15_000 });
  const leader = await rig.elected();
  const [silent = "", other = ""] = three.filter((name) => name !== leader);
  rig.cut(leader, silent);
  await rig.run(rig.stop(leader), 2_000);
  expect(await lists(rig, [other])).toEqual([`${silent} ${other}`]);
  expect(rig.node(other).liveLeader()?.endpoint).not.toBe(endpointOf(leader));
});

test("a restarted server knows the members at once", async () => {
  const rig = await Islands.bootstrapped({ servers: three });
  rig.abort("c1");
  await rig.run(rig.start("c1"), 0);
  expect(await lists(rig)).toEqual(all);
});

test("a leader that leaves is replaced at once, and stays out until it is announced", async () => {
  const rig = await Islands.bootstrapped({ servers: three, leaseMs: 15_000 });
  const leaver = await rig.elected();
  const rest = three.filter((name) => name !== leaver);
  const without = three.map(() => rest.join(" "));
  const leave = () => rig.run(rig.node(leaver).leave({}, asServer(leaver)));
  expect((await leave()).endpoints).toEqual(rest.map(endpointOf));
  expect(await lists(rig)).toEqual(without);
  await expect(rig.node(leaver).leader()).rejects.toMatchObject({ code: "tc_unavailable" });
  await rig.elected(rest, 1_000);
  await rig.clock.advance(31_000);
  await leave();
  expect([await lists(rig), rig.node(leaver).liveMembers()]).toEqual([without, []]);
  await announce(rig, leaver);
  await rig.elected(three, 1_000);
  expect(await lists(rig)).toEqual(all);
});

test("an announcement in flight does not undo a leave", async () => {
  const rig = await Islands.bootstrapped({ servers: three });
  rig.delay("c1", "a1", 500);
  const count = rig.calls.length;
  await rig.until(() =>
    rig.calls.slice(count).some(({ from, name }) => from === "c1" && name.endsWith("announce")),
  );
  rig.heal();
  await rig.run(rig.node("c1").leave({}, asServer("c1")));
  await rig.clock.advance(1_000);
  expect(await lists(rig, ["a1"])).toEqual(["a1 b1"]);
});

test("a leave that is sent to another server changes only that one's list", async () => {
  const rig = await Islands.bootstrapped({ servers: three });
  await rig.run(rig.node("b1").leave({}, asServer("c1")), 0);
  expect(await lists(rig)).toEqual(["a1 b1 c1", "a1 b1", "a1 b1 c1"]);
});

test("a leave that does not reach everybody is undone", async () => {
  const rig = await Islands.bootstrapped({ servers: three });
  rig.cut("c1", "b1");
  await expect(rig.run(rig.node("c1").leave({}, asServer("c1")))).rejects.toMatchObject({
    code: "tc_cluster_unavailable",
    detail: expect.stringContaining(`${endpointOf("b1")}: timed out`),
  });
  expect(await lists(rig, ["a1"])).toEqual(["a1 b1 c1"]);
});

test("a leave is repeated after a failure", async () => {
  const rig = await Islands.bootstrapped({ servers: three });
  rig.dropResponse("c1", "b1", 2);
  await rig.run(rig.node("c1").leave({}, asServer("c1")));
  expect(await lists(rig, ["a1", "b1"])).toEqual(["a1 b1", "a1 b1"]);
});

test("a server that shares this one's bundle does not remove it by stopping", async () => {
  const rig = await Islands.bootstrapped({ servers: ["a1"] });
  await rig.node("a1").announce({ selfEndpoint: endpointOf("a2") }, asServer("a1"));
  await rig.node("a1").leave({ fanout: "1" }, asServer("a1"));
  expect([await lists(rig), rig.leader()]).toEqual([["a1"], "a1"]);
  expect(eventsOf(rig, "tc.cluster.identity.shared")).toHaveLength(1);
});

test("an identity has one endpoint, and comes from the certificate alone", async () => {
  const rig = await Islands.bootstrapped({ servers: ["a1"] });
  const node = rig.node("a1");
  await announce(rig, "x1", "a1");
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
    ...["missing_self_endpoint", "invalid_self_endpoint"],
    ...["tc_cluster_identity_missing", "tc_cluster_identity_missing"],
  ]);
});

test("a server that is taken for the one it calls warns of the shared bundle too", async () => {
  const rig = new Islands({ servers: ["a1", "b1"], join: (name) => (name === "b1" ? ["a1"] : []) });
  await rig.start("a1");
  const first = rig.node("a1");
  const admit = first.announce.bind(first);
  first.announce = (request) => admit(request, asServer("a1"));
  await rig.run(rig.start("b1"));
  await rig.clock.advance(10_000);
  const warned = rig.logs.filter(({ event }) => event === "tc.cluster.identity.shared");
  expect(warned.filter(({ server }) => server === "b1")).toHaveLength(1);
});
