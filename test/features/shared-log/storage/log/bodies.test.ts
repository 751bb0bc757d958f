/** The large bodies of a shared log, in virtual time: their parts, and when those are deleted. */
import { describe, expect, test } from "vitest";
import { logTimes } from "../../../../../src/features/shared-log/storage/log/log-ports.ts";
import type { LogStore } from "../../../../../src/features/shared-log/storage/log/log-store.ts";
import { PartBuffer } from "../../../../../src/features/shared-log/storage/log/part-buffer.ts";
import type { ObjectStream, Store } from "../../../../../src/ports/store.ts";
import { openStore } from "../../../../../src/storage/open.ts";
import { until } from "../../../../support/until.ts";
import { CachedLog, joined, logUrl, put } from "./cached-log.ts";
import { TimedLog } from "./timed-log.ts";

const mebibyte = 1024 * 1024;
const partBytes = 8 * mebibyte;
const stepMs = logTimes.cleanUpEveryMs + 1_000;
const { keepMs, contentSweepEveryMs: dayMs } = logTimes;

/** No two blocks of it are alike. */
function patterned(size: number): Buffer {
  const bytes = Buffer.alloc(size, "0123456789a");
  for (let at = 0; at + 4 <= size; at += 1_000) bytes.writeUInt32LE(at, at);
  return bytes;
}

/** Like a real source, it uses one buffer for all chunks. */
async function* chunksOf(bytes: Buffer, size = 700_001): AsyncGenerator<Uint8Array> {
  const chunk = Buffer.alloc(size);
  for (let at = 0; at < bytes.length; at += size) yield chunk.subarray(0, bytes.copy(chunk, 0, at));
}

async function whole(stream: ObjectStream | undefined): Promise<Buffer> {
  return joined(stream?.body);
}

function partsIn({ blobs }: Pick<TimedLog, "blobs">): string[] {
  return [...blobs.objects.keys()].filter((name) => name.startsWith("content/"));
}

/** The first store keeps writing, and so cleans up; the others keep reading. */
async function pass(log: TimedLog, ms: number, ...[writer, ...readers]: [Store, ...Store[]]) {
  for (let left = ms; left > 0; left -= stepMs) {
    await log.scheduler.sleep(stepMs);
    await put(writer, "k/tick", "");
    for (const reader of readers) await reader.get("k/tick").catch(() => {});
  }
  await log.scheduler.sleep(1_000);
}

async function withBody(log: TimedLog, size = 100): Promise<LogStore> {
  const store = await log.command();
  await store.putStream("b/1", chunksOf(patterned(size)));
  await put(store, "k/a", "names b/1");
  return store;
}

describe("parts", () => {
  test.each([mebibyte, undefined])("come back whole with %s bytes of memory", async (max) => {
    const { blobs } = new CachedLog();
    const log = { ports: { blobs }, settings: { bufferBytesMax: max } };
    const store = await openStore(logUrl, { accessMode: "multi-process", log });
    const bodies = [0, 1, partBytes, partBytes + 4 * mebibyte + 3].map(patterned);
    await Promise.all(bodies.map((body, at) => store.putStream(`b/${at}`, chunksOf(body))));
    for (const [at, body] of bodies.entries()) {
      expect((await whole(await store.getStream(`b/${at}`))).equals(body)).toBe(true);
    }
    expect(
      partsIn({ blobs })
        .map((name) => name.at(-1))
        .sort(),
    ).toEqual(["0", "0", "0", "1"]);
    await store.close();
  });

  test("share their memory, and give it back", async () => {
    const memory = { freeBytes: mebibyte };
    const first = new PartBuffer(memory);
    const second = new PartBuffer(memory);
    await first.add(patterned(mebibyte / 2));
    await second.add(patterned(mebibyte / 4));
    expect(memory.freeBytes).toBe(mebibyte / 4);
    await second.add(patterned(mebibyte));
    expect(memory.freeBytes).toBe(mebibyte / 2);
    await Promise.all([first.close(), second.close(), first.close()]);
    expect(memory.freeBytes).toBe(mebibyte);
  });

  test("the next one is filled while one is sent, and no more", async () => {
    const log = new CachedLog();
    const store = await log.elsewhere("multi-process");
    const sent = Promise.withResolvers<void>();
    log.blobs.create = () => sent.promise.then(() => Promise.reject(new Error("refused")));
    let taken = 0;
    async function* source(): AsyncGenerator<Uint8Array> {
      for (const chunk = Buffer.alloc(mebibyte); ; yield chunk) taken += mebibyte;
    }
    const upload = store.putStream("b/1", source());
    await until(() => taken >= 2 * partBytes);
    sent.resolve();
    await expect(upload).rejects.toThrow("refused");
    expect(taken).toBe(2 * partBytes);
    await store.close();
  });

  test.each<[string, (bytes: Buffer) => Buffer | undefined]>([
    ["its checksum does not fit", (bytes) => bytes.fill(0, 50, 51)],
    ["it has 99 bytes, not 100", (bytes) => bytes.subarray(1)],
    ["is missing", () => undefined],
  ])("a reader is told: %s", async (message, spoil) => {
    const log = new TimedLog();
    const store = await log.run(() => withBody(log));
    const [name = ""] = partsIn(log);
    const bytes = spoil(log.blobs.objects.get(name)?.bytes ?? Buffer.of());
    if (bytes === undefined) log.blobs.objects.delete(name);
    else log.blobs.objects.set(name, { bytes, written: 0 });
    await expect(log.run(async () => whole(await store.getStream("b/1")))).rejects.toMatchObject({
      kind: "corrupt",
      message: expect.stringContaining(message),
    });
  });
});

describe("clean-up", () => {
  function timedTest(title: string, run: (log: TimedLog) => Promise<void>): void {
    test(title, () => {
      const log = new TimedLog();
      return log.run(() => run(log));
    });
  }

  timedTest(
    "deletes the parts of a body after the retention time, for readers elsewhere",
    async (log) => {
      const store = await withBody(log, partBytes + 1);
      const opened = await (await log.command()).getStream("b/1");
      await store.deleteStream("b/1");
      expect(await store.getStream("b/1")).toBeUndefined();
      await pass(log, keepMs - 2 * stepMs, store);
      expect(await whole(opened)).toHaveLength(partBytes + 1);
      await pass(log, 3 * stepMs, store);
      expect(partsIn(log)).toEqual([]);
    },
  );

  timedTest("waits for its own readers and snapshots, however long they take", async (log) => {
    const store = await withBody(log);
    const opened = await store.getStream("b/1");
    const snapshot = await store.snapshot();
    await store.deleteStream("b/1");
    await pass(log, 2 * keepMs, store);
    expect(await whole(opened)).toHaveLength(100);
    await pass(log, stepMs, store);
    expect(await whole(await snapshot.getStream("b/1"))).toHaveLength(100);
    await snapshot.close();
    await pass(log, stepMs, store);
    expect(partsIn(log)).toEqual([]);
  });

  timedTest("deletes what a failed upload left", async (log) => {
    const store = await log.command();
    await pass(log, stepMs, store);
    async function* failing(): AsyncGenerator<Uint8Array> {
      yield patterned(partBytes);
      throw new Error("the client went away");
    }
    await expect(store.putStream("b/1", failing())).rejects.toThrow("went away");
    await pass(log, keepMs + 2 * stepMs, store);
    expect([partsIn(log), await store.getStream("b/1")]).toEqual([[], undefined]);
  });

  timedTest("finds the parts of a process that died, and keeps named ones", async (log) => {
    const store = await withBody(log);
    const named = partsIn(log);
    await (await log.command()).putStream("b/2", chunksOf(patterned(5)));
    await pass(log, keepMs, store);
    expect(partsIn(log)).toHaveLength(2);
    await pass(log, dayMs + keepMs, store);
    expect(partsIn(log)).toEqual(named);
  });

  timedTest(
    "stops an uploader that stalled, before it can name parts that are gone",
    async (log) => {
      const store = await log.command();
      const stalled = await log.command();
      await stalled.putStream("b/1", chunksOf(patterned(5)));
      await pass(log, dayMs + 2 * stepMs, store, stalled);
      await expect(put(stalled, "k/a", "names b/1")).rejects.toThrow("took so long");
      expect(await store.get("k/a")).toBeUndefined();
    },
  );

  timedTest(
    "keeps the parts of an uploader that names them just before it is too late",
    async (log) => {
      const store = await log.command();
      const late = await log.command();
      await late.putStream("b/1", chunksOf(patterned(5)));
      // The last step finds the orphan; the frame with its tombstone has not been sent yet.
      await pass(log, dayMs + 1, store, late);
      await put(late, "k/a", "names b/1");
      await pass(log, 2 * keepMs, store);
      expect(await whole(await store.getStream("b/1"))).toHaveLength(5);
    },
  );

  timedTest("leaves its own slow upload alone", async (log) => {
    const store = await log.command();
    async function* slow(): AsyncGenerator<Uint8Array> {
      yield patterned(partBytes);
      await pass(log, dayMs + 2 * keepMs, store);
      yield patterned(5);
    }
    await store.putStream("b/1", slow());
    expect(await whole(await store.getStream("b/1"))).toHaveLength(partBytes + 5);
  });
});
