/** Terms and watermarks never fall, in whatever order their messages arrive. */
import { expect, test } from "vitest";
import { Records } from "../../../../src/engine/records/records.ts";
import {
  openState,
  raiseWatermarks,
} from "../../../../src/features/islands/engine/consensus/acceptor-state.ts";
import { noGrant, raise } from "../../../../src/features/islands/engine/membership/grantor.ts";
import {
  OwnedStore,
  Ownership,
} from "../../../../src/features/islands/engine/membership/owned-store.ts";
import { countingRandom, testEngine } from "../../../support/test-engine.ts";

test("each watermark stays when only the other one rises", () => {
  const options = { place: "p", backendHash: "h", isRestored: false, newId: "s", isOnly: true };
  const state = raiseWatermarks(openState(undefined, options), { votesFrom: 10, joinsFrom: 30 });
  const joins = raiseWatermarks(state, { votesFrom: 5, joinsFrom: 40 });
  expect(joins).toMatchObject({ votesFrom: 10, joinsFrom: 40 });
  const votes = raiseWatermarks(state, { votesFrom: 20, joinsFrom: 5 });
  expect(votes).toMatchObject({ votesFrom: 20, joinsFrom: 30 });
});

test("a lower term lowers neither the granted nor the observed one", () => {
  const grant = { ...noGrant(7), observedTerm: 5 };
  expect(raise(grant, 3)).toEqual(grant);
});

test("a store keeps the highest term that it was told", async () => {
  const { store, clock } = testEngine();
  const records = new Records({ store, clock, random: countingRandom() });
  const ownership = new Ownership();
  ownership.store = new OwnedStore({ records } as OwnedStore["island"]);
  for (const term of [7, 3]) await ownership.raiseTerm(term);
  expect(await ownership.store.change("term")).toBe(7);
});
