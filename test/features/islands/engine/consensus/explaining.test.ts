/** What explain, list and status report about distributed transactions and islands. */

import { describe, expect, test } from "vitest";
import { statusText } from "../../../../../src/cli/lease/lease-output.ts";
import { explanationText, listText } from "../../../../../src/cli/txn/txn-output.ts";
import { islandProblems } from "../../../../../src/features/islands/api/island-health.ts";
import { explainDistributed } from "../../../../../src/features/islands/engine/commit/explain-distributed.ts";
import { hashOf, Islands, type IslandsOptions } from "../../../../support/islands.ts";
import { meterTotal, recordedSeries } from "../../../../support/recording-meter.ts";
import { decide, roles, stage } from "./steps.ts";

/** A change staged on each of the first two islands. */
async function stagedOnTwo(options: Partial<IslandsOptions> = {}, ttlSeconds = 300) {
  const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"], witness: true, ...options });
  const txnId = fixture.txnId();
  for (const server of ["a1", "b1"]) await stage(fixture, server, txnId, { ttlSeconds });
  const explain = (server: string, id = txnId) =>
    fixture.run(fixture.engine(server).transactions.explain({ txnId: id }));
  return { fixture, txnId, explain, ...(await roles(fixture)) };
}

async function problemsAt(fixture: Islands, server: string) {
  return islandProblems(await fixture.engine(server).islands.status({}));
}

describe("a witness that fails", () => {
  test("is reported within a minute", async () => {
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"], witness: true });
    fixture.down("witness");
    await fixture.clock.advance(70_000);
    expect((await problemsAt(fixture, "a1"))[0]?.text).toMatch(/witness .* does not respond/);
  });

  test("is reported at once when an island is down too", async () => {
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"], witness: true });
    fixture.down("witness");
    fixture.abort("b1");
    await fixture.clock.advance(15_000);
    expect((await problemsAt(fixture, "a1"))[0]?.kind).toBe("no majority");
  });

  test("for one island only shows on the others, and is logged once", async () => {
    let isDenied = false;
    const openWitness = () => Promise.reject(new Error("access denied"));
    const fixture = await Islands.bootstrapped({
      servers: ["a1", "b1"],
      witness: true,
      island: (server) => (server === "b1" && isDenied ? { openWitness } : {}),
    });
    expect(await problemsAt(fixture, "a1")).toEqual([]);
    fixture.abort("b1");
    isDenied = true;
    await fixture.run(fixture.start("b1"));
    await fixture.elected();
    await fixture.clock.advance(15_000);
    const texts = (await problemsAt(fixture, "a1")).map(({ text }) => text);
    expect(texts).toEqual([expect.stringMatching(/b1.test\) cannot use the witness mem:/)]);
    const warned = fixture.logs.filter(
      ({ level, event }) => level === "warn" && event === "tc.witness.silent",
    );
    expect(warned).toHaveLength(1);
  });
});

describe("explain", () => {
  test("asks no other island about a plain lease, or an id that is called local", async () => {
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"] });
    const engine = fixture.engine("b1");
    const { txnId } = await engine.acquire({ key: "k", owner: "test" });
    const before = fixture.calls.length;
    for (const request of [{ txnId }, { txnId: fixture.txnId(), txnLocal: true }]) {
      await expect(engine.transactions.explain(request)).rejects.toThrow("txn_not_found");
    }
    expect(fixture.calls.slice(before)).toEqual([]);
  });

  test("an island without participants asks each other once and changes nothing", async () => {
    const { fixture, txnId, explain } = await stagedOnTwo({
      servers: ["a1", "b1", "c1"],
      witness: false,
    });
    const before = fixture.calls.length;
    const txn = await explain("c1");
    expect(txn).toMatchObject({ state: "pending", shared: true, waitsFor: "its client" });
    expect(txn.participants.map(({ backendHash, now }) => `${backendHash} ${now}`)).toEqual([
      "island-a staged",
      "island-b staged",
    ]);
    expect(txn.islands?.map(({ state }) => state)).toEqual(["nothing", "pending", "pending"]);
    const asked = fixture.calls.slice(before).filter(({ name }) => name === "txn.explain");
    expect(asked.map(({ from, to }) => `${from}>${to}`)).toEqual(["c1>a1", "c1>b1"]);
    expect(explanationText(txn)).toContain("default:k@island-b  staged by test");
    for (const server of fixture.running) {
      const { islands } = fixture.engine(server);
      const { storeId } = await islands.standing({});
      expect((await islands.book({ storeId })).votes).toEqual([]);
    }
    expect(await decide(fixture, "a1", txnId, "commit")).toBe("commit");
    expect(await explain("c1")).toMatchObject({ state: "commit", record: "finished" });
  });

  test("a local transaction of the same id is a different transaction", async () => {
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"] });
    const txnId = fixture.txnId();
    const lease = await fixture
      .engine("a1")
      .acquire({ key: "own", owner: "x", txnId, txnLocal: true });
    await fixture.engine("a1").update(lease, Buffer.from("{}"));
    const keysAt = async (server: string) =>
      (await fixture.run(fixture.engine(server).transactions.explain({ txnId }))).participants.map(
        ({ key }) => key,
      );
    await expect(keysAt("b1")).rejects.toMatchObject({ code: "txn_not_found" });
    await stage(fixture, "b1", txnId);
    expect([await keysAt("a1"), await keysAt("b1")]).toEqual([["own"], ["k"]]);
  });

  test("an island that does not respond is named, and not waited for", async () => {
    const { fixture, explain, leader, other } = await stagedOnTwo({
      island: () => ({ fanOut: patient }),
    });
    fixture.cut(leader, other);
    const startedAt = fixture.clock.monotonicMs();
    const txn = await explain(leader);
    expect(fixture.clock.monotonicMs() - startedAt).toBeLessThan(2_000);
    expect(txn.islands?.[1]).toMatchObject({ backendHash: hashOf(other), state: "unknown" });
    await expect(explain(leader, fixture.txnId())).rejects.toThrow(`from island ${hashOf(other)}`);
  });

  test("a decided transaction names the island that has yet to apply it", async () => {
    const { fixture, txnId, explain, leader, other } = await stagedOnTwo();
    fixture.abort(other);
    expect(await decide(fixture, leader, txnId, "commit")).not.toBe("commit");
    await fixture.elected();
    await decide(fixture, leader, txnId, "commit");
    const waitsFor = `island ${hashOf(other)}`;
    const txn = await explain(leader);
    expect(txn).toMatchObject({ state: "commit", record: "recorded", waitsFor });
    expect(txn.story).toContain(`${waitsFor} follows when it is back; start it`);
    const page = await fixture.engine(leader).transactions.list({ inDoubt: true });
    expect(listText(page)).toContain(`IN DOUBT, waits for ${waitsFor}`);
  });

  test("only a caller with a coordinator's rights sees who holds keys elsewhere", async () => {
    const { fixture, txnId } = await stagedOnTwo();
    const require = (): never => {
      throw new Error("forbidden");
    };
    const call = { caller: { identity: "user", require } };
    const txn = await fixture.run(fixture.engine("a1").transactions.explain({ txnId }, call));
    expect(txn.participants.map(({ owner }) => owner)).toEqual(["test", undefined]);
  });
});

describe("explain claims only what it knows", () => {
  const followed = "every known participant has followed";

  test("an overdue transaction can be replayed while the leader is silent", async () => {
    const { fixture, explain, leader, other } = await stagedOnTwo(
      { servers: ["a1", "b1", "c1"] },
      5,
    );
    const { transactions, islands } = fixture.engine(other);
    const found = await explain(other);
    const status = await islands.status({});
    const own = await transactions.explain({ ...found, clusterId: status.config?.clusterId });
    const silent = { backendHash: hashOf(leader), failure: "connection reset" };
    const { story } = explainDistributed({
      txnId: found.txnId,
      status,
      voters: [],
      nowMs: found.expiresAtUnix * 1000,
      islands: [{ backendHash: hashOf(other), found: own }, silent],
    });
    expect(story.at(-1)).toContain("`lockd txn replay` tries that now");
  });

  test("an island that does not respond may hold participants that nobody else knows", async () => {
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1", "c1"] });
    const { leader, other } = await roles(fixture);
    const txnId = fixture.txnId();
    await stage(fixture, leader, txnId);
    await decide(fixture, leader, txnId, "commit");
    fixture.abort(other);
    const txn = await fixture.run(fixture.engine(leader).transactions.explain({ txnId }));
    expect([txn.record, txn.story.at(-1)]).toEqual([
      "finished",
      `island ${hashOf(other)} gave no response, and may hold participants that wait`,
    ]);
  });

  test("an island that was forced the other way does not change the outcome", async () => {
    const { fixture, txnId, explain, leader, other } = await stagedOnTwo();
    fixture.abort(other);
    await fixture.elected();
    await decide(fixture, leader, txnId, "commit");
    fixture.abort(leader);
    fixture.down("witness");
    await fixture.run(fixture.start(other));
    const force = { txnId, state: "rollback", force: true };
    await fixture.run(fixture.engine(other).transactions.resolve(force));
    expect((await explain(other)).story).toContain(
      "it is rollback here, and no voter confirms that now",
    );
    fixture.heal();
    await fixture.run(fixture.start(leader));
    await fixture.untilConverged();
    const txn = await explain(other);
    expect(txn).toMatchObject({ state: "commit", waitsFor: "an operator" });
    expect(txn.story).not.toContain(followed);
  });

  test("a store that has taken an island's address does not speak for that island", async () => {
    const { fixture, txnId, leader, other } = await stagedOnTwo();
    await decide(fixture, leader, txnId, "commit");
    const { transactions, islands } = fixture.engine(leader);
    const before = await islands.status({});
    const found = await transactions.explain({ txnId, clusterId: before.config?.clusterId });
    const moved = before.islands.flatMap((one) =>
      one.backendHash === hashOf(other)
        ? [
            { ...one, reachable: false },
            { ...one, backendHash: "island-new" },
          ]
        : one,
    );
    const { story } = explainDistributed({
      txnId,
      status: { ...before, islands: moved },
      voters: [],
      nowMs: 0,
      islands: [{ backendHash: hashOf(leader), found }, { backendHash: hashOf(other) }],
    });
    expect(story.join("\n")).toContain("does not respond: island island-new has taken its address");
    expect(story.at(-1)).toContain(`${hashOf(other)} was replaced by another store`);
  });
});

const patient = { timeoutMs: 9_000, attempts: 1, baseDelayMs: 1, multiplier: 1, maxDelayMs: 1 };

describe("without a majority", () => {
  test("explain, list, status and acquire say why the key stays held", async () => {
    const { fixture, txnId, explain } = await stagedOnTwo({ witness: false }, 5);
    fixture.abort("a1");
    await fixture.clock.advance(12_000);
    const engine = fixture.engine("b1");
    const txn = await explain("b1");
    expect(txn.waitsFor).toBe("a majority of the voters");
    expect(txn.story.join("\n")).toMatch(/next: bring back island island-a .*lockd tc recover/);
    expect(txn.story.join("\n")).not.toContain("will be rolled back");
    const { transactions } = await engine.transactions.list({ inDoubt: true });
    expect(transactions).toMatchObject([{ txnId, waitsFor: txn.waitsFor }]);
    const status = await engine.status({ key: "k" });
    expect(status).toMatchObject({ held: true, inDoubt: true, txnId });
    expect(statusText(status)).toMatch(new RegExp(`IN DOUBT.*lockd txn explain ${txnId}`, "s"));
    await expect(
      fixture.run(engine.acquire({ key: "k", owner: "x", blockSeconds: -1 })),
    ).rejects.toThrow(`until transaction ${txnId} is no longer in doubt`);
    expect((await problemsAt(fixture, "b1"))[0]).toMatchObject({
      kind: "no majority",
      blocks: true,
    });
  });

  test("what an island has only voted on is listed, page by page, and explained", async () => {
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1", "c1"] });
    const ids = [fixture.txnId(), fixture.txnId(), fixture.txnId()] as const;
    await stage(fixture, "c1", ids[1]);
    const { islands, transactions } = fixture.engine("c1");
    const { storeId, config } = await islands.standing({});
    for (const server of ["a1", "b1"]) fixture.down(server);
    const votes = ids.map((txnId) => ({ txnId, ballot: [0], state: "commit" }) as const);
    await islands.vote({ storeId, epoch: config?.epoch, votes });
    expect((await transactions.list({ inDoubt: true })).transactions).toEqual([]);
    await fixture.clock.advance(6_000);
    const first = await transactions.list({ inDoubt: true, limit: 2 });
    const rest = await transactions.list({ inDoubt: true, cursor: first.cursor });
    const listed = [...first.transactions, ...rest.transactions];
    expect(listed.map(({ txnId }) => txnId)).toEqual(ids);
    expect(listed.map(({ participants }) => participants.length)).toEqual([0, 1, 0]);
    const { state, story } = await fixture.run(transactions.explain({ txnId: ids[0] }));
    expect(state).toBe("pending");
    expect(story).toContain("vote of island island-c: has accepted commit in round 0");
    expect(story.join("\n")).toContain("may be decided already");
  });
});

describe("problems", () => {
  test("a bootstrap names the servers that it waits for", async () => {
    const fixture = new Islands({ servers: ["a1", "b1"] });
    await fixture.run(fixture.start("a1"));
    await fixture.until(async () =>
      /waits for \S+b1/.test((await problemsAt(fixture, "a1"))[0]?.text ?? ""),
    );
  });

  test("while an island is down, the loss of the witness shows within seconds", async () => {
    const { fixture } = await stagedOnTwo();
    fixture.abort("a1");
    fixture.down("witness");
    const kinds = async () => (await problemsAt(fixture, "b1")).map(({ kind }) => kind);
    await fixture.until(async () => (await kinds()).includes("no majority"), 15_000);
    fixture.heal();
    await fixture.until(async () => (await kinds()).join() === "away", 15_000);
  });

  test("two islands are advised to add a witness, until they have one", async () => {
    const bare = await Islands.bootstrapped({ servers: ["a1", "b1"] });
    expect(await problemsAt(bare, "b1")).toMatchObject([{ kind: "no witness", blocks: false }]);
    expect(await problemsAt((await stagedOnTwo()).fixture, "b1")).toEqual([]);
  });
});

test("votes and elections are measured, and decisions are logged with id and term", async () => {
  const { fixture, txnId, leader, other } = await stagedOnTwo();
  await decide(fixture, other, txnId, "commit");
  const voters = recordedSeries(fixture.engine(leader), "tc.vote.duration_ms").flatMap(
    ({ values }) => values,
  );
  expect(voters.sort()).toEqual(["island-a", "island-b"]);
  expect(meterTotal(fixture.engine(other), "tc.elections")).toBeGreaterThan(0);
  const term = fixture.node(leader).liveLeader()?.term;
  const lines = fixture.logs.filter(({ fields }) => fields.txn_id === txnId);
  expect(new Set(lines.map(({ server }) => server))).toEqual(new Set([leader, other]));
  expect(new Set(lines.map(({ fields }) => fields.tc_term))).toEqual(new Set([term]));
});
