/** The exported suite on the database in memory, and whether it notices a neglected duty. */
import { describe, expect, test } from "vitest";
import { deciderCases, furtherCases } from "../../../src/conformance/conformance.ts";
import { type Duty, duties } from "../../support/memory-database-pool.ts";
import { describeCases, servedStore } from "./fixtures.ts";
import { memoryFixtures } from "./memory-fixture.ts";

const shop = memoryFixtures("shop");
const billing = memoryFixtures("billing");

describeCases("a decider, inline", deciderCases(shop.decider));
describeCases("a further database, inline", furtherCases(billing.further, shop.decider));
// These have every kind of request and response. `postgres-long.test.ts` has the other cases.
const overHttp = ["X1", "X4", "X6", "X7", "X10", "X13", "X16"];
const served = deciderCases({ ...shop.decider, openStore: servedStore });
describeCases(
  "a decider, over HTTP",
  served.filter(({ id }) => overHttp.includes(id)),
);

test("the cases leave no transaction open or prepared", () => {
  for (const { database } of [shop, billing]) {
    expect([database.openTransactions, database.preparedIds()]).toEqual([0, []]);
  }
});

test("every id has a case", () => {
  const ids = new Set(deciderCases(shop.decider).map(({ id }) => id));
  const all = Array.from({ length: 22 }, (_, n) => `X${n + 1}`);
  // Programs name cases by their ids, so an id that is no longer used leaves a gap.
  expect([...ids]).toEqual(all.filter((id) => id !== "X18"));
});

test("a case that the fixture cannot run says so, and never passes", async () => {
  const { connect, insert, count } = shop.decider;
  const skipped = deciderCases({ connect, insert, count }).filter(({ skip }) => skip);
  expect(skipped.map(({ id }) => id).join(" ")).toBe("X8 X8 X14 X21 X21 X21 X22 X22");
  expect(skipped[0]?.skip).toBe("the fixture has no withAnother");
  for (const { run } of skipped) await expect(run()).rejects.toThrow(/^not run: the fixture/);
});

test("a case fails if the fixture leaves its work out", async () => {
  const cases = deciderCases({ ...shop.decider, withStandby: async () => {} });
  const standby = cases.find(({ title }) => title.startsWith("X8 a standby"));
  await expect(standby?.run()).rejects.toThrow("withStandby must await work");
});

describe("an adapter that neglects a duty", () => {
  const caught: readonly [Duty, "decider" | "further", title: string][] = [
    ["durable", "decider", "X22 a confirmed commit"],
    ["durableOutcome", "decider", "X22 a rollback"],
    ["idleLimit", "decider", "X15 the database ends"],
    ["askByWriting", "decider", "X15 looking up"],
    ["keepsRow", "decider", "X2 "],
    ["sameDatabase", "decider", "X8 another"],
    ["sameDatabase", "further", "X8 another"],
    ["noStandby", "decider", "X8 a standby"],
    ["noStandby", "further", "X8 a standby"],
    ["rowInTransaction", "decider", "X9 a program that dies before the commit"],
    ["allRows", "decider", "X19 a death between the reports"],
    ["checksOpen", "decider", "X21 nothing commits after a failed"],
    ["checksOpen", "decider", "X21 nothing commits after the program's"],
    ["checksOpen", "further", "X21 nothing commits after a failed"],
    ["checksCommit", "decider", "X21 nothing commits if a deferred"],
    ["checksCommit", "further", "X21 nothing commits if a deferred"],
    ["pagesRows", "decider", "X20 rows"],
    ["byteOrder", "decider", "X20 rows"],
    ["forgetsNamed", "decider", "X20 an unrelated"],
    ["ownDecider", "further", "X6 "],
    ["absentIsSuccess", "further", "X2 "],
    ["twoPhases", "further", "X9 a program that dies before the commit"],
    ["durablePrepare", "further", "X14 "],
  ];

  test.each(caught)("%s, in a %s, fails %s", async (duty, kind, start) => {
    const { decider, further } = memoryFixtures("careless", [duty]);
    const cases = kind === "decider" ? deciderCases(decider) : furtherCases(further, shop.decider);
    const [found, ...others] = cases.filter(({ title }) => title.startsWith(start));
    expect([found?.skip, others]).toEqual([false, []]);
    await expect(found?.run()).rejects.toThrow();
  });

  test("is tried for every duty", () => {
    expect(new Set(caught.map(([duty]) => duty))).toEqual(new Set(Object.keys(duties)));
  });
});
