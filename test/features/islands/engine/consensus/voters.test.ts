/** Outcomes stay what they are while voters change, islands join, and old votes are forgotten. */
import { describe, expect, test } from "vitest";
import { failure } from "../../../../../src/api/errors.ts";
import { pause, within } from "../../../../../src/ports/clock.ts";
import { asServer, endpointOf, hashOf, Islands, witnessUrl } from "../../../../support/islands.ts";
import { backupOf, restored } from "../../../backup/engine/restored-store.ts";
import { decide, participant, shown, stage, stateOrCode } from "./steps.ts";

async function votersOf(fixture: Islands, server: string): Promise<readonly string[]> {
  const { config } = await fixture.engine(server).islands.status({});
  return config?.voters.map(({ backendHash, store }) => backendHash ?? store ?? "") ?? [];
}

async function name(fixture: Islands, ...holders: readonly string[]): Promise<unknown> {
  const voters = holders.map((one) =>
    one.includes(":") ? { store: one } : { backendHash: hashOf(one) },
  );
  return fixture.run(fixture.engine(await fixture.elected()).islands.nameVoters({ voters }));
}

function join(fixture: Islands, server: string, at: string): Promise<unknown> {
  return fixture.run(
    fixture.node(at).announce({ selfEndpoint: endpointOf(server) }, asServer(server)),
  );
}

describe("who votes", () => {
  test("an odd number, in the order of admission", async () => {
    const fixture = new Islands({
      servers: [],
      join: (server) => ["a1", server].slice(server === "a1" ? 1 : 0),
    });
    const counts = [];
    for (const server of ["a1", "b1", "c1", "d1", "e1"]) {
      await fixture.run(fixture.start(server));
      await fixture.untilConverged();
      await fixture.clock.advance(6_000);
      counts.push((await votersOf(fixture, server)).length);
    }
    expect(counts).toEqual([1, 1, 3, 3, 5]);
  });

  test("new voters that share nothing with the old ones know every outcome", async () => {
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1", "c1", "d1"] });
    // More than a page, and the last island learns none of them.
    const ids = Array.from({ length: 1_100 }, () => fixture.txnId());
    fixture.intercept = ({ to, name }) => {
      if (to === "d1" && name === "tc.vote") throw new Error("lost");
    };
    const { transactions } = fixture.engine(await fixture.elected());
    await fixture.run(
      Promise.all(ids.map((txnId) => transactions.decide({ txnId, state: "commit" }))),
    );
    await name(fixture, "d1");
    for (const server of ["a1", "b1", "c1"]) fixture.abort(server);
    await fixture.elected();
    for (const txnId of [ids[0], ids[1_099]])
      expect(await decide(fixture, "d1", txnId ?? "", "rollback")).toBe("txn_conflict");
  });

  test("a reconfiguration whose proposer dies is finished by another server", async () => {
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1", "c1"] });
    const leader = await fixture.elected();
    const rest = fixture.running.filter((server) => server !== leader);
    const txnId = fixture.txnId();
    await stage(fixture, rest[0] ?? "", txnId);
    fixture.intercept = ({ from, request }) => {
      if (from !== leader || (request as { last?: boolean }).last !== true) return;
      fixture.intercept = undefined;
      fixture.abort(leader);
      throw new Error("killed");
    };
    const voters = [...rest.map((one) => ({ backendHash: hashOf(one) })), { store: witnessUrl }];
    void fixture
      .engine(leader)
      .islands.nameVoters({ voters })
      .catch(() => {});
    await fixture.until(() => !fixture.running.includes(leader));
    await fixture.untilConverged();
    expect(await votersOf(fixture, rest[0] ?? "")).toEqual([...rest.map(hashOf), witnessUrl]);
    expect(await decide(fixture, rest[0] ?? "", txnId, "commit")).toBe("commit");
  });

  test.each([
    [["a1", "b1"], "2 voters were named"],
    [["z1"], "is not known"],
    [["a1", "a1", "b1"], "named twice"],
    [["a1", "b1", "mem://other"], "does not open"],
  ])("%j are refused", async (holders, reason) => {
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"] });
    await expect(name(fixture, ...holders)).rejects.toThrow(
      new RegExp(`invalid_voters.*${reason}`),
    );
  });

  test("a restored store has no vote until the others have admitted it anew", async () => {
    let isRestored = false;
    const fixture = await Islands.bootstrapped({
      servers: ["a1", "b1", "c1"],
      island: () => ({ isRestored }),
    });
    const before = (await fixture.engine("c1").islands.standing({})).storeId;
    for (const server of ["b1", "c1"]) fixture.abort(server);
    isRestored = true;
    await fixture.run(fixture.start("c1"));
    isRestored = false;
    await fixture.elected();
    expect(await decide(fixture, "a1", fixture.txnId(), "commit")).toBe("tc_unavailable");
    await fixture.run(fixture.start("b1"));
    await fixture.untilConverged();
    expect((await fixture.engine("c1").islands.standing({})).storeId).not.toBe(before);
    fixture.abort("b1");
    await fixture.elected();
    expect(await decide(fixture, "a1", fixture.txnId(), "commit")).toBe("commit");
  });

  test("two bootstraps at once end as one cluster", async () => {
    const fixture = new Islands({ servers: ["a1", "b1", "c1"] });
    // The first island looks like a standby to the others, and its own bootstrap is slow.
    fixture.intercept = async ({ from, to, name }) => {
      if (to === "a1" && name === "tc.standing") {
        throw failure("node_passive", "b1 owns it", { leaderEndpoint: endpointOf("b1") });
      }
      if (from === "a1" && name === "tc.book") throw new Error("lost");
      if (from === "b1" && name === "tc.standing") await pause(fixture.clock, 300);
    };
    await fixture.run(Promise.all(["c1", "b1", "a1"].map((server) => fixture.start(server))));
    await fixture.clock.advance(5_000);
    fixture.intercept = undefined;
    await fixture.untilConverged();
    expect(fixture.logs.map(({ event }) => event)).toContain("tc.founding.abandoned");
  });
});

describe("an island that was alone", () => {
  async function apart() {
    const fixture = new Islands({ servers: ["a1", "b1"], join: () => [] });
    await fixture.run(Promise.all([fixture.start("a1"), fixture.start("b1")]));
    return fixture;
  }

  test("decides by itself, in one write and without a call", async () => {
    const fixture = await apart();
    const txnId = fixture.txnId();
    await stage(fixture, "b1", txnId);
    await fixture.clock.advance(1_000);
    const plans = fixture.store("b1").applies;
    await fixture.engine("b1").transactions.decide({ txnId, state: "commit", txnLocal: true });
    expect([
      fixture.store("b1").applies - plans,
      fixture.calls,
      await shown(fixture, "b1"),
    ]).toEqual([1, [], txnId]);
  });

  test("leaves no vote in a backup, and what was undecided is rolled back there", async () => {
    const fixture = await apart();
    const txnId = fixture.txnId();
    await stage(fixture, "b1", txnId);
    const { engine } = await restored(await backupOf(fixture.engine("b1")));
    expect((await engine.islands.status({})).config).toBeUndefined();
    expect(await engine.status({ key: "k" })).toMatchObject({ held: false, version: 0 });
    expect((await engine.transactions.decide({ txnId, state: "commit" })).state).toBe("rollback");
  });

  test("keeps what it has decided, and brings along what it has not", async () => {
    const fixture = await apart();
    const decided = fixture.txnId();
    const open = fixture.txnId();
    await stage(fixture, "b1", decided, { key: "decided" });
    await stage(fixture, "b1", open);
    expect(await decide(fixture, "b1", decided, "commit")).toBe("commit");
    await join(fixture, "b1", "a1");
    await fixture.untilConverged();
    expect(await votersOf(fixture, "b1")).toEqual([hashOf("a1")]);
    expect(await decide(fixture, "a1", decided, "rollback")).toBe("txn_conflict");
    await stage(fixture, "a1", open);
    expect(await decide(fixture, "a1", open, "commit")).toBe("commit");
    await fixture.until(async () => (await shown(fixture, "b1")) === open, 1_000);
  });

  test("joins although it keeps deciding, and all of that stays true", async () => {
    const fixture = await apart();
    const committed: string[] = [];
    fixture.intercept = async ({ to, name }) => {
      if (to !== "b1" || name !== "tc.admit") return;
      const txnId = fixture.txnId();
      const commit = fixture.engine("b1").transactions.decide({ txnId, state: "commit" });
      await within(
        fixture.clock,
        100,
        commit.then(
          () => committed.push(txnId),
          () => {},
        ),
      );
    };
    await join(fixture, "b1", "a1");
    await fixture.untilConverged();
    expect(committed.length).toBeGreaterThan(0);
    for (const txnId of committed)
      expect(await decide(fixture, "a1", txnId, "rollback")).toBe("txn_conflict");
  });

  test("is refused as a participant until it has joined", async () => {
    const fixture = await apart();
    fixture.intercept = ({ name }) => {
      if (name === "tc.admit") throw new Error("lost");
    };
    await join(fixture, "b1", "a1");
    await fixture.clock.advance(15_000);
    const commit = { txnId: fixture.txnId(), state: "commit", participants: [participant("b1")] };
    await expect(fixture.run(fixture.engine("a1").transactions.decide(commit))).rejects.toThrow(
      "has not joined",
    );
  });
});

describe("old transactions", () => {
  const brief = {
    engine: { transactions: { retentionSeconds: 100 } },
    island: () => ({ forgetIntervalMs: 10_000 }),
    leaseMs: 15_000,
  };

  test("are refused, then forgotten, and their votes deleted", async () => {
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"], witness: true, ...brief });
    const txnId = fixture.txnId();
    const unused = fixture.txnId();
    expect(await decide(fixture, "b1", txnId, "commit")).toBe("commit");
    const held = await fixture.engine("b1").acquire({ key: "k", owner: "test", txnId: unused });
    await fixture.clock.advance(140_000);
    expect(await decide(fixture, "b1", txnId, "rollback")).toBe("txn_not_found");
    await expect(fixture.engine("b1").update(held, Buffer.from("{}"))).rejects.toThrow(
      "id too old",
    );
    for (const server of fixture.running) {
      expect((await fixture.store(server).list(".lockd/tc/votes/", { limit: 1 })).names).toEqual(
        [],
      );
    }
  });

  test("are remembered while an island is down, until it is removed", async () => {
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"], ...brief });
    const txnId = fixture.txnId();
    expect(await decide(fixture, "a1", txnId, "commit")).toBe("commit");
    fixture.abort("b1");
    await fixture.clock.advance(200_000);
    expect(await decide(fixture, "a1", txnId, "rollback")).toBe("txn_conflict");
    await fixture.run(fixture.engine("a1").islands.remove({ backendHash: hashOf("b1") }));
    await fixture.clock.advance(20_000);
    expect(await decide(fixture, "a1", txnId, "rollback")).toBe("txn_not_found");
  });

  test("are remembered while an island holds one", async () => {
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"], ...brief });
    const txnId = fixture.txnId();
    await stage(fixture, "b1", txnId, { ttlSeconds: 1_000 });
    await fixture.clock.advance(200_000);
    expect((await fixture.engine("a1").islands.status({})).islands.map(({ open }) => open)).toEqual(
      [0, 1],
    );
    expect(await decide(fixture, "b1", txnId, "commit")).toBe("commit");
  });
});

test("after a lost majority, what was accepted counts and the rest is asked for", async () => {
  const fixture = await Islands.bootstrapped({ servers: ["a1", "b1", "c1"] });
  const accepted = fixture.txnId();
  const unknown = fixture.txnId();
  await stage(fixture, "c1", accepted, { key: "accepted" });
  await stage(fixture, "c1", unknown);
  const { islands } = fixture.engine("c1");
  await expect(
    fixture.run(fixture.engine(await fixture.elected()).islands.recover({})),
  ).rejects.toThrow("tc_voters_present");
  const { storeId, votedEpoch: epoch } = await islands.standing({});
  for (const server of ["a1", "b1"]) fixture.abort(server);
  await islands.vote({
    storeId,
    epoch,
    votes: [{ txnId: accepted, ballot: [0], state: "commit" }],
  });
  await fixture.elected();
  expect(await fixture.run(islands.recover({}))).toEqual({ inDoubt: [unknown], config: undefined });
  await fixture.run(islands.recover({ outcomes: [{ txnId: unknown, state: "rollback" }] }));
  await fixture.clock.advance(100);
  expect([await shown(fixture, "c1", "accepted"), await shown(fixture, "c1")]).toEqual([
    accepted,
    undefined,
  ]);
  expect(
    await stateOrCode(fixture, fixture.engine("c1").transactions.replay({ txnId: accepted })),
  ).toBe("commit");
  expect(await decide(fixture, "c1", fixture.txnId(), "commit")).toBe("commit");
});
