/** An island leaves its cluster for good. */
import { describe, expect, test } from "vitest";
import { islandProblems } from "../../../../../src/features/islands/api/island-health.ts";
import { withServer } from "../../../../../src/features/islands/ports/island-list.ts";
import { pause } from "../../../../../src/ports/clock.ts";
import {
  asServer,
  endpointOf,
  hashOf,
  Islands,
  type IslandsOptions,
  witnessUrl,
} from "../../../../support/islands.ts";
import { decide, shown, stage } from "./steps.ts";

const three = ["a1", "b1", "c1"];
const named = {
  name: (server: string) => server.charAt(0),
  presented: (server: string) => [server],
};

const statusOf = (rig: Islands, server: string) => rig.engine(server).islands.status({});

function depart(rig: Islands, at: string, server: string) {
  return rig.run(rig.engine(at).islands.depart({ backendHash: hashOf(server) }));
}

/** Long enough for a poll and several announcements. */
const someRounds = (rig: Islands) => rig.clock.advance(6_000);

async function expectApart(rig: Islands, server: string, others: readonly string[]) {
  await someRounds(rig);
  expect(await statusOf(rig, server)).toMatchObject({
    ...{ left: "island", members: [endpointOf(server)], leaderEndpoint: endpointOf(server) },
    config: { islands: [hashOf(server)] },
  });
  for (const other of others) {
    const { config, members, islands } = await statusOf(rig, other);
    expect(config?.islands).not.toContain(hashOf(server));
    expect(members).not.toContain(endpointOf(server));
    expect(islands.map(({ backendHash }) => backendHash)).not.toContain(hashOf(server));
  }
  for (const one of [server, ...others]) {
    const txnId = rig.txnId();
    await stage(rig, one, txnId, { key: "later" });
    expect(await decide(rig, one, txnId, "commit")).toBe("commit");
  }
}

describe("an island that runs", () => {
  test.each<[string, Partial<IslandsOptions>, string, string, readonly string[]]>([
    ["the voters shrink", { servers: three }, "a1", "c1", ["island-a"]],
    ["it asks by itself, and leads", { servers: three }, "a1", "a1", ["island-b"]],
    ["it is the only voter", { servers: ["a1", "b1"] }, "b1", "a1", ["island-b"]],
    ["the witness goes too", { servers: ["a1", "b1"], witness: true }, "a1", "b1", ["island-a"]],
    [
      "its vote passes on",
      { servers: three, witness: true },
      "b1",
      "b1",
      ["island-a", witnessUrl, "island-c"],
    ],
  ])("leaves, and outcomes stay: %s", async (_, options, at, leaving, voters) => {
    const rig = await Islands.bootstrapped({ servers: [], ...options });
    const others = rig.running.filter((server) => server !== leaving);
    const txnId = rig.txnId();
    await stage(rig, leaving, txnId);
    expect(await decide(rig, leaving, txnId, "commit")).toBe("commit");
    const { config, isApart } = await depart(rig, at, leaving);
    expect([isApart, config.voters.map((one) => one.store ?? one.backendHash)]).toEqual([
      true,
      voters,
    ]);
    await expectApart(rig, leaving, others);
    expect(await shown(rig, leaving)).toBe(txnId);
    expect(await decide(rig, others[0] ?? "", txnId, "rollback")).toBe("txn_conflict");
  });

  test("finishes its transactions first, and begins no others", async () => {
    const rig = await Islands.bootstrapped({ servers: three });
    const [staged, leased] = [rig.txnId(), rig.txnId()];
    await stage(rig, "c1", staged);
    const lease = await rig.engine("c1").acquire({ key: "leased", owner: "x", txnId: leased });
    await expect(depart(rig, "a1", "c1")).rejects.toThrow(`transaction ${staged}, ${leased}`);
    const [problem] = islandProblems(await statusOf(rig, "b1"));
    expect(problem?.fix).toBe("lockd tc leave https://c1.test completes that");
    const late = { txnId: rig.txnId(), txnLocal: false };
    const c = rig.engine("c1");
    await expect(c.acquire({ key: "new", owner: "x", ...late })).rejects.toThrow("is leaving");
    const sent = c.queues.enqueue({ queue: "q", ...late }, Buffer.from("m"));
    await expect(rig.run(sent)).rejects.toThrow("is leaving");
    await c.acquire({ key: "local", owner: "x" });
    await rig.run(c.update(lease, Buffer.from('{"by":"me"}')));
    for (const txnId of [staged, leased])
      expect(await decide(rig, "a1", txnId, "commit")).toBe("commit");
    expect((await depart(rig, "b1", "c1")).isApart).toBe(true);
    expect([await shown(rig, "c1"), await shown(rig, "c1", "leased")]).toEqual([staged, "me"]);
  });

  test("decides no transaction of its former cluster, not even one under way", async () => {
    const rig = await Islands.bootstrapped({ servers: three });
    const txnId = rig.txnId();
    await stage(rig, "b1", txnId);
    const { config } = await statusOf(rig, "a1");
    // The ballot fails only when the leader has become the sole voter of a cluster of its own.
    rig.intercept = async ({ request }) => {
      if (!JSON.stringify(request).includes(txnId)) return;
      while ((await statusOf(rig, "a1")).left === undefined) await pause(rig.clock, 10);
    };
    const request = { txnId, state: "commit", forwarded: "1", clusterId: config?.clusterId };
    const underWay = rig.engine("a1").transactions.decide(request);
    underWay.catch(() => {});
    await depart(rig, "b1", "a1");
    await expect(rig.run(underWay)).rejects.toThrow("has left its cluster");
    expect(await decide(rig, "a1", rig.txnId(), "commit")).toBe("txn_not_found");
  });

  test("stays apart over a restart and a move, and joins again when told to", async () => {
    let place = "here";
    const rig = await Islands.bootstrapped({ servers: three, island: () => ({ place }) });
    await depart(rig, "a1", "c1");
    rig.abort("c1");
    place = "elsewhere";
    await rig.run(rig.start("c1"));
    await expectApart(rig, "c1", ["a1", "b1"]);
    await rig.node("c1").announce({ selfEndpoint: endpointOf("c1") }, asServer("c1"));
    await rig.untilConverged();
    const txnId = rig.txnId();
    for (const server of three) await stage(rig, server, txnId);
    expect(await decide(rig, "c1", txnId, "commit")).toBe("commit");
    expect(islandProblems(await statusOf(rig, "a1"))).toEqual([]);
  });

  test("keeps its votes until the new voters have copied them", async () => {
    const rig = await Islands.bootstrapped({ servers: ["a1", "b1"] });
    const txnId = rig.txnId();
    rig.intercept = ({ name, request }) => {
      if (name === "tc.book" && (request as { last?: true }).last) throw new Error("lost");
    };
    expect(await decide(rig, "a1", txnId, "commit")).toBe("commit");
    await expect(depart(rig, "a1", "a1")).rejects.toThrow("cannot begin");
    rig.cut("a1", "b1");
    await someRounds(rig);
    expect((await statusOf(rig, "a1")).left).toBeUndefined();
    rig.intercept = undefined;
    rig.heal();
    await expectApart(rig, "a1", ["b1"]);
    expect(await decide(rig, "b1", txnId, "rollback")).toBe("txn_conflict");
  });
});

describe("an island that is down", () => {
  async function removedWhileDown(options: Partial<IslandsOptions> = {}) {
    const rig = await Islands.bootstrapped({ servers: three, ...options });
    const [committed, open] = [rig.txnId(), rig.txnId()];
    await stage(rig, "a1", committed, { ttlSeconds: 20 });
    await stage(rig, "a1", open, { key: "open", ttlSeconds: 20 });
    const lease = await stage(rig, "b1", committed);
    rig.abort("a1");
    await rig.run(rig.engine("b1").release(lease));
    expect((await depart(rig, "b1", "a1")).isApart).toBe(false);
    return { rig, committed };
  }

  test("needs no leader; once back, it ends its transactions and leaves", async () => {
    const { rig, committed } = await removedWhileDown();
    await rig.run(rig.start("a1"));
    await rig.until(async () => (await statusOf(rig, "a1")).left);
    expect([await shown(rig, "a1"), await shown(rig, "a1", "open")]).toEqual([
      committed,
      undefined,
    ]);
    await expectApart(rig, "a1", ["b1", "c1"]);
  });

  test.each([false, true])("and returns revoked gets its outcomes; finish: %s", async (finish) => {
    const { rig, committed } = await removedWhileDown(named);
    for (const server of rig.running) {
      expect(rig.node(server).liveMembers()).not.toContain(endpointOf("a1"));
    }
    rig.intercept = ({ from }) => {
      if (from === "a1") throw new Error("hung up", { cause: { by: "them" } });
    };
    await rig.run(rig.start("a1"));
    await someRounds(rig);
    const fix = "run lockd tc leave a --finish on another island";
    expect(islandProblems(await statusOf(rig, "a1"))[0]?.fix).toContain(fix);
    const { story } = await rig.run(rig.engine("a1").transactions.explain({ txnId: committed }));
    expect(story.join("\n")).toContain(fix);
    rig.abort("c1");
    await rig.run(rig.start("c1"));
    const again = () => rig.run(rig.engine("c1").islands.depart({ name: "a", finish }));
    await expect(again()).rejects.toMatchObject({ code: "txn_pending" });
    expect(await again()).toMatchObject({ isApart: true, revoked: finish ? [] : ["a1"] });
    expect([await shown(rig, "a1"), await shown(rig, "a1", "open")]).toEqual([
      committed,
      undefined,
    ]);
  });
});

describe("revocation", () => {
  const revokedAt = (rig: Islands, server: string) => rig.list(server).current.revoked.toSorted();

  test("covers standbys and renewals, and reaches a server that was down", async () => {
    const servers = ["a1", "a2", "b1", "c1", "c2", "d1"];
    const rig = await Islands.bootstrapped({ servers, ...named });
    await someRounds(rig);
    const renewed = { endpoint: endpointOf("c1"), serials: ["renewed"] };
    await rig.list("d1").change((list) => withServer(list, renewed));
    rig.abort("d1");
    const result = await depart(rig, "c1", "c1");
    expect(result).toMatchObject({ revoked: ["c1", "c2"], unconfirmed: [endpointOf("d1")] });
    for (const server of ["a1", "a2", "b1"]) expect(revokedAt(rig, server)).toEqual(["c1", "c2"]);
    await rig.run(rig.start("d1"));
    await someRounds(rig);
    for (const server of ["a2", "d1"])
      expect(revokedAt(rig, server)).toEqual(["c1", "c2", "renewed"]);
    for (const server of ["c1", "c2"]) expect(revokedAt(rig, server)).toEqual([]);
  });

  test("spares a certificate that a remaining server uses, or may use", async () => {
    const presented = (server: string) => (server === "a1" ? ["a1"] : [server, "common"]);
    const rig = await Islands.bootstrapped({ servers: three, ...named, presented });
    await someRounds(rig);
    rig.abort("b1");
    const forgetB = (one: { name?: string | undefined }) =>
      one.name === "b" ? { presented: [] } : {};
    await rig.list("a1").change((list) => {
      return { ...list, servers: list.servers.map((one) => ({ ...one, ...forgetB(one) })) };
    });
    expect(await depart(rig, "a1", "c1")).toMatchObject({
      revoked: [],
      unproven: ["c1", "common"],
    });
    await rig.run(rig.start("b1"));
    await someRounds(rig);
    expect(await depart(rig, "a1", "c1")).toMatchObject({ revoked: ["c1"], shared: ["common"] });
    expect(revokedAt(rig, "b1")).toEqual(["c1"]);
  });

  test("frees the name of an island that enrolled and never started", async () => {
    const rig = await Islands.bootstrapped({ servers: ["a1", "b1"], ...named });
    const enrolled = { endpoint: endpointOf("c1"), name: "c", serials: ["issued"] };
    await rig.list("a1").change((list) => withServer(list, enrolled));
    const result = await rig.run(rig.engine("a1").islands.depart({ name: "c" }));
    expect(result).toMatchObject({ backendHash: undefined, revoked: ["issued"], unconfirmed: [] });
    expect(rig.list("a1").current.servers.map(({ name }) => name)).toEqual(["a", "b"]);
  });

  test.each(["running", "down"])("an island that left while %s can enrol again", async (state) => {
    let serial = "old";
    const presented = (server: string) => [server === "a1" ? serial : server];
    const options = { servers: ["a1", "b1"], witness: true, ...named, presented };
    const rig = await Islands.bootstrapped(options);
    await someRounds(rig);
    if (state === "down") rig.abort("a1");
    const { revoked, config } = await depart(rig, "b1", "a1");
    expect(revoked).toEqual(["old"]);
    const sent = rig.calls.length;
    if (state === "running") await rig.run(rig.stop("a1"));
    // A server blocks an address that keeps presenting a revoked certificate.
    expect(rig.calls.slice(sent).filter(({ from }) => from === "a1")).toEqual([]);
    serial = "new";
    const [a, b] = [{ endpoint: endpointOf("a1"), name: "a" }, { endpoint: endpointOf("b1") }];
    await rig.list("b1").change((list) => withServer(list, a));
    await rig.list("a1").change(() => ({ servers: [a, b], revoked: [], invited: true }));
    await rig.run(rig.start("a1"));
    await someRounds(rig);
    await rig.untilConverged();
    expect((await statusOf(rig, "a1")).config?.clusterId).toBe(config.clusterId);
    expect((await depart(rig, "b1", "a1")).revoked).toEqual(["new", "old"]);
    await expectApart(rig, "a1", ["b1"]);
  });
});

test("a server that stops during a poll does not blame the witness", async () => {
  const rig = await Islands.bootstrapped({ servers: ["a1", "b1"], witness: true });
  // While a voter is down, every round polls the witness, after the islands.
  rig.abort("b1");
  await someRounds(rig);
  let stopped: Promise<unknown> | undefined;
  rig.intercept = async ({ name }) => {
    if (name !== "tc.standing") return;
    stopped ??= rig.stop("a1");
    await pause(rig.clock, 3_000);
  };
  await rig.until(() => stopped !== undefined);
  await rig.run(stopped ?? Promise.resolve());
  expect(rig.logs.filter(({ event }) => event === "tc.witness.silent")).toEqual([]);
});

test("nothing changes if the island is unknown or the last, or the voters are lost", async () => {
  const rig = await Islands.bootstrapped({ servers: ["a1", "b1"] });
  await expect(depart(rig, "a1", "x1")).rejects.toThrow("no island of this cluster");
  const finishing = rig.engine("a1").islands.depart({ backendHash: hashOf("b1"), finish: true });
  await expect(rig.run(finishing)).rejects.toThrow("has not left");
  await expect(rig.run(rig.engine("a1").islands.depart({}))).rejects.toThrow("no island of this");
  rig.abort("a1");
  await expect(depart(rig, "b1", "a1")).rejects.toThrow("lockd tc recover");
  await rig.run(rig.start("a1"));
  await rig.untilConverged();
  await stage(rig, "a1", rig.txnId());
  await depart(rig, "a1", "b1");
  await expect(depart(rig, "a1", "a1")).rejects.toThrow("the only island");
});
