/** Islands with one list end up in one cluster, in whatever order they start and meet. */
import { describe, expect, test } from "vitest";
import { islandProblems } from "../../../../../src/features/islands/api/island-health.ts";
import { acceptorStateName } from "../../../../../src/features/islands/engine/consensus/vote-records.ts";
import { endpointOf, hashOf, Islands } from "../../../../support/islands.ts";

const configOf = async (fixture: Islands, server: string) =>
  (await fixture.engine(server).islands.status({})).config;

function logged(fixture: Islands, server: string, event: string, text: string): Promise<true> {
  return fixture.until(() =>
    fixture.logs.some(
      (line) =>
        line.server === server && line.event === event && JSON.stringify(line).includes(text),
    ),
  );
}

test("a server that is still starting is not taken for a standby", async () => {
  const fixture = new Islands({ servers: ["a1", "b1"] });
  await fixture.run(fixture.start("a1", { passive: true }));
  await fixture.run(fixture.start("b1"));
  await logged(fixture, "b1", "tc.founding.waiting", "a1");
  expect(await configOf(fixture, "b1")).toBeUndefined();
  await fixture.run(fixture.takeOver("a1"));
  await fixture.untilConverged();
  expect((await configOf(fixture, "b1"))?.islands).toEqual(["a1", "b1"].map(hashOf));
});

test("a lone island does not take an empty store away from those of its list", async () => {
  const lists: Record<string, string[]> = { a1: ["a1"], b1: ["b1", "c1"], c1: ["b1", "c1"] };
  const fixture = new Islands({ servers: ["a1", "b1", "c1"], join: (name) => lists[name] ?? [] });
  await fixture.run(fixture.start("a1"));
  await fixture.run(fixture.stop("a1"));
  lists.a1 = ["a1", "c1"];
  await fixture.run(Promise.all([fixture.start("a1"), fixture.start("c1")]));
  await logged(fixture, "a1", "tc.admission.waiting", "waits for the others");
  await fixture.run(fixture.start("b1"));
  await fixture.untilConverged();
  expect((await configOf(fixture, "a1"))?.islands).toEqual(["b1", "c1", "a1"].map(hashOf));
});

test("an empty store joins a single island only after its whole list has responded", async () => {
  const servers = ["a1", "b1", "c1"];
  const fixture = new Islands({ servers, join: (name) => (name === "a1" ? [name] : servers) });
  await fixture.run(Promise.all([fixture.start("a1"), fixture.start("b1")]));
  await logged(fixture, "a1", "tc.admission.waiting", "has yet to hear from");
  expect(await configOf(fixture, "b1")).toBeUndefined();
  await fixture.run(fixture.start("c1"));
  await fixture.untilConverged();
  expect((await configOf(fixture, "b1"))?.islands).toHaveLength(3);
});

test("the second of two islands is admitted at the first attempt", async () => {
  const fixture = new Islands({ servers: ["a1", "b1"] });
  await fixture.run(fixture.start("b1"));
  await fixture.run(fixture.start("a1", { passive: true }));
  await fixture.clock.advance(1_500);
  await fixture.run(fixture.takeOver("a1"));
  await fixture.untilConverged();
  expect(fixture.calls.filter(({ name }) => name === "tc.admit")).toHaveLength(1);
});

test("the voters are recovered although an island leads that belongs to no cluster", async () => {
  const lists: Record<string, string[]> = { b1: ["b1", "c1"], c1: ["b1", "c1"], a1: ["a1", "c1"] };
  const fixture = new Islands({ servers: ["a1", "b1", "c1"], join: (name) => lists[name] ?? [] });
  await fixture.run(Promise.all([fixture.start("b1"), fixture.start("c1")]));
  await fixture.untilConverged();
  for (const name of ["b1", "c1"]) fixture.abort(name);
  await fixture.run(fixture.start("a1"));
  await fixture.elected();
  await fixture.run(fixture.start("c1"));
  expect(await fixture.elected()).toBe("a1");
  await fixture.until(() =>
    fixture
      .engine("c1")
      .islands.status({})
      .then(({ islands }) => islands.length === 3),
  );
  const { config } = await fixture.run(fixture.engine("c1").islands.recover({}));
  expect(config?.islands).toEqual([hashOf("c1")]);
});

test("an outcome that is on its way to an island is not sent again after its removal", async () => {
  const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"] });
  fixture.abort("b1");
  await fixture.elected();
  const { promise: timeout, reject } = Promise.withResolvers<void>();
  fixture.intercept = ({ name }) => (name === "tc.vote" ? timeout : undefined);
  const sent = (): number => fixture.calls.filter(({ name }) => name === "tc.vote").length;
  const { islands, transactions } = fixture.engine("a1");
  await fixture.run(transactions.decide({ txnId: fixture.txnId(), state: "commit" }));
  await fixture.until(() => sent() > 0);
  await fixture.run(islands.remove({ backendHash: hashOf("b1") }));
  await fixture.clock.advance(200);
  reject(new Error("no answer"));
  await fixture.clock.advance(10_000);
  expect(sent()).toBe(1);
});

test("a store that was moved still gives up a bootstrap that has lost to a rival", async () => {
  const servers = ["a1", "b1", "c1"];
  let suffix = "";
  const fixture = new Islands({
    servers,
    join: (name) => (name === "a1" ? servers : ["b1", "c1"]),
    island: (name) => ({ place: name + suffix }),
  });
  fixture.intercept = ({ from, name }) => {
    const isPoll = name === "tc.standing";
    if (from === "a1" ? !isPoll : isPoll) throw new Error("lost");
  };
  await fixture.run(Promise.all(servers.map((name) => fixture.start(name))));
  await fixture.until(() => configOf(fixture, "a1"));
  fixture.abort("a1");
  fixture.intercept = undefined;
  await fixture.untilConverged();
  suffix = ", moved";
  await fixture.run(fixture.start("a1"));
  await fixture.untilConverged();
  expect((await configOf(fixture, "a1"))?.islands).toEqual(["b1", "c1", "a1"].map(hashOf));
});

describe("an empty store and a cluster that its list does not name", () => {
  /** b, c and d are a cluster. a and e have one list. `introduce` puts e on the list of b. */
  async function twoLists() {
    const lists: Record<string, string[]> = { a1: ["a1", "e1"], e1: ["a1", "e1"] };
    const servers = ["b1", "c1", "d1"];
    const fixture = await Islands.bootstrapped({ servers, join: (name) => lists[name] ?? servers });
    const introduce = async (): Promise<void> => {
      await fixture.run(fixture.stop("b1"));
      lists.b1 = [...servers, "e1"];
      await fixture.run(fixture.start("b1"));
    };
    return { fixture, introduce };
  }

  test("it waits for the silent server of its list, and then they join together", async () => {
    const { fixture, introduce } = await twoLists();
    await introduce();
    await fixture.run(fixture.start("e1"));
    await logged(fixture, "b1", "tc.admission.waiting", "has yet to hear from");
    expect(await configOf(fixture, "e1")).toBeUndefined();
    await fixture.run(fixture.start("a1"));
    await fixture.clock.advance(30_000);
    const first = await configOf(fixture, "a1");
    const second = await configOf(fixture, "e1");
    expect(second?.clusterId).toBeDefined();
    expect(second?.clusterId).toBe(first?.clusterId);
  });

  test("it goes to the cluster of its list, although the other is larger", async () => {
    const { fixture, introduce } = await twoLists();
    fixture.intercept = ({ from, name }) => {
      if (from === "a1" && name === "tc.admit") throw new Error("lost");
    };
    await fixture.run(Promise.all([fixture.start("a1"), fixture.start("e1")]));
    await fixture.until(() => configOf(fixture, "a1"));
    await introduce();
    await logged(fixture, "b1", "tc.admission.waiting", "waits for the others");
    fixture.intercept = undefined;
    const { clusterId } = await fixture.until(() => configOf(fixture, "e1"));
    expect(clusterId).toBe((await configOf(fixture, "a1"))?.clusterId);
  });

  test("if its list has no cluster, the first island joins and the other follows", async () => {
    const { fixture, introduce } = await twoLists();
    await introduce();
    let isSlow = true;
    fixture.intercept = ({ from, to, name }) => {
      if (isSlow && to === "a1" && name === "tc.admit") throw new Error("lost");
      // The first island must not bootstrap a cluster before it has learned of the other one.
      if (isSlow && from === "a1" && to === "e1" && name === "tc.standing") throw new Error("lost");
    };
    await fixture.run(Promise.all([fixture.start("a1"), fixture.start("e1")]));
    await logged(fixture, "b1", "tc.admission.waiting", "waits for the others");
    await fixture.clock.advance(10_000);
    expect(await configOf(fixture, "e1")).toBeUndefined();
    isSlow = false;
    await fixture.untilConverged();
    expect((await configOf(fixture, "e1"))?.islands).toHaveLength(5);
  });

  test("an emptied voter returns to it, although no server of its list responds", async () => {
    const servers = ["a1", "b1", "c1"];
    const lists: Record<string, string[]> = {};
    const fixture = await Islands.bootstrapped({ servers, join: (name) => lists[name] ?? servers });
    fixture.abort("c1");
    await fixture.run(
      fixture
        .store("c1")
        .apply([{ kind: "delete", name: acceptorStateName, when: { kind: "any" } }]),
    );
    lists.c1 = ["c1", "z1"];
    await fixture.run(fixture.start("c1"));
    await fixture.untilConverged();
    expect(fixture.logs.map(({ event }) => event)).toContain("tc.cluster.joined");
  });
});

test("a lost server of an abandoned bootstrap is awaited until its entry is deleted", async () => {
  const servers = ["a1", "b1", "c1"];
  let listOfA = servers;
  const fixture = new Islands({
    servers,
    join: (name) => (name === "a1" ? listOfA : ["b1", "c1"]),
    name: (server) => server.charAt(0),
  });
  fixture.intercept = ({ from, name }) => {
    if ((from === "a1") !== (name === "tc.standing")) throw new Error("lost");
  };
  await fixture.run(Promise.all(servers.map((name) => fixture.start(name))));
  await fixture.until(() => fixture.list("a1").current.servers.length === 3);
  fixture.intercept = ({ from, to, name }) => {
    if (to === "a1" || (from === "a1" && name !== "tc.standing")) throw new Error("lost");
  };
  await logged(fixture, "a1", "tc.founding.abandoned", "");
  for (const name of ["a1", "c1"]) fixture.abort(name);
  fixture.intercept = undefined;
  const { islands } = fixture.engine(await fixture.elected());
  await fixture.run(islands.remove({ backendHash: hashOf("c1") }));
  listOfA = ["a1", "b1"];
  await fixture.run(fixture.start("a1"));
  await logged(fixture, "b1", "tc.admission.waiting", "has yet to hear from");
  const [problem] = islandProblems(await fixture.engine("a1").islands.status({}));
  expect(problem?.text).toContain(endpointOf("c1"));
  expect(problem?.fix).toContain("out of islands.json");
  await fixture.list("a1").change((list) => {
    return { ...list, servers: list.servers.filter(({ name }) => name !== "c") };
  });
  await fixture.untilConverged();
  expect((await configOf(fixture, "a1"))?.islands).toEqual(["b1", "a1"].map(hashOf));
});
