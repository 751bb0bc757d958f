/** Stores that have one backend hash: those of the servers `a1` and `d1`. */
import { describe, expect, test } from "vitest";
import type { Lockd } from "../../../../../src/api/lockd.ts";
import { islandProblems } from "../../../../../src/features/islands/api/island-health.ts";
import { joinCluster } from "../../../../../src/features/islands/client/cluster.ts";
import { OneCluster } from "../../../../../src/features/islands/client/one-cluster.ts";
import { withServer } from "../../../../../src/features/islands/ports/island-list.ts";
import { asServer, endpointOf, hashOf, Islands } from "../../../../support/islands.ts";
import { decide, shown, stage } from "./steps.ts";

const name = (server: string): string => server.charAt(0);
const hash = (server: string): string => hashOf(server === "d1" ? "a1" : server);
const statusOf = (fixture: Islands, server: string) => fixture.engine(server).islands.status({});
const servers = ["a1", "b1", "c1"];
const pair = ["a1", "d1"];

async function expectRefusal(fixture: Islands, server: string, other: string): Promise<void> {
  const text = expect.stringContaining(`same backend hash as the one at ${other}.test`);
  const refusal = { code: "tc_unavailable", detail: text };
  await expect(stage(fixture, server, fixture.txnId())).rejects.toMatchObject(refusal);
  expect(islandProblems(await statusOf(fixture, server))).toMatchObject([{ blocks: true, text }]);
  const admission = new OneCluster(fixture.clock).admit(fixture.engine(server), {});
  await expect(admission).rejects.toMatchObject({ code: "not_one_cluster", message: text });
}

async function expectCommit(fixture: Islands, on: readonly string[]): Promise<void> {
  const txnId = fixture.txnId();
  for (const server of on) await stage(fixture, server, txnId);
  expect(await decide(fixture, on[0] ?? "", txnId, "commit")).toBe("commit");
  for (const server of on) {
    await fixture.until(async () => (await shown(fixture, server)) === txnId);
  }
}

async function start(fixture: Islands, all: readonly string[]): Promise<void> {
  for (const server of all) {
    if (fixture.running.includes(server)) fixture.abort(server);
    await fixture.run(fixture.start(server));
  }
  await fixture.clock.advance(12_000);
}

describe.each([
  ["with names", name],
  ["without names", () => undefined],
])("two stores %s", (_, nameOf) => {
  test("found no cluster", async () => {
    const fixture = new Islands({ servers: pair, name: nameOf, hash });
    await start(fixture, pair);
    expect((await statusOf(fixture, "a1")).config).toBeUndefined();
    await expectRefusal(fixture, "a1", "d1");
    await expectRefusal(fixture, "d1", "a1");
  });

  test("that have each founded one do only local work, until one has a new hash", async () => {
    const now = { join: [] as string[], hash };
    const settings = { join: () => now.join, hash: (server: string) => now.hash(server) };
    const fixture = new Islands({ servers: pair, name: nameOf, ...settings });
    await start(fixture, pair);
    now.join = pair;
    await start(fixture, pair);
    await expectRefusal(fixture, "a1", "d1");
    await expectRefusal(fixture, "d1", "a1");
    const engine = fixture.engine("a1");
    for (const txn of [{}, { txnId: fixture.txnId(), txnLocal: true }]) {
      const lease = await fixture.run(engine.acquire({ key: "local", owner: "test", ...txn }));
      await fixture.run(engine.update(lease, Buffer.from("1")));
      expect(await fixture.run(engine.release(lease))).toMatchObject({ released: true });
    }

    // Clients may still reach a server that the other cannot.
    fixture.abort("d1");
    await fixture.clock.advance(12_000);
    await expectRefusal(fixture, "a1", "d1");
    await start(fixture, ["a1"]);
    await expectRefusal(fixture, "a1", "d1");

    now.hash = hashOf;
    fixture.emptyStore("d1");
    await start(fixture, ["d1"]);
    await expectCommit(fixture, pair);
  });
});

describe("a cluster of three", () => {
  test("goes on beside a duplicate that has founded its own, which refuses", async () => {
    let ofDuplicate: string[] = [];
    const join = (server: string) => (server === "d1" ? ofDuplicate : servers);
    const fixture = await Islands.bootstrapped({ servers, name, hash, join });
    await start(fixture, ["d1"]);
    ofDuplicate = servers;
    await start(fixture, ["d1"]);
    await expectRefusal(fixture, "d1", "a1");
    await expectCommit(fixture, servers);
    for (const server of servers) {
      const status = await statusOf(fixture, server);
      expect(islandProblems(status)).toMatchObject([{ kind: "served twice", blocks: false }]);
      expect(status.islands[0]).toMatchObject({ name: "a", endpoints: [endpointOf("a1")] });
    }
  });

  test("does not give a duplicate the place of an island that is down", async () => {
    const fixture = await Islands.bootstrapped({ servers, name, hash });
    const { config } = await statusOf(fixture, "b1");
    fixture.abort("a1");
    await start(fixture, ["b1", "d1"]);
    const status = await statusOf(fixture, "b1");
    expect(status.config).toEqual(config);
    const original = { name: "a", reachable: false, endpoints: [endpointOf("a1")] };
    expect(status.islands[0]).toMatchObject({ ...original, copies: [endpointOf("d1")] });
    expect((await statusOf(fixture, "d1")).config).toBeUndefined();
    await start(fixture, ["a1"]);
    await expectCommit(fixture, servers);
  });

  test("keeps the original when a duplicate with an outdated entry leaves", async () => {
    const fixture = await Islands.bootstrapped({ servers, name });
    const { config } = await statusOf(fixture, "b1");
    fixture.abort("a1");
    const entry = { name: "d", endpoint: endpointOf("0"), backendHash: hashOf("a1") };
    await fixture.list("b1").change((list) => withServer(list, { ...entry, serials: ["dd"] }));
    await start(fixture, ["b1"]);
    const leave = () => fixture.run(fixture.engine("b1").islands.depart({ name: "d" }));
    await expect(leave()).rejects.toMatchObject({ code: "invalid_voters" });
    await start(fixture, ["a1"]);
    expect(await leave()).toMatchObject({ backendHash: undefined, revoked: ["dd"], config });
  });
});

test("two clusters that each have one of the stores refuse once those have met", async () => {
  const now = { join: ["a1", "b1"] };
  const fixture = new Islands({ servers, name, hash, join: () => now.join });
  await start(fixture, now.join);
  now.join = ["c1", "d1"];
  await start(fixture, now.join);
  now.join = pair;
  await start(fixture, pair);
  await expectRefusal(fixture, "a1", "d1");
  await expectRefusal(fixture, "d1", "a1");
});

describe("tc join without a token refuses a duplicate", () => {
  async function refusedJoin(nameOf: (server: string) => string | undefined): Promise<Islands> {
    const join = (server: string) => (server === "d1" ? [] : servers);
    const fixture = await Islands.bootstrapped({ servers, name: nameOf, hash, join });
    await start(fixture, ["d1"]);
    const clientOf = (server: string) => {
      const announce: Lockd["cluster"]["announce"] = (request) =>
        fixture.node(server).announce(request, asServer("d1"));
      return { islands: fixture.engine(server).islands, cluster: { announce } } as Lockd;
    };
    const joining = joinCluster(clientOf("d1"), clientOf("b1"), {
      self: endpointOf("d1"),
      clock: fixture.clock,
      waitMs: 30_000,
      signal: new AbortController().signal,
      withNames: async (text) => text,
    });
    const detail = expect.stringContaining("its store has the backend hash of the island");
    await expect(fixture.run(joining)).rejects.toMatchObject({ code: "tc_not_joined", detail });
    return fixture;
  }

  test("with another name, and does not announce it", async () => {
    const fixture = await refusedJoin(name);
    expect(fixture.node("b1").liveMembers()).toEqual(servers.map(endpointOf));
  });

  test("without a name, and the cluster goes on", async () => {
    await expectCommit(await refusedJoin(() => undefined), servers);
  });
});

test("a restart without the duplicate in --join ends the refusal", async () => {
  let join: readonly string[] = [];
  const fixture = new Islands({ servers: pair, hash, join: () => join });
  await start(fixture, pair);
  join = pair;
  await start(fixture, pair);
  fixture.abort("d1");
  join = [];
  await start(fixture, ["a1"]);
  await expectCommit(fixture, ["a1"]);
});

test.each([
  ["a voter", "d1"],
  ["an island without a vote", "e1"],
])("the copy of %s stays a copy while its original restarts", async (_, original) => {
  const as = (server: string): string => (server === "a1" ? original : server);
  const fixture = await Islands.bootstrapped({
    servers: ["b1", "c1", "d1", "e1"],
    name: (server) => name(as(server)),
    hash: (server) => hashOf(as(server)),
    presented: (server) => [as(server)],
  });
  const { config } = await statusOf(fixture, "b1");
  const seen = async () =>
    (await statusOf(fixture, "b1")).islands.find((one) => one.name === name(original));
  for (const entry of fixture.store(original).objects) fixture.store("a1").objects.set(...entry);
  await start(fixture, ["a1"]);
  fixture.abort(original);
  await fixture.clock.advance(20_000);
  await start(fixture, [original]);
  expect(await seen()).toMatchObject({ endpoints: [endpointOf(original)], reachable: true });
  expect((await statusOf(fixture, "b1")).config).toEqual(config);
  await expectCommit(fixture, ["b1", original]);

  // With both stopped, starting the copy is a move.
  for (const server of ["a1", original]) fixture.abort(server);
  await fixture.clock.advance(12_000);
  await start(fixture, ["a1"]);
  expect(await seen()).toMatchObject({ endpoints: [endpointOf("a1")], reachable: true });
  await expectCommit(fixture, ["b1", "a1"]);
});
