/** A process that only polls a bucket notices when that no longer holds its store. */
import { expect, test } from "vitest";
import {
  framePrefix,
  numberedName,
} from "../../../../../src/features/shared-log/storage/log/log-objects.ts";
import { TimedLog } from "./timed-log.ts";

async function idleProcess() {
  const timed = new TimedLog();
  const store = await timed.run(() => timed.command());
  const { log } = store;
  const poll = async (count: number): Promise<void> => {
    for (let done = 0; done < count; done += 1) {
      await timed.scheduler.sleep(1_000);
      await log.catchUp();
    }
  };
  return { timed, store, poll, name: numberedName(framePrefix, log.status().frame) };
}

test.for(["emptied", "replaced"])("polls fail while the store is %s", async (change) => {
  const { timed, poll, name } = await idleProcess();
  const { blob } = await timed.blobs.get(name);
  await timed.blobs.delete([name]);
  if (change === "replaced") await timed.run(() => timed.command());
  await expect(timed.run(() => poll(7))).rejects.toMatchObject({ kind: "replaced" });
  await expect(timed.run(() => poll(1))).rejects.toMatchObject({ kind: "replaced" });
  await timed.blobs.delete([name]);
  await timed.blobs.create(name, blob?.bytes ?? Buffer.alloc(1));
  await timed.run(() => poll(7));
});

test("the check costs one read in five polls", async () => {
  const { timed, poll } = await idleProcess();
  expect(await timed.measure(() => poll(51))).toMatchObject({ get: 61, list: 0 });
});

test("a write fails once a poll has found the store emptied", async () => {
  const { timed, store, poll, name } = await idleProcess();
  await timed.blobs.delete([name]);
  await expect(timed.run(() => poll(7))).rejects.toMatchObject({ kind: "replaced" });
  const put = { kind: "put", name: "a", bytes: Buffer.from("1"), when: { kind: "any" } } as const;
  await expect(timed.run(() => store.apply([put]))).rejects.toMatchObject({ kind: "replaced" });
});
