/** What `doctor` says when a listing fails or is cut short. */
import { expect, onTestFinished, test, vi } from "vitest";
import { failure } from "../../../../../src/api/errors.ts";
import { EngineQueues } from "../../../../../src/engine/queues/engine-queues.ts";
import { serverFindings } from "../../../../../src/features/diagnostics/cli/doctor/server-findings.ts";
import { payloadFindings } from "../../../../../src/features/diagnostics/cli/doctor/store-findings.ts";
import { openLockd } from "../../../../../src/index.ts";
import { temporaryDirectory } from "../../../../support/shared-stores.ts";
import { testEngine } from "../../../../support/test-engine.ts";

const preparedId = "v0000000000000000000";
const unreadable = failure("store_corrupt", "a page is unreadable");
const warning = (name: string, text: RegExp) => ({
  name,
  level: "warn",
  text: expect.stringMatching(text),
});

/** A transaction is in doubt, behind more ordinary ones than an overview has. */
async function busyServer() {
  const { engine, clock } = testEngine();
  onTestFinished(() => engine.close());
  for (let at = 0; at < 100; at += 1) {
    const txnId = `${at}0`.padStart(20, "0");
    await engine.queues.enqueue({ queue: "mails", txnId }, Buffer.from("1"));
  }
  await engine.queues.enqueue({ queue: "mails", txnId: preparedId }, Buffer.from("1"));
  const decider = "postgres:shop:5d1c";
  await engine.transactions.decide({ txnId: preparedId, state: "pending", decider });
  await clock.advance(15_000);
  const findings = async () => {
    const all = await serverFindings({ label: "a", lockd: engine, version: "1" });
    return all.filter(({ name }) => name === "transactions");
  };
  return { engine, clock, findings };
}

test("a transaction in doubt is found beyond the overview", async () => {
  const { findings } = await busyServer();
  expect(await findings()).toMatchObject([warning("transactions", /^v0+ waits for PostgreSQL/)]);
});

test("it warns if more are in doubt than it reads", async () => {
  const { clock, findings } = await busyServer();
  await clock.advance(3_600_000);
  expect(await findings()).toMatchObject([warning("transactions", /not all were checked/)]);
});

test("it warns if the transactions cannot be listed", async () => {
  const { engine, findings } = await busyServer();
  const overview = await engine.observation.overview({ limit: 0 });
  vi.spyOn(engine.observation, "overview").mockResolvedValue(overview);
  vi.spyOn(engine.transactions, "list").mockRejectedValue(unreadable);
  expect(await findings()).toMatchObject([warning("transactions", /not all.*is unreadable/)]);
});

test("it warns if the payloads cannot be listed", async () => {
  const target = { store: `disk://${temporaryDirectory()}`, encryption: {} };
  const lockd = await openLockd({ store: target.store });
  await lockd.enqueue("jobs", "x").finally(() => lockd.close());
  expect(await payloadFindings(target)).toEqual([]);
  const list = vi.spyOn(EngineQueues.prototype, "list").mockRejectedValue(unreadable);
  onTestFinished(() => list.mockRestore());
  expect(await payloadFindings(target)).toMatchObject([
    warning("payloads", /not checked.*is unreadable/),
  ]);
});
