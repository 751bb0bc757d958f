/** Programs on a store of 3,000 keys: the bytes that they write and keep, and the last release. */
import { randomUUID } from "node:crypto";
import { writeFileSync } from "node:fs";
import path from "node:path";
import { pathToFileURL } from "node:url";
import { expect, onTestFinished, type TestContext, test, vi } from "vitest";
import { startStoreProgram } from "../../bench/support/store-program.ts";
import type * as Library from "../../src/index.ts";
import { serverBundle } from "../features/query/storage/indexed-store.ts";
import { checkoutOf, lastRelease } from "../support/releases.ts";
import { type SharedStore, sharedStores, temporaryDirectory } from "../support/shared-stores.ts";

vi.setConfig({ testTimeout: 600_000 });

const keys = 3_000;
const range = (length: number): number[] => Array.from({ length }, (_, at) => at);

const stores = {
  ...sharedStores,
  memory: async () => ({ url: "mem://", env: {} }),
  "a directory": async () => ({ url: `disk://${temporaryDirectory()}`, env: {} }),
  async "a served directory"() {
    const directory = temporaryDirectory();
    return { url: `disk://${directory}`, env: { SERVED_DIRECTORY: directory } };
  },
  async "an encrypted log"() {
    const bundle = path.join(temporaryDirectory(), "server.pem");
    writeFileSync(bundle, await serverBundle(), { mode: 0o600 });
    return { url: `disk://${temporaryDirectory()}?shared=1`, env: { LOCKD_BUNDLE: bundle } };
  },
} satisfies Record<string, (context: TestContext) => Promise<SharedStore>>;

/**
 * The most KB that a lock and a job write to files and sockets, and that a key keeps in the heap
 * and outside it. The limits leave room for one checkpoint more than usual. A directory writes
 * whole pages of SQLite, and caches each version of a record until it has 4 MiB.
 */
test.for<[keyof typeof stores, Record<"lock" | "job" | "heap" | "buffers", number>]>([
  ["memory", { lock: 0.1, job: 0.1, heap: 2.4, buffers: 1 }],
  ["a directory", { lock: 60, job: 45, heap: 2.4, buffers: 2 }],
  ["a served directory", { lock: 9, job: 9, heap: 2.8, buffers: 2 }],
  ["a shared directory", { lock: 18, job: 14, heap: 1.7, buffers: 1 }],
  ["an encrypted log", { lock: 27, job: 27, heap: 1.7, buffers: 1 }],
  ["PostgreSQL", { lock: 12, job: 16, heap: 1.7, buffers: 1 }],
  ["MinIO as s3://", { lock: 22, job: 20, heap: 1.7, buffers: 1 }],
  ["Azurite with a key", { lock: 22, job: 20, heap: 1.7, buffers: 1 }],
])("the bytes that are written and kept on %s", async ([name, limits], context) => {
  if (process.platform !== "linux") context.skip("needs /proc");
  const store = await stores[name](context);
  const program = await startStoreProgram(await checkoutOf("this checkout"), store);
  onTestFinished(program.close);
  // The first keys and locks also pay for loading and compiling code.
  await program.run("fill", 500);
  const { heap } = await program.run("fill", keys - 500);
  await program.run("newKey", 16);
  let [lock, job, buffers] = [Infinity, Infinity, Infinity];
  // A local directory now and then writes megabytes, for its reserve or its journal.
  const rounds = name === "a directory" || name === "a served directory" ? 3 : 1;
  for (let round = 0; round < rounds; round += 1) {
    const key = await program.run("newKey", 256);
    lock = Math.min(lock, key.written);
    // A round in which a cache is emptied says nothing about a key.
    if (key.buffers > 0 || rounds === 1) buffers = Math.min(buffers, key.buffers);
    job = Math.min(job, (await program.run("job", 256)).written);
  }
  for (const [cost, bytes] of Object.entries({ lock, job, heap, buffers })) {
    expect.soft(bytes / 1_000, cost).toBeLessThan(limits[cost as keyof typeof limits]);
  }
});

test.for(["PostgreSQL", "a shared directory"] as const)(
  "the last release opens a used store on %s, and counts beside this checkout",
  async (name, context) => {
    const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
    onTestFinished(() => warn.mockRestore());
    const { url, env } = await stores[name](context);
    const open = async (release: Parameters<typeof checkoutOf>[0]) => {
      const entry = pathToFileURL(path.join(await checkoutOf(release), "dist/index.js"));
      const library: typeof Library = await import(entry.href);
      const blobs = { env: { ...env, LOCKD_CACHE_DIR: temporaryDirectory() } };
      const lockd = await library.openLockd({ store: url, blobs });
      onTestFinished(() => lockd.close());
      return lockd;
    };
    const current = await open("this checkout");
    const countUp = async (lockd: typeof current, times: number): Promise<void> => {
      const long = { ttlMs: 600_000, waitMs: "forever" } as const;
      for (let count = 0; count < times; count += 1) {
        await lockd.withLease("n", async (lease) => lease.save((await lease.loadOr(0)) + 1), long);
      }
    };
    await Promise.all(range(keys).map((at) => current.modify(`orders/${at}`, () => randomUUID())));
    await countUp(current, 100);
    const all = [current, await open(lastRelease)];
    await Promise.all(all.map((lockd) => countUp(lockd, 20)));
    expect(await Promise.all(all.map((lockd) => lockd.load("n")))).toEqual([140, 140]);
  },
);
