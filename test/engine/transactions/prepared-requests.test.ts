/** What a request with a decider does to a transaction that is not prepared. */
import { describe, expect, test } from "vitest";
import { Islands } from "../../support/islands.ts";
import { testEngine } from "../../support/test-engine.ts";
import {
  available,
  begin,
  body,
  both,
  hold,
  named,
  outcomes,
  prepare,
  refusal,
  send,
  txnId,
} from "./prepared-steps.ts";

describe("a request with a decider", () => {
  test.each(both)("gets the recorded %s, and the id is never used again", async (state) => {
    const { engine, store } = testEngine();
    const unnamed = await hold(engine, "unnamed");
    await prepare(engine);
    await send(engine, state);
    const before = store.applies;
    expect(await refusal(engine.update(unnamed, body))).toBe("txn_conflict");
    expect(await send(engine, "pending", named("unnamed"))).toBe(state);
    for (const wanted of both) expect(await send(engine, wanted)).toBe(state);
    expect(store.applies).toBe(before);
  });

  test("does not begin an id anew that was committed without a database", async () => {
    const { engine } = testEngine();
    await hold(engine, "k");
    await engine.transactions.decide({ txnId, state: "commit" });
    expect(await send(engine, "pending", named("k"))).toBe("commit");
  });

  test("is refused with another fingerprint than that of the prepare", async () => {
    const { engine } = testEngine();
    await begin(engine);
    expect(await send(engine, "pending", { fingerprint: "1 2" })).toBe("invalid_body");
    await send(engine, "pending", { fingerprint: "1/2" });
    for (const state of ["pending", ...both]) {
      expect(await send(engine, state, { fingerprint: "1/3" })).toBe("txn_prepared");
    }
    const shown = { state: "pending", fingerprint: "1/2" };
    expect((await engine.transactions.list({})).transactions).toMatchObject([shown]);
    expect(await engine.transactions.explain({ txnId })).toMatchObject(shown);
    expect(await send(engine, "commit", { fingerprint: "1/2" })).toBe("commit");
  });

  test.each([
    ["1/2", undefined],
    [undefined, "1/2"],
  ])("is accepted if it or the prepare has no fingerprint: %s, %s", async (first, second) => {
    const { engine } = testEngine();
    await begin(engine);
    await send(engine, "pending", { fingerprint: first });
    expect(await send(engine, "commit", { fingerprint: second })).toBe("commit");
  });

  test("writes nothing for an unknown id", async () => {
    const { engine, store } = testEngine();
    const codes = [
      await send(engine, "pending"),
      await send(engine, "pending", named("q/orders/msg/1")),
      await send(engine, "commit", named("k")),
      await send(engine, "rollback", named("k")),
    ];
    expect([new Set(codes), store.applies]).toEqual([new Set(["txn_not_found"]), 0]);
  });

  test("can roll back what is not prepared, but cannot commit it", async () => {
    const { engine } = testEngine();
    await begin(engine);
    expect(await send(engine, "commit")).toBe("txn_conflict");
    expect(await send(engine, "rollback", named("unchanged"))).toBe("rollback");
    expect(await available(engine)).toEqual(outcomes.rollback);
  });

  test("is refused where a coordinator or another store takes part", async () => {
    const { engine } = testEngine({ transactions: { backendHash: "here" } });
    await begin(engine);
    const participants = [{ namespace: "default", key: "k", backendHash: "there" }];
    for (const request of [{ participants }, { tcTerm: 3 }, { forwarded: "1" }]) {
      expect(await send(engine, "pending", request)).toBe("txn_conflict");
    }
  });

  test("on an island needs no leader, and is refused for a distributed transaction", async () => {
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"] });
    await fixture.elected();
    const engine = fixture.engine("a1");
    const shared = { txnId: fixture.txnId() };
    const local = { txnId: fixture.txnId() };
    await fixture.run(hold(engine, "s", { ...shared, txnLocal: false, ttlSeconds: 600 }));
    for (const txnLocal of [undefined, false]) {
      const request = { ...shared, ...named("s"), txnLocal };
      expect(await fixture.run(send(engine, "pending", request))).toBe("txn_conflict");
    }
    fixture.abort("b1");
    await fixture.until(() => fixture.leader() === undefined);
    expect(await fixture.run(send(engine, "commit", local))).toBe("txn_not_found");
    await fixture.run(hold(engine, "k", { ...local, txnLocal: true }));
    expect(await fixture.run(send(engine, "pending", { ...local, ...named("k") }))).toBe("pending");
    expect(await fixture.run(send(engine, "commit", local))).toBe("commit");
    expect(await engine.status({ key: "k" })).toMatchObject({ held: false });
  });
});
