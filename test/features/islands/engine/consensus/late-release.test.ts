import { expect, test } from "vitest";
import { Islands } from "../../../../support/islands.ts";
import { decide, stage } from "./steps.ts";

test("a release reports its transaction's outcome after many later rollbacks", async () => {
  const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"] });
  const ended = async (outcome: string) => {
    const txnId = fixture.txnId();
    const lease = await stage(fixture, "a1", txnId);
    expect(await decide(fixture, "a1", txnId, outcome)).toBe(outcome);
    return lease;
  };
  const committed = await ended("commit");
  const rolledBack = await ended("rollback");
  for (let later = 0; later < 6; later += 1) await ended("rollback");
  const engine = fixture.engine("a1");
  expect(await fixture.run(engine.release(committed))).toEqual({ released: true });
  expect(await fixture.run(engine.release(rolledBack))).toEqual({ released: true, lost: true });
});
