/** A cache that is a few frames behind the newest checkpoint of a large store. */
import { hash } from "node:crypto";
import { expect, test, vi } from "vitest";
import {
  framePrefix,
  numberedName,
} from "../../../../../src/features/shared-log/storage/log/log-objects.ts";
import { MemoryReplica } from "../../../../../src/features/shared-log/storage/log/replica.ts";
import type { Store } from "../../../../../src/ports/store.ts";
import { TimedLog } from "./timed-log.ts";

function put(store: Store, name: string, bytes: Uint8Array): Promise<unknown> {
  return store.apply([{ kind: "put", name, bytes, when: { kind: "any" } }]);
}

/** Afterwards an owner has come, written `a` and gone, which left two newer checkpoints. */
async function cacheLeftBehind() {
  const log = new TimedLog();
  const cache = new MemoryReplica();
  const noise = Array.from({ length: 8_000 }, (_, at) => hash("sha512", String(at), "buffer"));
  await log.run(async () => {
    const command = await log.command(0, true, cache);
    await put(command, "large", Buffer.concat(noise));
    await command.close();
    const owner = await log.owner();
    await put(owner, "a", Buffer.from("true"));
    await owner.close();
  });
  const replace = vi.spyOn(cache, "replace");
  const read = async (): Promise<string> =>
    String((await log.run(async () => (await log.command(0, true, cache)).get("a")))?.bytes);
  return { log, cache, replace, read };
}

test("reads on and does not load the checkpoint", async () => {
  const { replace, read } = await cacheLeftBehind();
  expect(await read()).toBe("true");
  expect(replace).not.toHaveBeenCalled();
});

test("is replaced if a frame on the way is gone", async () => {
  const { log, cache, replace, read } = await cacheLeftBehind();
  log.blobs.objects.delete(numberedName(framePrefix, cache.position.number + 2));
  expect(await read()).toBe("true");
  expect(replace).toHaveBeenCalledOnce();
});

test("is replaced if late frames have taken the deleted numbers", async () => {
  const { log, cache, replace, read } = await cacheLeftBehind();
  const stalled = new TimedLog();
  for (let number = 1; number <= cache.position.number; number += 1) {
    const name = numberedName(framePrefix, number);
    await stalled.blobs.create(name, log.blobs.objects.get(name)?.bytes ?? Buffer.of(0));
  }
  await stalled.run(async () => {
    const command = await stalled.command();
    for (const name of ["a", "b"]) await put(command, name, Buffer.from("false"));
  });
  for (const [name, object] of stalled.blobs.objects) {
    if (name.startsWith(framePrefix)) log.blobs.objects.set(name, object);
  }
  expect(await read()).toBe("true");
  expect(replace).toHaveBeenCalledOnce();
});
