/** How often the dashboard looks at a directory between two polls. */
import { expect, onTestFinished, test, vi } from "vitest";
import { PassingJobs } from "../../../src/tui/source/passing-jobs.ts";
import { testEngine } from "../../support/test-engine.ts";

const { signal } = new AbortController();

/** The time of the dashboard moves by 100 ms in each pause between two looks. */
async function site(namespaces: readonly string[] = []) {
  const { engine, clock } = testEngine();
  onTestFinished(() => engine.close());
  const seen: string[] = [];
  let nowMs = 0;
  const jobs = new PassingJobs(
    engine,
    ({ namespace }) => seen.push(namespace),
    () => nowMs,
  );
  jobs.restart(await engine.observation.overview({}), namespaces);
  await clock.advance(10);
  const look = jobs.look.bind(jobs);
  const looks = vi.spyOn(jobs, "look").mockImplementation(async (stopping) => {
    const endPause = () => {
      nowMs += 100;
    };
    await look(stopping).finally(() => setImmediate(endPause));
  });
  return { engine, jobs, looks, seen };
}

test("a write costs one look while no job has been seen, however many writes are reported", async () => {
  const { jobs, looks } = await site();
  await Promise.all([jobs.onWrite(signal), jobs.onWrite(signal)]);
  expect(looks).toHaveBeenCalledTimes(1);
});

test("while jobs pass, the looks go on for a second after the last write", async () => {
  const { engine, jobs, looks } = await site();
  await engine.queues.enqueue({ queue: "hooks" }, Buffer.from("x"));
  await jobs.onWrite(signal);
  expect(looks).toHaveBeenCalledTimes(11);
});

test("a look keeps to the chosen namespaces, and one that fails is no error", async () => {
  const { engine, jobs, seen } = await site(["shop"]);
  for (const namespace of ["shop", "other"]) {
    await engine.queues.enqueue({ namespace, queue: "hooks" }, Buffer.from("x"));
  }
  await jobs.look(signal);
  expect(seen).toEqual(["shop"]);
  vi.spyOn(engine.observation, "names").mockRejectedValue(new Error("the disk is gone"));
  await expect(jobs.onWrite(signal)).resolves.toBeUndefined();
});
