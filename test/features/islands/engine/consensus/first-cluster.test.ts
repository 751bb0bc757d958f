/** Islands with one list end up in one cluster, in whatever order they start and meet. */
import { describe, expect, test } from "vitest";
import { acceptorStateName } from "../../../../../src/features/islands/engine/consensus/vote-records.ts";
import { hashOf, Islands } from "../../../../support/islands.ts";

const configOf = async (rig: Islands, server: string) =>
  (await rig.engine(server).islands.status({})).config;

function logged(rig: Islands, server: string, event: string, text: string): Promise<true> {
  return rig.until(() =>
    rig.logs.some(
      (line) =>
        line.server === server && line.event === event && JSON.stringify(line).includes(text),
    ),
  );
}

test("a server that is still starting is not taken for a standby", async () => {
  const rig = new Islands({ servers: ["a1", "b1"] });
  await rig.run(rig.start("a1", { passive: true }));
  await rig.run(rig.start("b1"));
  await logged(rig, "b1", "tc.founding.waiting", "a1");
  expect(await configOf(rig, "b1")).toBeUndefined();
  await rig.run(rig.takeOver("a1"));
  await rig.untilConverged();
  expect((await configOf(rig, "b1"))?.islands).toEqual(["a1", "b1"].map(hashOf));
});

test("a lone island does not take an empty store away from those of its list", async () => {
  const lists: Record<string, string[]> = { a1: ["a1"], b1: ["b1", "c1"], c1: ["b1", "c1"] };
  const rig = new Islands({ servers: ["a1", "b1", "c1"], join: (name) => lists[name] ?? [] });
  await rig.run(rig.start("a1"));
  await rig.run(rig.stop("a1"));
  lists.a1 = ["a1", "c1"];
  await rig.run(Promise.all([rig.start("a1"), rig.start("c1")]));
  await logged(rig, "a1", "tc.admission.waiting", "waits for the others");
  await rig.run(rig.start("b1"));
  await rig.untilConverged();
  expect((await configOf(rig, "a1"))?.islands).toEqual(["b1", "c1", "a1"].map(hashOf));
});

test("an empty store joins a single island only after its whole list has responded", async () => {
  const servers = ["a1", "b1", "c1"];
  const rig = new Islands({ servers, join: (name) => (name === "a1" ? [name] : servers) });
  await rig.run(Promise.all([rig.start("a1"), rig.start("b1")]));
  await logged(rig, "a1", "tc.admission.waiting", "has yet to hear from");
  expect(await configOf(rig, "b1")).toBeUndefined();
  await rig.run(rig.start("c1"));
  await rig.untilConverged();
  expect((await configOf(rig, "b1"))?.islands).toHaveLength(3);
});

test("the second of two islands is admitted at the first attempt", async () => {
  const rig = new Islands({ servers: ["a1", "b1"] });
  await rig.run(rig.start("b1"));
  await rig.run(rig.start("a1", { passive: true }));
  await rig.clock.advance(1_500);
  await rig.run(rig.takeOver("a1"));
  await rig.untilConverged();
  expect(rig.calls.filter(({ name }) => name === "tc.admit")).toHaveLength(1);
});

test("the voters are recovered although an island leads that belongs to no cluster", async () => {
  const lists: Record<string, string[]> = { b1: ["b1", "c1"], c1: ["b1", "c1"], a1: ["a1", "c1"] };
  const rig = new Islands({ servers: ["a1", "b1", "c1"], join: (name) => lists[name] ?? [] });
  await rig.run(Promise.all([rig.start("b1"), rig.start("c1")]));
  await rig.untilConverged();
  for (const name of ["b1", "c1"]) rig.abort(name);
  await rig.run(rig.start("a1"));
  await rig.elected();
  await rig.run(rig.start("c1"));
  expect(await rig.elected()).toBe("a1");
  await rig.until(() =>
    rig
      .engine("c1")
      .islands.status({})
      .then(({ islands }) => islands.length === 3),
  );
  const { config } = await rig.run(rig.engine("c1").islands.recover({}));
  expect(config?.islands).toEqual([hashOf("c1")]);
});

test("an outcome that is on its way to an island is not sent again after its removal", async () => {
  const rig = await Islands.bootstrapped({ servers: ["a1", "b1"] });
  rig.abort("b1");
  await rig.elected();
  const { promise: timeout, reject } = Promise.withResolvers<void>();
  rig.intercept = ({ name }) => (name === "tc.vote" ? timeout : undefined);
  const sent = (): number => rig.calls.filter(({ name }) => name === "tc.vote").length;
  const { islands, transactions } = rig.engine("a1");
  await rig.run(transactions.decide({ txnId: rig.txnId(), state: "commit" }));
  await rig.until(() => sent() > 0);
  await rig.run(islands.remove({ backendHash: hashOf("b1") }));
  await rig.clock.advance(200);
  reject(new Error("no answer"));
  await rig.clock.advance(10_000);
  expect(sent()).toBe(1);
});

test("a store that was moved still gives up a bootstrap that has lost to a rival", async () => {
  const servers = ["a1", "b1", "c1"];
  let suffix = "";
  const rig = new Islands({
    servers,
    join: (name) => (name === "a1" ? servers : ["b1", "c1"]),
    island: (name) => ({ place: name + suffix }),
  });
  rig.intercept = ({ from, name }) => {
    const isPoll = name === "tc.standing";
    if (from === "a1" ? !isPoll : isPoll) throw new Error("lost");
  };
  await rig.run(Promise.all(servers.map((name) => rig.start(name))));
  await rig.until(() => configOf(rig, "a1"));
  rig.abort("a1");
  rig.intercept = undefined;
  await rig.untilConverged();
  suffix = ", moved";
  await rig.run(rig.start("a1"));
  await rig.untilConverged();
  expect((await configOf(rig, "a1"))?.islands).toEqual(["b1", "c1", "a1"].map(hashOf));
});

describe("an empty store and a cluster that its list does not name", () => {
  /** b, c and d are a cluster. a and e have one list. `introduce` puts e on the list of b. */
  async function twoLists() {
    const lists: Record<string, string[]> = { a1: ["a1", "e1"], e1: ["a1", "e1"] };
    const servers = ["b1", "c1", "d1"];
    const rig = await Islands.bootstrapped({ servers, join: (name) => lists[name] ?? servers });
    const introduce = async (): Promise<void> => {
      await rig.run(rig.stop("b1"));
      lists.b1 = [...servers, "e1"];
      await rig.run(rig.start("b1"));
    };
    return { rig, introduce };
  }

  test("it waits for the silent server of its list, and then they join together", async () => {
    const { rig, introduce } = await twoLists();
    await introduce();
    await rig.run(rig.start("e1"));
    await logged(rig, "b1", "tc.admission.waiting", "has yet to hear from");
    expect(await configOf(rig, "e1")).toBeUndefined();
    await rig.run(rig.start("a1"));
    await rig.clock.advance(30_000);
    const [first, second] = [await configOf(rig, "a1"), await configOf(rig, "e1")];
    expect(second?.clusterId).toBeDefined();
    expect(second?.clusterId).toBe(first?.clusterId);
  });

  test("it goes to the cluster of its list, although the other is larger", async () => {
    const { rig, introduce } = await twoLists();
    rig.intercept = ({ from, name }) => {
      if (from === "a1" && name === "tc.admit") throw new Error("lost");
    };
    await rig.run(Promise.all([rig.start("a1"), rig.start("e1")]));
    await rig.until(() => configOf(rig, "a1"));
    await introduce();
    await logged(rig, "b1", "tc.admission.waiting", "waits for the others");
    rig.intercept = undefined;
    const { clusterId } = await rig.until(() => configOf(rig, "e1"));
    expect(clusterId).toBe((await configOf(rig, "a1"))?.clusterId);
  });

  test("if its list has no cluster, the first island joins and the other follows", async () => {
    const { rig, introduce } = await twoLists();
    await introduce();
    let isSlow = true;
    rig.intercept = ({ from, to, name }) => {
      if (isSlow && to === "a1" && name === "tc.admit") throw new Error("lost");
      // The first island must not bootstrap a cluster before it has learned of the other one.
      if (isSlow && from === "a1" && to === "e1" && name === "tc.standing") throw new Error("lost");
    };
    await rig.run(Promise.all([rig.start("a1"), rig.start("e1")]));
    await logged(rig, "b1", "tc.admission.waiting", "waits for the others");
    await rig.clock.advance(10_000);
    expect(await configOf(rig, "e1")).toBeUndefined();
    isSlow = false;
    await rig.untilConverged();
    expect((await configOf(rig, "e1"))?.islands).toHaveLength(5);
  });

  test("an emptied voter returns to it, although no server of its list responds", async () => {
    const servers = ["a1", "b1", "c1"];
    const lists: Record<string, string[]> = {};
    const rig = await Islands.bootstrapped({ servers, join: (name) => lists[name] ?? servers });
    rig.abort("c1");
    await rig.run(
      rig.store("c1").apply([{ kind: "delete", name: acceptorStateName, when: { kind: "any" } }]),
    );
    lists.c1 = ["c1", "z1"];
    await rig.run(rig.start("c1"));
    await rig.untilConverged();
    expect(rig.logs.map(({ event }) => event)).toContain("tc.cluster.joined");
  });
});
