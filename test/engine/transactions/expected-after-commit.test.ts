/** The check for lost writes does not miss what an earlier commit of the same id has taken. */
import { expect, test } from "vitest";
import { json } from "../../conformance/lockd-suite.ts";
import { testEngine } from "../../support/test-engine.ts";

test("a commit may expect a key that its id has committed before", async () => {
  const { engine } = testEngine();
  const txnId = "d0000000000000000000";
  const first = await engine.acquire({ key: "a", owner: "w", txnId });
  const second = await engine.acquire({ key: "b", owner: "w", txnId });
  await engine.update(first, json({}));
  await engine.release(first);
  await engine.update(second, json({}));
  const expected = ["a", "b"].map((key) => ({ namespace: "default", key, changes: 1 }));
  const commit = { txnId, state: "commit", expected };
  expect(await engine.transactions.decide(commit)).toMatchObject({ state: "commit" });
  expect(await engine.status({ key: "b" })).toMatchObject({ version: 1, held: false });
});
