import { createHash } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { crc32 } from "node:zlib";
import { expect, onTestFinished, test, vi } from "vitest";
import type { Lockd } from "../../../../src/api/lockd.ts";
import {
  FrameReader,
  readHeader,
  readParts,
} from "../../../../src/features/backup/engine/backup-format.ts";
import { restoreBackup } from "../../../../src/features/backup/engine/restore-backup.ts";
import { encryptedStore } from "../../../../src/features/encryption/storage/encrypted-store.ts";
import type { Store } from "../../../../src/ports/store.ts";
import type { StorageKeys } from "../../../../src/security/storage-keys.ts";
import { MemoryStore } from "../../../../src/storage/memory/memory-store.ts";
import { storeEncryption } from "../../../../src/storage/open.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { countingRandom, testEngine } from "../../../support/test-engine.ts";
import { bytesOf, inPieces } from "../../backup/engine/restored-store.ts";
import {
  EncryptedPlace,
  expectFilled,
  filesIn,
  filesWith,
  fill,
  flipped,
  marker,
  newKey,
  oldKey,
  stateOf,
} from "./encrypted-place.ts";

const old = { active: oldKey, retired: [] };

const storeUnder = (keys: StorageKeys): Store =>
  encryptedStore(new MemoryStore(), { keys, rootKeys: keys });

const engineOn = (store: Store) => testEngine({ store: store as never }).engine;

const saved = async (lockd: Lockd): Promise<Buffer> => bytesOf(await lockd.backups.save({}));

async function filledBackup(store = storeUnder(old)): Promise<Buffer> {
  const engine = engineOn(store);
  await fill(engine);
  return saved(engine);
}

function restoreInto(store: Store, backup: Buffer) {
  const ports = { store, clock: new ManualClock(), random: countingRandom() };
  return restoreBackup(ports, inPieces(backup, 50_001));
}

async function checkedWithoutKey(backup: Buffer): Promise<unknown> {
  const frames = new FrameReader(inPieces(backup, 50_001));
  await readHeader(frames);
  const parts: unknown[] = [];
  for await (const part of readParts(frames)) parts.push(part);
  return parts;
}

interface Frame {
  readonly kind: string;
  readonly content: Buffer;
}

/** Changes the frames and fixes every checksum, as anybody without the key could. */
function forged(backup: Buffer, change: (frames: Frame[]) => Frame[]): Buffer {
  const frames: Frame[] = [];
  for (let at = 16; at < backup.length; at += 12 + backup.readUInt32LE(at + 4)) {
    const content = backup.subarray(at + 12, at + 12 + backup.readUInt32LE(at + 4));
    frames.push({ kind: backup.toString("latin1", at, at + 1), content });
  }
  return change(frames).reduce(
    (before, { kind, content: args }) => {
      const sha256 = kind === "E" ? createHash("sha256").update(before).digest("hex") : undefined;
      const content = sha256
        ? Buffer.from(JSON.stringify({ ...JSON.parse(String(args)), sha256 }))
        : args;
      const head = Buffer.alloc(12);
      head.write(kind);
      head.writeUInt32LE(content.length, 4);
      head.writeUInt32LE(crc32(content, crc32(head.subarray(0, 8))), 8);
      return Buffer.concat([before, head, content]);
    },
    backup.subarray(0, 16),
  );
}

test("the backup of an encrypted store hides data and names, yet can be checked", async () => {
  const backup = await filledBackup();
  expect([backup.includes(marker), backup.includes("default/")]).toEqual([false, false]);
  expect(await checkedWithoutKey(backup)).toMatchObject([{ end: { keys: 3, bodies: 3 } }]);
  for (const wrong of [flipped(backup, 5_000), backup.subarray(0, -1)]) {
    await expect(checkedWithoutKey(wrong)).rejects.toMatchObject({ code: "backup_damaged" });
  }
});

test("a server restores it only into an encrypted store whose bundle has its key", async () => {
  const backup = await filledBackup();
  const refusal = { code: "store_encrypted", message: expect.stringContaining(oldKey.id) };
  for (const store of [new MemoryStore(), storeUnder({ active: newKey, retired: [] })]) {
    await expect(restoreInto(store, backup)).rejects.toMatchObject(refusal);
    expect((await store.list("", { limit: 1 })).names).toEqual([]);
  }
  const store = storeUnder({ active: newKey, retired: [oldKey] });
  await restoreInto(store, backup);
  await expectFilled(engineOn(store));
});

test("a forgery with all its checksums right is refused", async () => {
  const backup = await filledBackup();
  expect(forged(backup, (frames) => frames).equals(backup)).toBe(true);
  const edited = (from: string, to: string) => (frames: Frame[]) =>
    frames.map((frame) => {
      const text = frame.content.toString("latin1");
      return { ...frame, content: Buffer.from(text.replace(from, to), "latin1") };
    });
  for (const change of [
    (frames: Frame[]) => frames.toSpliced(1, 1),
    (frames: Frame[]) => frames.toSpliced(2, frames.length - 3),
    (frames: Frame[]) => frames.with(1, frames[2] as Frame).with(2, frames[1] as Frame),
    edited('"tokenFloor":0', '"tokenFloor":9'),
    edited('"keys":3', '"keys":4'),
    edited('"proof"', '"other"'),
  ]) {
    const restoring = restoreInto(storeUnder(old), forged(backup, change));
    await expect(restoring).rejects.toMatchObject({ code: "backup_damaged" });
  }
});

test("a command restores it into a store that is encrypted, unless it is told not to", async () => {
  const backup = await filledBackup();
  const place = new EncryptedPlace();
  const restore = (lockd: Lockd) => lockd.backups.restore({}, backup);
  const defaultBundle = place.bundle("old");
  await expect(place.using({}, restore)).rejects.toThrow(`needs storage key ${oldKey.id}`);
  const turnedOff = { defaultBundle, disabled: true };
  await expect(place.using(turnedOff, restore)).rejects.toThrow("--disable-storage-encryption");
  await place.using({ defaultBundle }, async (lockd) => {
    await restore(lockd);
    await expectFilled(lockd);
  });
  expect(filesWith(place.store)).toEqual([]);
  const plain = new EncryptedPlace();
  await plain.using({ ...turnedOff, decryptsBackups: true }, restore);
  expect(await storeEncryption(plain.url)).toBeUndefined();
  await plain.using({}, expectFilled);
});

test("a plaintext backup restores into an encrypted store", async () => {
  const store = storeUnder(old);
  await restoreInto(store, await filledBackup(new MemoryStore()));
  await expectFilled(engineOn(store));
});

test("a damaged body is named, and the backup has all the rest", async () => {
  const place = new EncryptedPlace();
  const bundle = place.bundle("old");
  await place.using({ bundle }, fill);
  const file = filesIn(path.join(place.store, "content")).find((one) => /large/.test(one)) ?? "";
  const bytes = readFileSync(file);
  for (const at of [100, bytes.length - 1]) {
    writeFileSync(file, flipped(bytes, at));
    const store = storeUnder(old);
    const { damaged, bodies } = await restoreInto(store, await place.using({ bundle }, saved));
    expect([damaged, bodies]).toEqual([[expect.stringContaining("b/default/large/")], 2]);
    expect(String(await stateOf(engineOn(store), "small"))).toContain(marker);
    await expect(stateOf(engineOn(store), "large")).rejects.toMatchObject({
      code: "store_corrupt",
    });
  }
});

test("a store made for a backup whose key is missing accepts only a restore", async () => {
  const backup = await filledBackup();
  const place = new EncryptedPlace();
  const restore = (lockd: Lockd) => lockd.backups.restore({}, backup);
  await expect(place.using({}, restore)).rejects.toMatchObject({ code: "store_encrypted" });
  await expect(place.using({}, expectFilled)).rejects.toMatchObject({ code: "restore_unfinished" });
  // As the library names it.
  place.bundle("old", "server.pem");
  vi.stubEnv("HOME", place.directory);
  onTestFinished(() => void vi.unstubAllEnvs());
  await place.using({ defaultBundle: "~/server.pem" }, restore);
  await place.using({ defaultBundle: "~/server.pem" }, expectFilled);
});
