/** A purge of a million messages on a server, beside other calls. */
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { HttpLockd } from "../../src/client/transports/http/http-lockd.ts";
import { openDiskStore } from "../../src/storage/disk/open-disk-store.ts";
import { testEngine } from "../support/test-engine.ts";
import { Sandbox } from "./sandbox.ts";

const total = 1_000_000;
const batchSize = 250;

/** Copies the record of one message, which is much faster than a million enqueues. */
async function fill(directory: string): Promise<void> {
  const model = testEngine();
  const { messageId } = await model.engine.queues.enqueue({ queue: "jobs" }, Buffer.alloc(100));
  const { bytes = Buffer.of() } = model.store.objects.get(`m/default/jobs/${messageId}`) ?? {};
  const store = await openDiskStore({ directory, accessMode: "multi-process" });
  const copy = (at: number) => {
    const name = `m/default/jobs/${messageId.slice(0, -12)}${String(at).padStart(12, "0")}`;
    return { kind: "put", name, bytes, when: { kind: "any" } } as const;
  };
  for (let done = 0; done < total; done += batchSize) {
    await store.apply(Array.from({ length: batchSize }, (_, at) => copy(done + at)));
  }
  await store.close();
}

test("purging a million messages shows progress, and other calls go on", async () => {
  const sandbox = new Sandbox();
  await fill(path.join(sandbox.directory, "config", "store"));
  const server = await sandbox.serve(["--disable-mtls"]);
  const lockd = new HttpLockd({ endpoints: server.url });
  onTestFinished(async () => {
    await lockd.close();
    server.child.kill("SIGKILL");
    await server.ended;
    sandbox.remove();
  });
  const startMs = performance.now();
  const purge = sandbox.start(["queue", "purge", "jobs", "--yes", "--progress", "json"]);
  /** The tenths of the purge during which another call was served. */
  const served = new Set<number>();
  const times: number[] = [];
  while (purge.child.exitCode === null) {
    const sentMs = performance.now();
    await lockd.queues.enqueue({ queue: "other" }, Buffer.from("x"));
    times.push(performance.now() - sentMs);
    const done = [...purge.stderr().matchAll(/"done":(\d+)/g)].at(-1)?.[1] ?? 0;
    served.add(Math.floor((10 * Number(done)) / total));
    await sleep(10);
  }
  const { stdout } = await purge.ended;
  times.sort((one, other) => one - other);
  const [median, p99, max] = [0.5, 0.99, 1].map((at) => times[Math.ceil(at * times.length) - 1]);
  console.log({ purgeMs: performance.now() - startMs, enqueues: times.length, median, p99, max });
  expect(stdout).toBe(`purged=${total}\n`);
  expect(served.size).toBeGreaterThanOrEqual(5);
  expect((await lockd.queues.list({})).queues).toMatchObject([{ queue: "other" }]);
}, 900_000);
