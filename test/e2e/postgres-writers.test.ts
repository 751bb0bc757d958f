/** Several programs write to one store in PostgreSQL at once, one with the last release. */
import path from "node:path";
import { pathToFileURL } from "node:url";
import { expect, onTestFinished, type TestContext, test, vi } from "vitest";
import * as current from "../../src/index.ts";
import { freshDatabase, sharedPostgres } from "../support/postgres.ts";
import { checkoutOf, lastRelease } from "../support/releases.ts";
import { temporaryDirectory } from "../support/shared-stores.ts";
import { until } from "../support/until.ts";

const long = { ttlMs: 600_000, waitMs: "forever" } as const;
const range = (length: number): number[] => Array.from({ length }, (_, at) => at);

async function programs(context: TestContext, isPooled: boolean) {
  const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  onTestFinished(() => warn.mockRestore());
  const database = await freshDatabase(context);
  const pooler = isPooled ? await (await sharedPostgres(context)).pooler(context) : undefined;
  onTestFinished(() => pooler?.stop());
  const store = (pooler ? database.at(pooler.port) : database).url;
  const entry = path.join(await checkoutOf(lastRelease), "dist/index.js");
  const released: typeof current = await import(pathToFileURL(entry).href);
  const open = async (library: typeof current) => {
    const blobs = { env: { LOCKD_CACHE_DIR: temporaryDirectory() } };
    const lockd = await library.openLockd({ store, blobs });
    onTestFinished(() => lockd.close());
    return { library, lockd };
  };
  const old = await open(released);
  return { old, others: await Promise.all(range(4).map(() => open(current))) };
}

test.for([false, true])(
  "the last release writes beside busy programs (pooled: %s)",
  async (pooled, context) => {
    const { old, others } = await programs(context, pooled);
    let isDone = false;
    const counting = others.map(async ({ lockd }, at) => {
      let count = 0;
      for (; !isDone; count += 1) await lockd.modify<number>(`k${at}`, (n = 0) => n + 1);
      return count;
    });
    const lease = await old.lockd.acquire("held", long);
    for (const count of range(3)) await lease.save(count);
    await lease.release();
    isDone = true;
    const counts = await Promise.all(counting);
    expect(await Promise.all(range(4).map((at) => old.lockd.load(`k${at}`)))).toEqual(counts);
    expect(await others[0]?.lockd.load("held")).toBe(2);
  },
);

test.for([false, true])("jobs run once, and in order (pooled: %s)", async (pooled, context) => {
  const { old, others } = await programs(context, pooled);
  const jobs = range(120).map((at) => ({ payload: `${at}`, group: `g${at % 20}` }));
  await old.lockd.enqueueMany("jobs", jobs);
  const started: number[] = [];
  const consumer = { queue: "jobs", workers: 3, subscribe: { visibilityMs: 600_000 } };
  const groups = [old, ...others].map(({ library, lockd }) =>
    library.startConsumers(lockd, [
      {
        ...consumer,
        async handler({ message }) {
          started.push(Number(await message.payload.text()));
        },
      },
    ]),
  );
  await until(() => expect(started.length).toBeGreaterThanOrEqual(jobs.length));
  await Promise.all(groups.map((group) => group.drain()));
  for (const group of range(20)) {
    expect(started.filter((at) => at % 20 === group)).toEqual(
      range(6).map((at) => group + 20 * at),
    );
  }
  expect(await Array.fromAsync(old.lockd.queues.peek("jobs"))).toEqual([]);
});
