import { describe, expect, test } from "vitest";
import {
  islandProblems,
  islandsSummary,
} from "../../../../../src/features/islands/api/island-health.ts";
import { withConfig } from "../../../../../src/features/islands/engine/membership/known-servers.ts";
import { emptyIslandList } from "../../../../../src/features/islands/ports/island-list.ts";
import { endpointOf, hashOf, Islands, nameOf } from "../../../../support/islands.ts";

const names: Readonly<Record<string, string>> = { a: "eu", b: "us", c: "ap" };
const name = (server: string) => names[server.charAt(0)];

/** As after `tc init` and `tc join`: the first server starts alone, the others know only it. */
async function invited(servers: readonly string[]): Promise<Islands> {
  const join = (server: string) => (server === "a1" ? [] : ["a1", server]);
  const island = (server: string) => ({ version: `1.2.3-${server}` });
  const fixture = new Islands({ servers, join, name, island });
  for (const server of servers) await fixture.run(fixture.start(server));
  await fixture.untilConverged();
  return fixture;
}

const listed = (fixture: Islands, server: string) =>
  fixture.list(server).current.servers.map((one) => `${one.name} ${nameOf(one.endpoint)}`);

describe("a named server", () => {
  test("lists nothing while it is alone", async () => {
    const fixture = await invited(["a1"]);
    await fixture.clock.advance(6_000);
    expect(listed(fixture, "a1")).toEqual([]);
    expect(await fixture.engine("a1").islands.status({})).toMatchObject({ name: "eu" });
  });

  test("learns all servers, also as a standby, and names an island that is down", async () => {
    const fixture = await invited(["a1", "a2", "b1", "b2", "c1"]);
    await fixture.until(() =>
      fixture.running.every((server) => listed(fixture, server).length === 5),
    );
    expect(listed(fixture, "b2")).toEqual(["eu a1", "eu a2", "us b1", "us b2", "ap c1"]);
    for (const server of ["b1", "b2", "c1"]) fixture.abort(server);
    await fixture.run(fixture.start("c1"));
    const { islands } = await fixture.engine("c1").islands.status({});
    const endpoints = ["b1", "b2"].map(endpointOf);
    expect(islands[1]).toMatchObject({ name: "us", reachable: false, endpoints });
  });

  test("reports the version of each island, but not of one that has fallen silent", async () => {
    const fixture = await invited(["a1", "b1", "c1"]);
    const versions = async () =>
      (await fixture.engine("a1").islands.status({})).islands.map(({ version }) => version);
    expect(await versions()).toEqual(["1.2.3-a1", "1.2.3-b1", "1.2.3-c1"]);
    fixture.abort("b1");
    await fixture.clock.advance(30_000);
    expect(await versions()).toEqual(["1.2.3-a1", undefined, "1.2.3-c1"]);
  });

  test("does not decide alone after its store was emptied, although it has no --join", async () => {
    const fixture = await invited(["a1", "b1", "c1"]);
    await fixture.clock.advance(6_000);
    const { config } = await fixture.engine("a1").islands.status({});
    expect(config?.voters).toHaveLength(3);
    for (const server of fixture.running) fixture.abort(server);
    fixture.emptyStore("a1");
    await fixture.run(fixture.start("a1"));
    await fixture.clock.advance(10_000);
    const awaited = ["b1", "c1"].map(endpointOf);
    expect(await fixture.engine("a1").islands.status({})).toMatchObject({
      config: undefined,
      awaited,
    });
    for (const server of ["b1", "c1"]) await fixture.run(fixture.start(server));
    await fixture.untilConverged();
    const after = await fixture.engine("a1").islands.status({});
    expect(after.config?.clusterId).toBe(config?.clusterId);
  });

  test.each(["a1", "b1"])("lets nobody join while the list of %s is unwritable", async (server) => {
    const fixture = new Islands({ servers: ["a1", "b1"], join: () => [], name });
    const list = fixture.list(server);
    const { change } = list;
    list.change = () => Promise.reject(new Error("the disk is full"));
    for (const one of ["a1", "b1"]) await fixture.run(fixture.start(one));
    const caller = { identity: "b1", nodeId: "node-b1", require: () => {} };
    await fixture.node("a1").announce({ selfEndpoint: endpointOf("b1") }, { caller });
    await fixture.clock.advance(10_000);
    expect((await fixture.engine("b1").islands.status({})).config?.islands).toEqual([hashOf("b1")]);
    list.change = change;
    await fixture.untilConverged();
  });

  test("drops a removed island, so that an emptied store does not wait for it", async () => {
    const fixture = await invited(["a1", "b1", "c1", "c2"]);
    await fixture.until(
      () => listed(fixture, "a1").length === 4 && listed(fixture, "b1").length === 4,
    );
    for (const server of ["c2", "c1"]) await fixture.run(fixture.stop(server));
    const leader = await fixture.elected();
    await fixture.run(fixture.engine(leader).islands.remove({ backendHash: hashOf("c1") }));
    await fixture.until(
      () => listed(fixture, "a1").length === 2 && listed(fixture, "b1").length === 2,
    );
    expect(fixture.node("a1").join).toEqual(["a1", "b1"].map(endpointOf));
  });

  test("does not wait for a retired standby of an island that responds", async () => {
    const fixture = await invited(["a1", "a2", "b1"]);
    await fixture.until(() => listed(fixture, "b1").length === 3);
    for (const server of ["a2", "b1"]) fixture.abort(server);
    fixture.emptyStore("b1");
    await fixture.run(fixture.start("b1"));
    await fixture.untilConverged();
  });

  test("names the islands in errors, problems and explanations", async () => {
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1", "c1"], name });
    const engine = fixture.engine("a1");
    expect(islandsSummary(await engine.islands.status({}))).toContain(
      "leader eu (https://a1.test)",
    );
    const earlier = { key: "bert", owner: "test", txnId: fixture.txnId() };
    await fixture.run(fixture.engine("c1").acquire(earlier));
    fixture.abort("c1");
    const participants = [{ namespace: "default", key: "bert", backendHash: hashOf("c1") }];
    const decision = { txnId: earlier.txnId, state: "commit", participants } as const;
    const unconfirmed = /c1.test \(backend island-c\): .*, on island ap$/;
    await expect(fixture.run(engine.transactions.decide(decision))).rejects.toThrow(unconfirmed);
    const txnId = fixture.txnId();
    await fixture.run(engine.acquire({ key: "anna", owner: "test", txnId }));
    fixture.abort("b1");
    await fixture.clock.advance(6_000);
    const commit = fixture.run(engine.transactions.decide({ txnId, state: "commit" }));
    await expect(commit).rejects.toThrow(/island us: .*island ap: /);
    const { story } = await fixture.run(engine.transactions.explain({ txnId }));
    expect(story.join("\n")).toMatch(
      /island eu \(here\).*vote of island us.*bring back island us/s,
    );
    expect(story.join("\n")).not.toContain("island-");
  });

  test("gives an island's name to the store that has replaced it at its address", async () => {
    const restored = new Set<string>();
    const hash = (server: string) => (restored.has(server) ? "restored" : hashOf(server));
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1", "c1"], name, hash });
    restored.add("c1");
    fixture.abort("c1");
    fixture.emptyStore("c1");
    await fixture.run(fixture.start("c1"));
    const named = async () =>
      (await fixture.engine("a1").islands.status({})).islands.map((one) => one.name);
    await fixture.until(async () => (await named()).length === 4);
    expect(await named()).toEqual(["eu", "us", undefined, "ap"]);
  });

  test("reports two islands with one name, and ignores a name that breaks the rule", async () => {
    const twins = (server: string) => (server === "c1" ? "\u001b[2J" : "eu");
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1", "c1"], name: twins });
    const { islands } = await fixture.engine("a1").islands.status({});
    expect(islands.map((one) => one.name)).toEqual(["eu", "eu", undefined]);
    expect(islandProblems(await fixture.engine("b1").islands.status({}))).toMatchObject([
      { text: "the stores island-a and island-b are each named eu, so clients refuse that name" },
    ]);
    const lines = fixture.logs.filter((one) => one.event === "tc.island.name_shared");
    expect(lines.filter(({ server }) => server === "a1")).toMatchObject([
      { fields: { name: "eu", endpoints: "https://a1.test https://b1.test" } },
    ]);
  });
});

test("only a later configuration of the same cluster drops a server from the list", () => {
  const config = { clusterId: "one", epoch: 5, islands: ["a", "b"], voters: [], previous: [] };
  const us = { endpoint: "https://us", name: "us", backendHash: "b" };
  const standby = { endpoint: "https://us2", name: "us" };
  const list = withConfig({ ...emptyIslandList, servers: [standby] }, config, [us]);
  const after = (change: object) => withConfig(list, { ...config, islands: ["a"], ...change }, []);
  expect(after({ epoch: 4 }).servers).toHaveLength(2);
  expect(after({ epoch: 6, clusterId: "other" }).servers).toHaveLength(2);
  expect(after({ epoch: 6 }).servers).toEqual([]);
});
