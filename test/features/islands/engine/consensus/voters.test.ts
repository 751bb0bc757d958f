/** Outcomes stay what they are while voters change, islands join, and old votes are forgotten. */
import { describe, expect, test } from "vitest";
import { failure } from "../../../../../src/api/errors.ts";
import { pause, within } from "../../../../../src/ports/clock.ts";
import { asServer, endpointOf, hashOf, Islands, witnessUrl } from "../../../../support/islands.ts";
import { backupOf, restored } from "../../../backup/engine/restored-store.ts";
import { decide, participant, shown, stage, stateOrCode } from "./steps.ts";

async function votersOf(rig: Islands, server: string): Promise<readonly string[]> {
  const { config } = await rig.engine(server).islands.status({});
  return config?.voters.map(({ backendHash, store }) => backendHash ?? store ?? "") ?? [];
}

async function name(rig: Islands, ...holders: readonly string[]): Promise<unknown> {
  const voters = holders.map((one) =>
    one.includes(":") ? { store: one } : { backendHash: hashOf(one) },
  );
  return rig.run(rig.engine(await rig.elected()).islands.nameVoters({ voters }));
}

function join(rig: Islands, server: string, at: string): Promise<unknown> {
  return rig.run(rig.node(at).announce({ selfEndpoint: endpointOf(server) }, asServer(server)));
}

describe("who votes", () => {
  test("an odd number, in the order of admission", async () => {
    const rig = new Islands({
      servers: [],
      join: (server) => ["a1", server].slice(server === "a1" ? 1 : 0),
    });
    const counts = [];
    for (const server of ["a1", "b1", "c1", "d1", "e1"]) {
      await rig.run(rig.start(server));
      await rig.untilConverged();
      await rig.clock.advance(6_000);
      counts.push((await votersOf(rig, server)).length);
    }
    expect(counts).toEqual([1, 1, 3, 3, 5]);
  });

  test("new voters that share nothing with the old ones know every outcome", async () => {
    const rig = await Islands.bootstrapped({ servers: ["a1", "b1", "c1", "d1"] });
    // More than a page, and the last island learns none of them.
    const ids = Array.from({ length: 1_100 }, () => rig.txnId());
    rig.intercept = ({ to, name }) => {
      if (to === "d1" && name === "tc.vote") throw new Error("lost");
    };
    const { transactions } = rig.engine(await rig.elected());
    await rig.run(Promise.all(ids.map((txnId) => transactions.decide({ txnId, state: "commit" }))));
    await name(rig, "d1");
    for (const server of ["a1", "b1", "c1"]) rig.abort(server);
    await rig.elected();
    for (const txnId of [ids[0], ids[1_099]])
      expect(await decide(rig, "d1", txnId ?? "", "rollback")).toBe("txn_conflict");
  });

  test("a reconfiguration whose proposer dies is finished by another server", async () => {
    const rig = await Islands.bootstrapped({ servers: ["a1", "b1", "c1"] });
    const leader = await rig.elected();
    const rest = rig.running.filter((server) => server !== leader);
    const txnId = rig.txnId();
    await stage(rig, rest[0] ?? "", txnId);
    rig.intercept = ({ from, request }) => {
      if (from !== leader || (request as { last?: boolean }).last !== true) return;
      rig.intercept = undefined;
      rig.abort(leader);
      throw new Error("killed");
    };
    const voters = [...rest.map((one) => ({ backendHash: hashOf(one) })), { store: witnessUrl }];
    void rig
      .engine(leader)
      .islands.nameVoters({ voters })
      .catch(() => {});
    await rig.until(() => !rig.running.includes(leader));
    await rig.untilConverged();
    expect(await votersOf(rig, rest[0] ?? "")).toEqual([...rest.map(hashOf), witnessUrl]);
    expect(await decide(rig, rest[0] ?? "", txnId, "commit")).toBe("commit");
  });

  test.each([
    [["a1", "b1"], "2 voters were named"],
    [["z1"], "is not known"],
    [["a1", "a1", "b1"], "named twice"],
    [["a1", "b1", "mem://other"], "does not open"],
  ])("%j are refused", async (holders, reason) => {
    const rig = await Islands.bootstrapped({ servers: ["a1", "b1"] });
    await expect(name(rig, ...holders)).rejects.toThrow(new RegExp(`invalid_voters.*${reason}`));
  });

  test("a restored store has no vote until the others have admitted it anew", async () => {
    let isRestored = false;
    const rig = await Islands.bootstrapped({
      servers: ["a1", "b1", "c1"],
      island: () => ({ isRestored }),
    });
    const before = (await rig.engine("c1").islands.standing({})).storeId;
    for (const server of ["b1", "c1"]) rig.abort(server);
    isRestored = true;
    await rig.run(rig.start("c1"));
    isRestored = false;
    await rig.elected();
    expect(await decide(rig, "a1", rig.txnId(), "commit")).toBe("tc_unavailable");
    await rig.run(rig.start("b1"));
    await rig.untilConverged();
    expect((await rig.engine("c1").islands.standing({})).storeId).not.toBe(before);
    rig.abort("b1");
    await rig.elected();
    expect(await decide(rig, "a1", rig.txnId(), "commit")).toBe("commit");
  });

  test("two bootstraps at once end as one cluster", async () => {
    const rig = new Islands({ servers: ["a1", "b1", "c1"] });
    // The first island looks like a standby to the others, and its own bootstrap is slow.
    rig.intercept = async ({ from, to, name }) => {
      if (to === "a1" && name === "tc.standing") {
        throw failure("node_passive", "b1 owns it", { leaderEndpoint: endpointOf("b1") });
      }
      if (from === "a1" && name === "tc.book") throw new Error("lost");
      if (from === "b1" && name === "tc.standing") await pause(rig.clock, 300);
    };
    await rig.run(Promise.all(["c1", "b1", "a1"].map((server) => rig.start(server))));
    await rig.clock.advance(5_000);
    rig.intercept = undefined;
    await rig.untilConverged();
    expect(rig.logs.map(({ event }) => event)).toContain("tc.founding.abandoned");
  });
});

describe("an island that was alone", () => {
  async function apart() {
    const rig = new Islands({ servers: ["a1", "b1"], join: () => [] });
    await rig.run(Promise.all([rig.start("a1"), rig.start("b1")]));
    return rig;
  }

  test("decides by itself, in one write and without a call", async () => {
    const rig = await apart();
    const txnId = rig.txnId();
    await stage(rig, "b1", txnId);
    await rig.clock.advance(1_000);
    const plans = rig.store("b1").applies;
    await rig.engine("b1").transactions.decide({ txnId, state: "commit", txnLocal: true });
    expect([rig.store("b1").applies - plans, rig.calls, await shown(rig, "b1")]).toEqual([
      1,
      [],
      txnId,
    ]);
  });

  test("leaves no vote in a backup, and what was undecided is rolled back there", async () => {
    const rig = await apart();
    const txnId = rig.txnId();
    await stage(rig, "b1", txnId);
    const { engine } = await restored(await backupOf(rig.engine("b1")));
    expect((await engine.islands.status({})).config).toBeUndefined();
    expect(await engine.status({ key: "k" })).toMatchObject({ held: false, version: 0 });
    expect((await engine.transactions.decide({ txnId, state: "commit" })).state).toBe("rollback");
  });

  test("keeps what it has decided, and brings along what it has not", async () => {
    const rig = await apart();
    const [decided, open] = [rig.txnId(), rig.txnId()];
    await stage(rig, "b1", decided, { key: "decided" });
    await stage(rig, "b1", open);
    expect(await decide(rig, "b1", decided, "commit")).toBe("commit");
    await join(rig, "b1", "a1");
    await rig.untilConverged();
    expect(await votersOf(rig, "b1")).toEqual([hashOf("a1")]);
    expect(await decide(rig, "a1", decided, "rollback")).toBe("txn_conflict");
    await stage(rig, "a1", open);
    expect(await decide(rig, "a1", open, "commit")).toBe("commit");
    await rig.until(async () => (await shown(rig, "b1")) === open, 1_000);
  });

  test("joins although it keeps deciding, and all of that stays true", async () => {
    const rig = await apart();
    const committed: string[] = [];
    rig.intercept = async ({ to, name }) => {
      if (to !== "b1" || name !== "tc.admit") return;
      const txnId = rig.txnId();
      const commit = rig.engine("b1").transactions.decide({ txnId, state: "commit" });
      await within(
        rig.clock,
        100,
        commit.then(
          () => committed.push(txnId),
          () => {},
        ),
      );
    };
    await join(rig, "b1", "a1");
    await rig.untilConverged();
    expect(committed.length).toBeGreaterThan(0);
    for (const txnId of committed)
      expect(await decide(rig, "a1", txnId, "rollback")).toBe("txn_conflict");
  });

  test("is refused as a participant until it has joined", async () => {
    const rig = await apart();
    rig.intercept = ({ name }) => {
      if (name === "tc.admit") throw new Error("lost");
    };
    await join(rig, "b1", "a1");
    await rig.clock.advance(15_000);
    const commit = { txnId: rig.txnId(), state: "commit", participants: [participant("b1")] };
    await expect(rig.run(rig.engine("a1").transactions.decide(commit))).rejects.toThrow(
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
    const rig = await Islands.bootstrapped({ servers: ["a1", "b1"], witness: true, ...brief });
    const [txnId, unused] = [rig.txnId(), rig.txnId()];
    expect(await decide(rig, "b1", txnId, "commit")).toBe("commit");
    const held = await rig.engine("b1").acquire({ key: "k", owner: "test", txnId: unused });
    await rig.clock.advance(140_000);
    expect(await decide(rig, "b1", txnId, "rollback")).toBe("txn_not_found");
    await expect(rig.engine("b1").update(held, Buffer.from("{}"))).rejects.toThrow("id too old");
    for (const server of rig.running) {
      expect((await rig.store(server).list(".lockd/tc/votes/", { limit: 1 })).names).toEqual([]);
    }
  });

  test("are remembered while an island is down, until it is removed", async () => {
    const rig = await Islands.bootstrapped({ servers: ["a1", "b1"], ...brief });
    const txnId = rig.txnId();
    expect(await decide(rig, "a1", txnId, "commit")).toBe("commit");
    rig.abort("b1");
    await rig.clock.advance(200_000);
    expect(await decide(rig, "a1", txnId, "rollback")).toBe("txn_conflict");
    await rig.run(rig.engine("a1").islands.remove({ backendHash: hashOf("b1") }));
    await rig.clock.advance(20_000);
    expect(await decide(rig, "a1", txnId, "rollback")).toBe("txn_not_found");
  });

  test("are remembered while an island holds one", async () => {
    const rig = await Islands.bootstrapped({ servers: ["a1", "b1"], ...brief });
    const txnId = rig.txnId();
    await stage(rig, "b1", txnId, { ttlSeconds: 1_000 });
    await rig.clock.advance(200_000);
    expect((await rig.engine("a1").islands.status({})).islands.map(({ open }) => open)).toEqual([
      0, 1,
    ]);
    expect(await decide(rig, "b1", txnId, "commit")).toBe("commit");
  });
});

test("after a lost majority, what was accepted counts and the rest is asked for", async () => {
  const rig = await Islands.bootstrapped({ servers: ["a1", "b1", "c1"] });
  const [accepted, unknown] = [rig.txnId(), rig.txnId()];
  await stage(rig, "c1", accepted, { key: "accepted" });
  await stage(rig, "c1", unknown);
  const { islands } = rig.engine("c1");
  await expect(rig.run(rig.engine(await rig.elected()).islands.recover({}))).rejects.toThrow(
    "tc_voters_present",
  );
  const { storeId, votedEpoch: epoch } = await islands.standing({});
  for (const server of ["a1", "b1"]) rig.abort(server);
  await islands.vote({
    storeId,
    epoch,
    votes: [{ txnId: accepted, ballot: [0], state: "commit" }],
  });
  await rig.elected();
  expect(await rig.run(islands.recover({}))).toEqual({ inDoubt: [unknown], config: undefined });
  await rig.run(islands.recover({ outcomes: [{ txnId: unknown, state: "rollback" }] }));
  await rig.clock.advance(100);
  expect([await shown(rig, "c1", "accepted"), await shown(rig, "c1")]).toEqual([
    accepted,
    undefined,
  ]);
  expect(await stateOrCode(rig, rig.engine("c1").transactions.replay({ txnId: accepted }))).toBe(
    "commit",
  );
  expect(await decide(rig, "c1", rig.txnId(), "commit")).toBe("commit");
});
