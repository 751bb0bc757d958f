import { expect, test } from "vitest";
import { TimedLog } from "./timed-log.ts";

async function* bodyAfter(ready: Promise<void> | undefined): AsyncGenerator<Uint8Array> {
  await ready;
  yield Buffer.of(1);
}

test("no other frame leaves while an owner's release is on its way", async () => {
  const log = new TimedLog();
  const owner = await log.run(() => log.owner());
  // With one more, the records of these bodies ask for a frame of their own.
  const names = Array.from({ length: 256 }, (_, at) => `b/${at}`);
  await log.run(() =>
    Promise.all(names.map((name) => owner.putStream(name, bodyAfter(undefined)))),
  );
  const create = log.blobs.create.bind(log.blobs);
  const releasing = Promise.withResolvers<void>();
  log.blobs.create = async (name, body) => {
    if (!name.startsWith("log/")) return create(name, body);
    releasing.resolve();
    await log.scheduler.sleep(200);
    return create(name, body);
  };
  const { frames } = await log.measure(() =>
    Promise.allSettled([owner.putStream("b/last", bodyAfter(releasing.promise)), owner.close()]),
  );
  expect(frames).toBe(1);
  expect((await log.run(() => log.command())).log.status().owner).toBeUndefined();
});
