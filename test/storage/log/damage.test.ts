/** A log that something else has changed is refused by name, never read in part or founded anew. */
import { expect, test } from "vitest";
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

test("a store whose first frame was deleted is not founded anew", async () => {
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

test("a frame of another store stops the reader", async () => {
  const [log, other] = [await logOf(3), await logOf(4)];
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
