/** The gauges do not take an overview that was cut short for the whole store. */
import { expect, onTestFinished, test, vi } from "vitest";
import { LockdMetrics } from "../../../../src/features/telemetry/server/lockd-metrics.ts";
import { sampleGauges } from "../../../../src/features/telemetry/server/sampled-gauges.ts";
import { MachineLoadSampler } from "../../../../src/platform/machine-load.ts";
import { CallsInFlight } from "../../../../src/server/protection/calls-in-flight.ts";
import { testEngine } from "../../../support/test-engine.ts";

function gaugedEngine() {
  const { engine } = testEngine();
  onTestFinished(() => engine.close());
  const metrics = new LockdMetrics({ defaultNamespace: "default", version: "1", profiling: false });
  const sources = {
    lockd: () => engine,
    indexBacklog: () => [],
    inFlight: new CallsInFlight(),
    sampleMachine: () => new MachineLoadSampler().sample(),
  };
  const scrape = async (series: string): Promise<string | undefined> => {
    const { body } = await metrics.text(false, (pacer) => sampleGauges(metrics, sources, pacer));
    const line = body.split("\n").find((one) => one.startsWith(`${series} `));
    return line?.slice(series.length + 1);
  };
  return { engine, scrape };
}

test("the number of held keys is absent until all of them are known", async () => {
  const { engine, scrape } = gaugedEngine();
  const early = { ...(await engine.observation.overview({ limit: 0 })), complete: false };
  await engine.acquire({ key: "k", owner: "w" });
  vi.spyOn(engine.observation, "overview").mockResolvedValueOnce(early);
  const held = 'lockd_lease_active{lockd_lease_kind="lock"}';
  expect(await scrape(held)).toBeUndefined();
  expect(await scrape(held)).toBe("1");
});

test("pending transactions beyond the overview's are counted, and each once", async () => {
  const { engine, scrape } = gaugedEngine();
  for (let at = 0; at < 120; at += 1) {
    const txnId = `${at}0`.padStart(20, "0");
    await engine.queues.enqueue({ queue: "mails", txnId }, Buffer.from("1"));
  }
  expect(await scrape("lockd_txn_pending")).toBe("120");
});
