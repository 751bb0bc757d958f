/** A log that something else has changed is refused by name, never read in part or created anew. */
import { crc32 } from "node:zlib";
import { expect, test } from "vitest";
import { encodeCheckpoint } from "../../../../../src/features/shared-log/storage/log/checkpoint.ts";
import { internalPrefix } from "../../../../../src/features/shared-log/storage/log/log-bodies.ts";
import {
  decodeLogFrame,
  type LogPosition,
} from "../../../../../src/features/shared-log/storage/log/log-frame.ts";
import {
  encodeLogObject,
  numberedName,
} from "../../../../../src/features/shared-log/storage/log/log-objects.ts";
import { MemoryReplica } from "../../../../../src/features/shared-log/storage/log/replica.ts";
import type { Store } from "../../../../../src/ports/store.ts";
import { encodeFrame } from "../../../../../src/storage/common/entry-frame.ts";
import { TimedLog } from "./timed-log.ts";

const first = "log/000000000000001";

/** A log of this many frames; from 16 on it has a checkpoint. */
async function logOf(frames: number, text = "x"): Promise<TimedLog> {
  const log = new TimedLog();
  await log.run(async () => {
    const store = await log.command();
    for (let at = 1; at < frames; at += 1) {
      await store.apply([
        { kind: "put", name: `n${at}`, bytes: Buffer.from(text), when: { kind: "any" } },
      ]);
    }
    await store.close();
  });
  return log;
}

function bytesOf(log: TimedLog, prefix: string): Buffer {
  const [, found] = [...log.blobs.objects].find(([name]) => name.startsWith(prefix)) ?? [];
  if (found === undefined) throw new Error(`there is no ${prefix}`);
  return found.bytes;
}

async function expectRefused(log: TimedLog, message: RegExp): Promise<void> {
  const before = log.blobs.objects.size;
  const expected = { kind: "corrupt", message: expect.stringMatching(message) };
  await expect(log.run(() => log.command())).rejects.toMatchObject(expected);
  expect(log.blobs.objects.size).toBe(before);
}

test("a store whose first frame was deleted is not created anew", async () => {
  const log = await logOf(5);
  log.blobs.objects.delete(first);
  await expectRefused(log, /log\/0+1 is missing.*lifecycle rule/);
});

test("a store whose frames were deleted behind a checkpoint is not continued", async () => {
  const log = await logOf(20);
  for (const name of log.blobs.objects.keys()) {
    if (name.startsWith("log/")) log.blobs.objects.delete(name);
  }
  await expectRefused(log, /log\/0+16 is missing.*lifecycle rule/);
});

test("a frame that is missing before later ones is not taken for the end", async () => {
  const log = await logOf(6);
  log.blobs.objects.delete("log/000000000000003");
  await expectRefused(log, /log\/0+3 is missing.*lifecycle rule/);
});

const claim = { node: "b", endpoints: [], leaseMs: 10_000 };

async function write(store: Store, frames: number): Promise<void> {
  const step = { kind: "put", name: "a", bytes: Buffer.of(1), when: { kind: "any" } } as const;
  for (let count = 0; count < frames; count += 1) await store.apply([step]);
}

/** Removes frames `from` to `to`. @returns a function that puts them back */
function withoutFrames(log: TimedLog, from: number, to: number): () => void {
  const { objects } = log.blobs;
  const all = [...objects];
  for (let number = from; number <= to; number += 1) objects.delete(numberedName("log/", number));
  return () => {
    for (const [name, object] of all) objects.set(name, object);
  };
}

function missing(number: number) {
  return { kind: "corrupt", message: expect.stringMatching(`log/0+${number} is missing`) };
}

test.for([
  { frames: 15, first: 1 },
  { frames: 31, first: 16 },
])("every gap in frames $first to $frames is refused", async ({ frames, first }) => {
  const log = await logOf(frames);
  for (let from = first; from < frames; from += 1) {
    for (let to = from; to < frames; to += 1) {
      const putBack = withoutFrames(log, from, to);
      await expect(log.run(() => log.command())).rejects.toMatchObject(missing(from));
      await expect(log.run(() => log.standby().take(claim))).rejects.toMatchObject(missing(from));
      putBack();
    }
  }
});

test("a gap that follows a cache's last frame is refused", async () => {
  const log = await logOf(2);
  const cache = new MemoryReplica();
  await log.run(() => log.command(0, true, cache));
  await log.run(async () => write(await log.command(), 13));
  withoutFrames(log, 3, 14);
  await expect(log.run(() => log.command(0, true, cache))).rejects.toMatchObject(missing(3));
});

test("a program that has been idle finds a gap at its next call", async () => {
  const log = await logOf(2);
  const idle = await log.run(() => log.command());
  await log.run(async () => write(await log.command(), 5));
  withoutFrames(log, 3, 6);
  await log.run(() => log.scheduler.sleep(2_000));
  await expect(log.run(async () => idle.log.catchUp())).rejects.toMatchObject(missing(3));
});

test("a standby that follows the log does not claim the number of a gap", async () => {
  const log = await logOf(2);
  const standby = log.standby();
  await log.run(() => standby.follow());
  await log.run(async () => write(await log.command(), 2));
  withoutFrames(log, 3, 3);
  await expect(log.run(() => standby.take(claim))).rejects.toMatchObject(missing(3));
  expect(log.blobs.objects.has(numberedName("log/", 3))).toBe(false);
});

test("an owner whose lease has run out does not write into a gap", async () => {
  const log = new TimedLog();
  const owner = await log.run(() => log.owner());
  log.blobs.objects.set(numberedName("log/", 4), { bytes: Buffer.of(1), written: log.trueMs });
  log.frozenMs = 11_000;
  await expect(log.run(() => write(owner, 1))).rejects.toMatchObject(missing(3));
});

/** The object of a frame whose bytes `change` has altered, under a checksum that fits. */
function resealed(bytes: Buffer, change: (frame: Buffer) => unknown): Buffer {
  const copy = Buffer.from(bytes);
  const frame = copy.subarray(8);
  change(frame);
  frame.writeUInt32LE(crc32(frame.subarray(8), 1), 4);
  return copy;
}

test("a frame with malformed content under a correct checksum is refused by name", async () => {
  const log = await logOf(2);
  const name = "log/000000000000002";
  const good = bytesOf(log, name);
  const { entries, ...head } = decodeLogFrame(good, name);
  const headed = (changed: object) => encodeLogObject("LKFRAME", { ...head, ...changed }, entries);
  const withHead = (text: string) =>
    Buffer.concat([
      good.subarray(0, 8),
      encodeFrame([{ name: "", seq: 0, bytes: Buffer.from(text) }], 1),
    ]);
  for (const bytes of [
    ...["{", "null", "7", "[]"].map(withHead),
    ...[0, 1, 3, 2 ** 32 - 1].map((n) => resealed(good, (frame) => frame.writeUInt32LE(n, 12))),
    resealed(good, (frame) => frame.writeUInt16LE(0xffff, 17)),
    resealed(good, (frame) => frame.writeUInt32LE(0xffffffff, 25)),
    ...[{ time: "noon" }, { time: 1e300 }, { id: 7 }, { keyNote: {} }].map(headed),
    ...[null, { ...claim, endpoints: "a" }, { ...claim, leaseMs: null }].map((bad) =>
      headed({ kind: "claim", claim: bad }),
    ),
  ]) {
    log.blobs.objects.set(name, { bytes, written: log.trueMs });
    await expectRefused(log, /log\/0+2 is damaged: its content is malformed/);
  }
});

test("a checkpoint with malformed content under correct checksums is refused by name", async () => {
  const log = await logOf(16);
  const replica = new MemoryReplica();
  await log.run(() => log.command(0, true, replica));
  const { position } = replica;
  for (const parts of [
    encodeCheckpoint({ ...position, owner: { node: "a" } } as LogPosition, []),
    encodeCheckpoint({ ...position, seq: Number.NaN }, []),
    encodeCheckpoint(position, [{ name: "a", seq: 1, bytes: undefined }]),
  ]) {
    const object = { bytes: Buffer.concat([...parts]), written: log.trueMs };
    log.blobs.objects.set("checkpoint/000000000000016", object);
    await expectRefused(log, /checkpoint\/0+16 is damaged: its content is malformed/);
  }
});

test.for(["{", "null", '{"id":"a"}'])("the record %s of a large body is damage", async (text) => {
  const log = new TimedLog();
  const store = await log.run(() => log.command());
  const step = { kind: "put", name: `${internalPrefix}body/a`, when: { kind: "any" } } as const;
  await log.run(() => store.apply([{ ...step, bytes: Buffer.from(text) }]));
  await expect(log.run(() => store.getStream("a"))).rejects.toMatchObject({ kind: "corrupt" });
});

test("a frame of another store stops the reader", async () => {
  const log = await logOf(3);
  const other = await logOf(4);
  const second = "log/000000000000003";
  log.blobs.objects.set("log/000000000000004", { bytes: bytesOf(other, second), written: 0 });
  await expectRefused(log, /log\/0+4 does not continue/);
});

test("a newer format is named as that", async () => {
  const log = await logOf(2);
  bytesOf(log, first)[7] = 9;
  await expectRefused(log, /format 9, which only a newer lockd knows/);
});

test("a changed byte anywhere in a frame is found", async () => {
  const log = await logOf(2);
  const bytes = bytesOf(log, "log/000000000000002");
  for (let at = 0; at < bytes.length; at += 1) {
    bytes.writeUInt8(bytes.readUInt8(at) ^ 0x10, at);
    await expectRefused(log, /log\/0+2 /);
    bytes.writeUInt8(bytes.readUInt8(at) ^ 0x10, at);
  }
});

test("a checkpoint that is cut short anywhere before its index ends is refused", async () => {
  const log = await logOf(16);
  const name = "checkpoint/000000000000016";
  const whole = bytesOf(log, name);
  for (let length = 1; length < whole.length - 6; length += 7) {
    log.blobs.objects.set(name, { bytes: whole.subarray(0, length), written: log.trueMs });
    await expectRefused(log, /checkpoint\/0+16 /);
  }
});
