/** An island leaves its cluster for good. */
import { describe, expect, test } from "vitest";
import { islandProblems } from "../../../../../src/features/islands/api/island-health.ts";
import { acceptorStateName } from "../../../../../src/features/islands/engine/consensus/vote-records.ts";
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

const statusOf = (fixture: Islands, server: string) => fixture.engine(server).islands.status({});

function depart(fixture: Islands, at: string, server: string) {
  return fixture.run(fixture.engine(at).islands.depart({ backendHash: hashOf(server) }));
}

/** Long enough for a poll and several announcements. */
const someRounds = (fixture: Islands) => fixture.clock.advance(6_000);

async function expectApart(fixture: Islands, server: string, others: readonly string[]) {
  await someRounds(fixture);
  expect(await statusOf(fixture, server)).toMatchObject({
    left: "island",
    members: [endpointOf(server)],
    leaderEndpoint: endpointOf(server),
    config: { islands: [hashOf(server)] },
  });
  for (const other of others) {
    const { config, members, islands } = await statusOf(fixture, other);
    expect(config?.islands).not.toContain(hashOf(server));
    expect(members).not.toContain(endpointOf(server));
    expect(islands.map(({ backendHash }) => backendHash)).not.toContain(hashOf(server));
  }
  for (const one of [server, ...others]) {
    const txnId = fixture.txnId();
    await stage(fixture, one, txnId, { key: "later" });
    expect(await decide(fixture, one, txnId, "commit")).toBe("commit");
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
    const fixture = await Islands.bootstrapped({ servers: [], ...options });
    const others = fixture.running.filter((server) => server !== leaving);
    const txnId = fixture.txnId();
    await stage(fixture, leaving, txnId);
    expect(await decide(fixture, leaving, txnId, "commit")).toBe("commit");
    const { config, isApart } = await depart(fixture, at, leaving);
    expect([isApart, config.voters.map((one) => one.store ?? one.backendHash)]).toEqual([
      true,
      voters,
    ]);
    await expectApart(fixture, leaving, others);
    expect(await shown(fixture, leaving)).toBe(txnId);
    expect(await decide(fixture, others[0] ?? "", txnId, "rollback")).toBe("txn_conflict");
  });

  test("finishes its transactions first, and begins no others", async () => {
    const fixture = await Islands.bootstrapped({ servers: three });
    const staged = fixture.txnId();
    const leased = fixture.txnId();
    await stage(fixture, "c1", staged);
    const lease = await fixture.engine("c1").acquire({ key: "leased", owner: "x", txnId: leased });
    await expect(depart(fixture, "a1", "c1")).rejects.toThrow(`transaction ${staged}, ${leased}`);
    const [problem] = islandProblems(await statusOf(fixture, "b1"));
    expect(problem?.fix).toBe("lockd tc leave https://c1.test completes that");
    const late = { txnId: fixture.txnId(), txnLocal: false };
    const c = fixture.engine("c1");
    await expect(c.acquire({ key: "new", owner: "x", ...late })).rejects.toThrow("is leaving");
    const sent = c.queues.enqueue({ queue: "q", ...late }, Buffer.from("m"));
    await expect(fixture.run(sent)).rejects.toThrow("is leaving");
    await c.acquire({ key: "local", owner: "x" });
    await fixture.run(c.update(lease, Buffer.from('{"by":"me"}')));
    for (const txnId of [staged, leased])
      expect(await decide(fixture, "a1", txnId, "commit")).toBe("commit");
    expect((await depart(fixture, "b1", "c1")).isApart).toBe(true);
    expect([await shown(fixture, "c1"), await shown(fixture, "c1", "leased")]).toEqual([
      staged,
      "me",
    ]);
  });

  test("decides no transaction of its former cluster, not even one under way", async () => {
    const fixture = await Islands.bootstrapped({ servers: three });
    const txnId = fixture.txnId();
    await stage(fixture, "b1", txnId);
    const { config } = await statusOf(fixture, "a1");
    // The ballot fails only when the leader has become the sole voter of a cluster of its own.
    fixture.intercept = async ({ request }) => {
      if (!JSON.stringify(request).includes(txnId)) return;
      while ((await statusOf(fixture, "a1")).left === undefined) await pause(fixture.clock, 10);
    };
    const request = { txnId, state: "commit", forwarded: "1", clusterId: config?.clusterId };
    const underWay = fixture.engine("a1").transactions.decide(request);
    underWay.catch(() => {});
    await depart(fixture, "b1", "a1");
    await expect(fixture.run(underWay)).rejects.toThrow("has left its cluster");
    expect(await decide(fixture, "a1", fixture.txnId(), "commit")).toBe("txn_not_found");
  });

  test("stays apart over a restart and a move, and joins again when told to", async () => {
    let place = "here";
    const fixture = await Islands.bootstrapped({ servers: three, island: () => ({ place }) });
    await depart(fixture, "a1", "c1");
    fixture.abort("c1");
    place = "elsewhere";
    await fixture.run(fixture.start("c1"));
    await expectApart(fixture, "c1", ["a1", "b1"]);
    await fixture.node("c1").announce({ selfEndpoint: endpointOf("c1") }, asServer("c1"));
    await fixture.untilConverged();
    const txnId = fixture.txnId();
    for (const server of three) await stage(fixture, server, txnId);
    expect(await decide(fixture, "c1", txnId, "commit")).toBe("commit");
    expect(islandProblems(await statusOf(fixture, "a1"))).toEqual([]);
  });

  test.each(["returns", "is lost"])("stays while the only other is down, which %s", async (end) => {
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"] });
    fixture.abort("b1");
    const voters = [{ store: witnessUrl }];
    await fixture.run(fixture.engine(await fixture.elected()).islands.nameVoters({ voters }));
    await expect(depart(fixture, "a1", "a1")).rejects.toThrow("islands that would stay");
    const txnId = fixture.txnId();
    await stage(fixture, "a1", txnId);
    expect(await decide(fixture, "a1", txnId, "commit")).toBe("commit");
    if (end === "is lost") {
      expect((await depart(fixture, "a1", "b1")).config.islands).toEqual([hashOf("a1")]);
      return;
    }
    await fixture.run(fixture.start("b1"));
    await depart(fixture, "a1", "a1");
    // The other island learns of the removal when it next polls the witness.
    await fixture.until(async () => (await statusOf(fixture, "b1")).config?.islands.length === 1);
    await expectApart(fixture, "a1", ["b1"]);
    expect(await decide(fixture, "b1", txnId, "rollback")).toBe("txn_conflict");
  });

  test("leaves while the only other is down, if that one knows the witness", async () => {
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"], witness: true });
    await fixture.clock.advance(6_000);
    fixture.abort("b1");
    await depart(fixture, "a1", "a1");
    await fixture.run(fixture.start("b1"));
    await fixture.until(async () => (await statusOf(fixture, "b1")).config?.islands.length === 1);
    await expectApart(fixture, "a1", ["b1"]);
  });

  test("does not decide alone what it had forwarded to the leader before it left", async () => {
    const fixture = await Islands.bootstrapped({ servers: three });
    const txnId = fixture.txnId();
    await stage(fixture, "b1", txnId);
    const forwarded = Promise.withResolvers<void>();
    const left = Promise.withResolvers<void>();
    fixture.intercept = async ({ from, name }) => {
      if (from !== "c1" || name !== "txn.decide") return;
      forwarded.resolve();
      await left.promise;
      throw new Error("lost");
    };
    const clusterId = (await statusOf(fixture, "c1")).config?.clusterId;
    const commit = fixture.engine("c1").transactions.decide({ txnId, state: "commit", clusterId });
    const ended = commit.catch((error: unknown) => error);
    await fixture.run(forwarded.promise);
    await depart(fixture, "a1", "c1");
    left.resolve();
    expect(await fixture.run(ended)).toMatchObject({ code: "txn_not_found" });
    expect(await decide(fixture, "b1", txnId, "rollback")).toBe("rollback");
  });

  test("keeps its votes until the new voters have copied them", async () => {
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"] });
    const txnId = fixture.txnId();
    fixture.intercept = ({ name, request }) => {
      if (name === "tc.book" && (request as { last?: true }).last) throw new Error("lost");
    };
    expect(await decide(fixture, "a1", txnId, "commit")).toBe("commit");
    await expect(depart(fixture, "a1", "a1")).rejects.toThrow("cannot begin");
    fixture.cut("a1", "b1");
    await someRounds(fixture);
    expect((await statusOf(fixture, "a1")).left).toBeUndefined();
    fixture.intercept = undefined;
    fixture.heal();
    await expectApart(fixture, "a1", ["b1"]);
    expect(await decide(fixture, "b1", txnId, "rollback")).toBe("txn_conflict");
  });
});

describe("an island that is down", () => {
  async function removedWhileDown(options: Partial<IslandsOptions> = {}) {
    const fixture = await Islands.bootstrapped({ servers: three, ...options });
    const committed = fixture.txnId();
    const open = fixture.txnId();
    await stage(fixture, "a1", committed, { ttlSeconds: 20 });
    await stage(fixture, "a1", open, { key: "open", ttlSeconds: 20 });
    const lease = await stage(fixture, "b1", committed);
    fixture.abort("a1");
    await fixture.run(fixture.engine("b1").release(lease));
    expect((await depart(fixture, "b1", "a1")).isApart).toBe(false);
    return { fixture, committed };
  }

  test("needs no leader; once back, it ends its transactions and leaves", async () => {
    const { fixture, committed } = await removedWhileDown();
    await fixture.run(fixture.start("a1"));
    await fixture.until(async () => (await statusOf(fixture, "a1")).left);
    expect([await shown(fixture, "a1"), await shown(fixture, "a1", "open")]).toEqual([
      committed,
      undefined,
    ]);
    await expectApart(fixture, "a1", ["b1", "c1"]);
  });

  test("stages nothing under an earlier lease while it becomes standalone", async () => {
    const fixture = await Islands.bootstrapped({ servers: three });
    const c = fixture.engine("c1");
    const lease = await c.acquire({ key: "k", owner: "x", txnId: fixture.txnId() });
    fixture.down("c1");
    await depart(fixture, "a1", "c1");
    const store = fixture.store("c1");
    const apply = store.apply.bind(store);
    const detaching = Promise.withResolvers<void>();
    const updated = Promise.withResolvers<void>();
    store.apply = async (batch) => {
      const result = await apply(batch);
      if (!Buffer.from(store.objects.get(acceptorStateName)?.bytes ?? []).includes("isApart")) {
        return result;
      }
      store.apply = apply;
      detaching.resolve();
      return updated.promise.then(() => result);
    };
    fixture.heal();
    await fixture.run(detaching.promise);
    await expect(fixture.run(c.update(lease, Buffer.from("{}")))).rejects.toThrow("is leaving");
    updated.resolve();
    await expectApart(fixture, "c1", ["a1", "b1"]);
    expect(await shown(fixture, "c1")).toBeUndefined();
  });

  test.each([false, true])("and returns revoked gets its outcomes; finish: %s", async (finish) => {
    const { fixture, committed } = await removedWhileDown(named);
    for (const server of fixture.running) {
      expect(fixture.node(server).liveMembers()).not.toContain(endpointOf("a1"));
    }
    fixture.intercept = ({ from }) => {
      if (from === "a1") throw new Error("hung up", { cause: { by: "them" } });
    };
    await fixture.run(fixture.start("a1"));
    await someRounds(fixture);
    const fix = "run lockd tc leave a --finish on another island";
    expect(islandProblems(await statusOf(fixture, "a1"))[0]?.fix).toContain(fix);
    const { story } = await fixture.run(
      fixture.engine("a1").transactions.explain({ txnId: committed }),
    );
    expect(story.join("\n")).toContain(fix);
    fixture.abort("c1");
    await fixture.run(fixture.start("c1"));
    const again = () => fixture.run(fixture.engine("c1").islands.depart({ name: "a", finish }));
    await expect(again()).rejects.toMatchObject({ code: "txn_pending" });
    expect(await again()).toMatchObject({ isApart: true, revoked: finish ? [] : ["a1"] });
    expect([await shown(fixture, "a1"), await shown(fixture, "a1", "open")]).toEqual([
      committed,
      undefined,
    ]);
  });
});

describe("revocation", () => {
  const revokedAt = (fixture: Islands, server: string) =>
    fixture.list(server).current.revoked.toSorted();

  test("covers standbys and renewals, and reaches a server that was down", async () => {
    const servers = ["a1", "a2", "b1", "c1", "c2", "d1"];
    const fixture = await Islands.bootstrapped({ servers, ...named });
    await someRounds(fixture);
    const renewed = { endpoint: endpointOf("c1"), serials: ["renewed"] };
    await fixture.list("d1").change((list) => withServer(list, renewed));
    fixture.abort("d1");
    const result = await depart(fixture, "c1", "c1");
    expect(result).toMatchObject({ revoked: ["c1", "c2"], unconfirmed: [endpointOf("d1")] });
    for (const server of ["a1", "a2", "b1"])
      expect(revokedAt(fixture, server)).toEqual(["c1", "c2"]);
    await fixture.run(fixture.start("d1"));
    await someRounds(fixture);
    for (const server of ["a2", "d1"])
      expect(revokedAt(fixture, server)).toEqual(["c1", "c2", "renewed"]);
    for (const server of ["c1", "c2"]) expect(revokedAt(fixture, server)).toEqual([]);
  });

  test("spares a certificate that a remaining server uses, or may use", async () => {
    const presented = (server: string) => (server === "a1" ? ["a1"] : [server, "common"]);
    const fixture = await Islands.bootstrapped({ servers: three, ...named, presented });
    await someRounds(fixture);
    fixture.abort("b1");
    const forgetB = (one: { name?: string | undefined }) =>
      one.name === "b" ? { presented: [] } : {};
    await fixture.list("a1").change((list) => {
      return { ...list, servers: list.servers.map((one) => ({ ...one, ...forgetB(one) })) };
    });
    expect(await depart(fixture, "a1", "c1")).toMatchObject({
      revoked: [],
      unproven: ["c1", "common"],
    });
    await fixture.run(fixture.start("b1"));
    await someRounds(fixture);
    expect(await depart(fixture, "a1", "c1")).toMatchObject({
      revoked: ["c1"],
      shared: ["common"],
    });
    expect(revokedAt(fixture, "b1")).toEqual(["c1"]);
  });

  test("frees the name of an island that enrolled and never started", async () => {
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"], ...named });
    const enrolled = { endpoint: endpointOf("c1"), name: "c", serials: ["issued"] };
    await fixture.list("a1").change((list) => withServer(list, enrolled));
    const result = await fixture.run(fixture.engine("a1").islands.depart({ name: "c" }));
    expect(result).toMatchObject({ backendHash: undefined, revoked: ["issued"], unconfirmed: [] });
    expect(fixture.list("a1").current.servers.map(({ name }) => name)).toEqual(["a", "b"]);
  });

  test.each(["running", "down"])("an island that left while %s can enrol again", async (state) => {
    let serial = "old";
    const presented = (server: string) => [server === "a1" ? serial : server];
    const options = { servers: ["a1", "b1"], witness: true, ...named, presented };
    const fixture = await Islands.bootstrapped(options);
    await someRounds(fixture);
    if (state === "down") fixture.abort("a1");
    const { revoked, config } = await depart(fixture, "b1", "a1");
    expect(revoked).toEqual(["old"]);
    const sent = fixture.calls.length;
    if (state === "running") await fixture.run(fixture.stop("a1"));
    // A server blocks an address that keeps presenting a revoked certificate.
    expect(fixture.calls.slice(sent).filter(({ from }) => from === "a1")).toEqual([]);
    serial = "new";
    const a = { endpoint: endpointOf("a1"), name: "a" };
    const b = { endpoint: endpointOf("b1") };
    await fixture.list("b1").change((list) => withServer(list, a));
    await fixture.list("a1").change(() => ({ servers: [a, b], revoked: [], invited: true }));
    await fixture.run(fixture.start("a1"));
    await someRounds(fixture);
    await fixture.untilConverged();
    expect((await statusOf(fixture, "a1")).config?.clusterId).toBe(config.clusterId);
    expect((await depart(fixture, "b1", "a1")).revoked).toEqual(["new", "old"]);
    await expectApart(fixture, "a1", ["b1"]);
  });
});

test("a server that stops during a poll does not blame the witness", async () => {
  const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"], witness: true });
  // While a voter is down, every round polls the witness, after the islands.
  fixture.abort("b1");
  await someRounds(fixture);
  let stopped: Promise<unknown> | undefined;
  fixture.intercept = async ({ name }) => {
    if (name !== "tc.standing") return;
    stopped ??= fixture.stop("a1");
    await pause(fixture.clock, 3_000);
  };
  await fixture.until(() => stopped !== undefined);
  await fixture.run(stopped ?? Promise.resolve());
  expect(fixture.logs.filter(({ event }) => event === "tc.witness.silent")).toEqual([]);
});

test("nothing changes if the island is unknown or the last, or the voters are lost", async () => {
  const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"] });
  await expect(depart(fixture, "a1", "x1")).rejects.toThrow("no island of this cluster");
  const finishing = fixture
    .engine("a1")
    .islands.depart({ backendHash: hashOf("b1"), finish: true });
  await expect(fixture.run(finishing)).rejects.toThrow("has not left");
  await expect(fixture.run(fixture.engine("a1").islands.depart({}))).rejects.toThrow(
    "no island of this",
  );
  fixture.abort("a1");
  await expect(depart(fixture, "b1", "a1")).rejects.toThrow("lockd tc recover");
  await fixture.run(fixture.start("a1"));
  await fixture.untilConverged();
  await stage(fixture, "a1", fixture.txnId());
  await depart(fixture, "a1", "b1");
  await expect(depart(fixture, "a1", "a1")).rejects.toThrow("the only island");
});
