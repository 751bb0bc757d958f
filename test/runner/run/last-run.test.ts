/** `--at-most-once-per`, on a manual clock, for machines whose own clocks are wrong. */
import { expect, test } from "vitest";
import { apiErrorOf } from "../../../src/api/errors.ts";
import { RunClock } from "../../../src/runner/fencing/deadlines.ts";
import { LastRun, notBefore } from "../../../src/runner/run/last-run.ts";
import { ProbedLockd } from "../../support/probed-lockd.ts";
import { testEngine } from "../../support/test-engine.ts";

const hourMs = 3_600_000;
const dayMs = 24 * hourMs;

function fleet() {
  const { engine, clock } = testEngine();
  const lockd = new ProbedLockd(engine);
  const output: string[] = [];
  const say = (text: string) => void output.push(text);
  const machine = (owner: string, aheadMs = 0) => {
    const steadyMs = () => clock.monotonicMs();
    const wallMs = () => clock.wallMs() + aheadMs;
    return new LastRun({
      lockd,
      clock: new RunClock({ steadyMs, bootMs: undefined, wallMs }),
      request: { key: "backup", owner, blockSeconds: -1 },
      period: { ms: dayMs, text: "1d" },
      say,
      reportWait: (acquiring) => acquiring,
    });
  };
  /** True if the job runs. */
  const fire = async (owner: string, aheadMs = 0): Promise<boolean> => {
    const run = machine(owner, aheadMs);
    const isDue = await run.isDue({});
    if (isDue) await run.recordStart().then(() => run.confirmStart());
    await run.close();
    return isDue;
  };
  return { lockd, clock, output, machine, fire };
}

test.each([
  ["two seconds early", dayMs, dayMs - 2_000, true],
  ["the day summer time begins", dayMs, 23 * hourMs - 2_000, true],
  ["three hours early", dayMs, 21 * hourMs, false],
  ["a week's job on its last day", 7 * dayMs, 7 * dayMs - 3 * hourMs, false],
  ["a minute's job after 59 s", 60_000, 59_000, true],
  ["a minute's job after 50 s", 60_000, 50_000, false],
  ["a start by a clock five minutes ahead", 60_000, -300_000, false],
  ["a start by a clock a year ahead", dayMs, -365 * dayMs, true],
])("%s", (_name, periodMs, passedMs, isDue) => {
  expect(notBefore(0, periodMs, passedMs) === undefined).toBe(isDue);
});

test.each(["status", "the lease's end"])("the store's clock decides, read from %s", async (way) => {
  const { lockd, clock, output, fire } = fleet();
  if (way !== "status") lockd.fail("status", apiErrorOf("namespace_forbidden", "write only"), 9);
  expect(await fire("slow", -3 * dayMs)).toBe(true);
  await clock.advance(300_000);
  expect(await fire("fast", 3 * dayMs)).toBe(false);
  expect(output).toEqual([expect.stringMatching(/^skipped: slow started backup at .* per 1d/)]);
  await clock.advance(dayMs - 302_000);
  expect(await fire("slow", -3 * dayMs)).toBe(true);
  expect(await lockd.describe({ key: "backup" })).toMatchObject({ updatedAtUnix: undefined });
});

test("of machines that fire together one runs", async () => {
  const { fire } = fleet();
  expect(await Promise.all(["a", "b", "c"].map((owner) => fire(owner)))).toEqual([
    true,
    false,
    false,
  ]);
});

test("a command that could not be started does not count", async () => {
  const { clock, machine, fire } = fleet();
  for (let day = 0; day < 2; day += 1) {
    const broken = machine("broken");
    expect(await broken.isDue({})).toBe(true);
    await broken.recordStart();
    await broken.close();
    expect([await fire("a"), await fire("b")]).toEqual([true, false]);
    await clock.advance(dayMs);
  }
});

test("a run that was paused too long does not start beside the one that took over", async () => {
  const { clock, machine, fire } = fleet();
  const sleeper = machine("sleeper");
  await sleeper.isDue({});
  await clock.advance(60_000);
  expect(await fire("a")).toBe(true);
  await expect(sleeper.recordStart()).rejects.toMatchObject({ code: "lease_required" });
  await sleeper.close();
  expect(await fire("b")).toBe(false);
});

test("other state in the key is left alone", async () => {
  const { lockd, machine } = fleet();
  const lease = await lockd.acquire({ key: "backup/.last-run", owner: "user" });
  await lockd.update({ ...lease, release: "commit" }, Buffer.from('{"mine":1}'));
  const run = machine("a");
  await expect(run.isDue({})).rejects.toThrow("has other state");
  await run.close();
  expect(await lockd.status(lease)).toMatchObject({ held: false, version: 1 });
});
