/** What operators are shown of a transaction that waits for its database. */
import { expect, test } from "vitest";
import { deciderName, settleAdvice } from "../../src/api/deciders.ts";
import { forcibleLease } from "../../src/cli/lease/forcible-lease.ts";
import { wouldDecide } from "../../src/cli/txn/decide.ts";
import { explanationText, listText, settleNotes } from "../../src/cli/txn/txn-output.ts";
import { txnInfo, txnStory } from "../../src/client/txn/txn-calls.ts";
import { probeKey, probeTransactions } from "../../src/features/diagnostics/cli/check/probes.ts";
import { doubtText } from "../../src/tui/view/stuck.ts";
import { decider, hold, prepare, send, txnId } from "../engine/transactions/prepared-steps.ts";
import { testEngine } from "../support/test-engine.ts";

const waits = "waits for PostgreSQL shop";
const settle = "run `lockd txn settle --postgres URL`";

async function preparedFor(ms: number) {
  const { engine, clock } = testEngine();
  const { changed } = await prepare(engine);
  await clock.advance(ms);
  return { engine, clock, changed };
}

test.each([
  ["postgres:shop:5d1c", "PostgreSQL shop"],
  ["postgres:m%C3%BCnchen%20shop:5d1c", "PostgreSQL münchen shop"],
  ["postgres:a%1B%5B2J:5d1c", "PostgreSQL a%1B[2J"],
  ["postgres:cut%C3%:5d1c", "PostgreSQL cut%C3%"],
  ["mysql:shop:5d1c", "database mysql:shop:5d1c"],
])("%s is called %s", (decider, name) => {
  expect(deciderName(decider)).toBe(name);
  expect(settleAdvice(decider) === settle).toBe(name.startsWith("PostgreSQL"));
});

test("it is in doubt 10 s after its prepare, whatever is renewed", async () => {
  const { engine, clock, changed } = await preparedFor(9_000);
  await engine.keepAlive({ ...changed, ttlSeconds: 600 });
  const early = await engine.transactions.list({});
  expect(listText(early)).toMatch(/^\w+ {2}prepared {2}since \S+, waits for PostgreSQL shop {2}/);
  expect(settleNotes(early)).toEqual([]);
  await clock.advance(2_000);
  const page = await engine.transactions.list({ inDoubt: true });
  expect(listText(page)).toContain(`IN DOUBT, ${waits}`);
  expect(settleNotes(page)).toEqual([`to finish what ${waits}, ${settle}`]);
  expect(page.transactions.map(doubtText)).toEqual([expect.stringContaining(`${waits}: `)]);
  expect(page.transactions.map(txnInfo)).toMatchObject([{ decider, waitsFor: "PostgreSQL shop" }]);
  expect((await probeTransactions(engine, {})).text).toContain(`1 in doubt (${waits}: ${settle}`);
});

test("explain names the database and both remedies, and no deadline", async () => {
  const { engine } = await preparedFor(60_000);
  const txn = await engine.transactions.explain({ txnId });
  const text = explanationText(txn);
  for (const part of [`PENDING, ${waits}`, settle, "--force"]) expect(text).toContain(part);
  expect(text).not.toMatch(/deadline|rolled back/);
  expect(txnStory(txn)).toMatchObject({ decider, waitsFor: "PostgreSQL shop" });
  await send(engine, "commit");
  const finished = await engine.transactions.explain({ txnId });
  expect([finished.decider, finished.waitsFor]).toEqual([decider, undefined]);
});

test.each(["changed", "unchanged"])("the key %s is shown as held beyond its lease", async (key) => {
  const { engine, clock } = await preparedFor(0);
  const refused = { code: "waiting", detail: expect.stringContaining(waits), retryAfterMs: 1_000 };
  await expect(hold(engine, key, {})).rejects.toMatchObject(refused);
  expect(await engine.describe({ key })).toMatchObject({ decider });
  const waiter = hold(engine, key, { blockSeconds: 30 }).catch((error: unknown) => error);
  await clock.advance(60_000);
  expect(await waiter).toMatchObject(refused);
  const status = await engine.status({ key });
  expect(status).toMatchObject({ held: true, inDoubt: true, txnId, decider });
  expect(forcibleLease(status)).toContain(waits);
  const probe = { namespace: undefined, key, expect: undefined, owner: undefined };
  expect((await probeKey(engine, probe, {})).text).toContain(waits);
});

test("a dry run is refused like the decision itself", async () => {
  const { engine } = await preparedFor(0);
  const dryRun = wouldDecide(engine, { txnId, state: "commit" }, {});
  await expect(dryRun).rejects.toMatchObject({ code: "txn_prepared" });
});
