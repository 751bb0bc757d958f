/** A failover pair of the last release is upgraded under load: standby, owner, then programs. */
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { freePort } from "../../examples/support/free-port.ts";
import type * as Library from "../../src/index.ts";
import { checkoutOf, lastRelease, type Release } from "../support/releases.ts";
import { until } from "../support/until.ts";
import { Sandbox } from "./sandbox.ts";

type Version = Release | "this checkout";

const long = { ttlMs: 600_000 } as const;

async function libraryOf(version: Version): Promise<typeof Library> {
  return await import(path.join(await checkoutOf(version), "dist/index.js"));
}

/** Resolves, with the function that stops it, when the server is the owner or a standby. */
async function serve(version: Version, store: string, url: string) {
  const sandbox = new Sandbox(path.join(await checkoutOf(version), "bin/lockd.js"));
  const address = ["--listen", new URL(url).host, "--self", url];
  const flags = ["--disable-mtls", "--drain-grace=0s", "--qrf-disabled"];
  const { child, ended } = sandbox.start(["serve", "--store", store, ...address, ...flags]);
  const stop = async (): Promise<void> => {
    child.kill();
    await ended;
    sandbox.remove();
  };
  onTestFinished(stop);
  await until(() => fetch(`${url}/readyz`).then(({ ok }) => ok));
  return stop;
}

/** A program that counts up and sends each number as a job, in one transaction after another. */
function startCounting(lockd: Library.Lockd) {
  const confirmed: number[] = [];
  const errors: unknown[] = [];
  let isStopping = false;
  const countUp = async (tx: Library.Transaction): Promise<number> => {
    const key = await tx.acquire("count");
    const count = (await key.loadOr(0)) + 1;
    await key.save(count);
    await tx.enqueue("counts", `${count}`);
    return count;
  };
  const running = (async () => {
    while (!isStopping) {
      await lockd.transaction(countUp, { ttlMs: 10_000 }).then(
        (count) => confirmed.push(count),
        (error) => errors.push(error),
      );
      await sleep(20);
    }
  })();
  const stop = (): Promise<void> => {
    isStopping = true;
    return running;
  };
  onTestFinished(stop);
  const goesOn = (goal = confirmed.length + 5) => until(() => confirmed.length >= goal);
  return { confirmed, errors, goesOn, stop };
}

test.each([
  ["a disk", ""],
  ["a shared log", "?shared=1"],
])("on %s, no lease, commit or job is lost", async (_name, query) => {
  const home = new Sandbox();
  onTestFinished(() => home.remove());
  const store = `disk://${home.directory}/store${query}`;
  const owner = `http://127.0.0.1:${await freePort()}`;
  const stopOwner = await serve(lastRelease, store, owner);
  const standby = `http://127.0.0.1:${await freePort()}`;
  const stopStandby = await serve(lastRelease, store, standby);
  const connect = async (version: Version) => {
    const lockd = (await libraryOf(version)).createClient({ endpoints: [owner, standby] });
    onTestFinished(() => lockd.close());
    return lockd;
  };
  const released = await connect(lastRelease);
  const held = await released.acquire("held", long);
  await held.save("staged before the upgrade");
  const old = startCounting(released);
  await old.goesOn();

  await stopStandby();
  await serve("this checkout", store, standby);
  await old.goesOn();
  await stopOwner();
  await old.goesOn();
  await serve("this checkout", store, owner);
  await old.goesOn();
  const lockd = await connect("this checkout");
  const upgraded = startCounting(lockd);
  await Promise.all([old.goesOn(), upgraded.goesOn()]);
  await Promise.all([old.stop(), upgraded.stop()]);

  expect([...old.errors, ...upgraded.errors]).toEqual([]);
  const counts = Array.from({ length: await lockd.load<number>("count") }, (_, at) => at + 1);
  const confirmed = [...old.confirmed, ...upgraded.confirmed];
  expect(confirmed.toSorted((one, other) => one - other)).toEqual(counts);
  const jobs: number[] = [];
  for (;;) {
    const page = await lockd.dequeueBatch("counts", { owner: "audit", waitMs: 0, pageSize: 64 });
    if (page.length === 0) break;
    for (const job of page) jobs.push(Number(await job.payload.text()));
    await Promise.all(page.map((job) => job.ack()));
  }
  expect(jobs.toSorted((one, other) => one - other)).toEqual(counts);
  await held.release();
  expect(await lockd.load("held")).toBe("staged before the upgrade");
});
