/** Commands on a real directory or a bucket take turns at the sweep. */
import { once } from "node:events";
import { expect, test, vi } from "vitest";
import { LocalLockd } from "../../src/embedded/local-lockd.ts";
import { encodeJsonRecord } from "../../src/engine/records/envelope.ts";
import {
  readSweepRecord,
  type SweepRecord,
  sweepRecordName,
} from "../../src/engine/sweep/sweep-turns.ts";
import { sweepFindings } from "../../src/features/diagnostics/cli/doctor/sweep-findings.ts";
import { openStore } from "../../src/storage/open.ts";
import { MemoryBlobs } from "../support/memory-blobs.ts";
import { localLockd, request, storeDirectory } from "./local-fixture.ts";

test("a run that is due is made by a command that writes, and clears a failure", async () => {
  const directory = await storeDirectory();
  const target = { store: `disk://${directory}`, encryption: {} };
  const command = async (verb: "status" | "acquire", key: string) => {
    const { lockd } = localLockd(directory);
    await lockd[verb]({ ...request, key });
    await lockd.close();
  };
  await command("status", "a");
  const store = await openStore(target.store, { accessMode: "multi-process" });
  // A new store has nothing to sweep.
  expect((await readSweepRecord(store)).record.dueMs).toBeGreaterThan(Date.now());
  const failed: SweepRecord = { dueMs: 0, failure: { atMs: Date.now(), error: "no space" } };
  const bytes = encodeJsonRecord({ letter: "W", noun: "" }, failed);
  await store.apply([{ kind: "put", name: sweepRecordName, bytes, when: { kind: "any" } }]);
  await store.close();
  await command("status", "a");
  expect(await sweepFindings(target)).toMatchObject([
    { level: "warn", text: expect.stringContaining("no space") },
  ]);
  await command("acquire", "b");
  expect(await sweepFindings(target)).toEqual([]);
});

test("closing does not wait for the sweep's write to a silent bucket", async () => {
  const blobs = new MemoryBlobs(Date.now);
  const options = { store: "aws://never-asked", log: { ports: { blobs } } };
  const first = new LocalLockd(options);
  await first.acquire(request).finally(() => first.close());
  const store = await openStore(options.store, { ...options, accessMode: "multi-process" });
  await store.apply([{ kind: "delete", name: sweepRecordName, when: { kind: "any" } }]);
  await store.close();
  const lockd = new LocalLockd(options);
  await lockd.acquire({ ...request, key: "other" });
  const create = vi.spyOn(blobs, "create").mockImplementation(async (_name, _body, signal) => {
    if (signal?.aborted === false) await once(signal, "abort");
    return { made: false, why: "no response" };
  });
  await lockd.close();
  expect(create).toHaveBeenCalled();
}, 20_000);
