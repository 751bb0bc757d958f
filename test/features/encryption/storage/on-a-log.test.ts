/** `lockd encrypt`, key rotation and backups where the store is a shared log. */
import { expect, test } from "vitest";
import type { Lockd } from "../../../../src/api/lockd.ts";
import { LocalLockd } from "../../../../src/embedded/local-lockd.ts";
import { encryptedText } from "../../../../src/features/encryption/cli/encrypt.ts";
import { encryptStore } from "../../../../src/features/encryption/storage/encrypt-store.ts";
import { logTimes } from "../../../../src/features/shared-log/storage/log/log-ports.ts";
import type { EncryptionOptions } from "../../../../src/ports/encryption-options.ts";
import { storeEncryption } from "../../../../src/storage/open.ts";
import { MemoryBlobs } from "../../../support/memory-blobs.ts";
import { bytesOf } from "../../backup/engine/restored-store.ts";
import { EncryptedPlace, expectFilled, fill, marker, newKey, setState } from "./encrypted-place.ts";

/** A bucket in memory whose clock can be set forward. */
class Bucket {
  readonly url = "aws://bucket?region=x";
  aheadMs = 0;
  readonly blobs = new MemoryBlobs(() => Date.now() + this.aheadMs);
  readonly log = { ports: { blobs: this.blobs } };

  async using<T>(encryption: EncryptionOptions, work: (lockd: Lockd) => Promise<T>): Promise<T> {
    const lockd = new LocalLockd({ store: this.url, encryption, log: this.log });
    try {
      return await work(lockd);
    } finally {
      await lockd.close();
    }
  }

  encrypt(bundle: string) {
    return encryptStore(this.url, { encryption: { bundle }, log: this.log });
  }

  namesWithMarker(): string[] {
    const found = [...this.blobs.objects].filter(([, { bytes }]) => bytes.includes(marker));
    return found.map(([name]) => name);
  }
}

const saved = async (lockd: Lockd): Promise<Buffer> => bytesOf(await lockd.backups.save({}));

/** Answers no request about content before ten are on their way. */
function onlyTogether<More extends unknown[], Result>(
  call: (name: string, ...more: More) => Promise<Result>,
): typeof call {
  const { promise, resolve } = Promise.withResolvers<void>();
  let count = 0;
  return async (name, ...more) => {
    if (!name.startsWith("content/")) return call(name, ...more);
    if (++count === 10) resolve();
    await promise;
    return call(name, ...more);
  };
}

test("encrypting reports old objects, and deletes them after the retention time", async () => {
  const bundle = new EncryptedPlace().bundle("old");
  const bucket = new Bucket();
  await bucket.using({}, fill);
  const before = [...bucket.blobs.objects.keys()];

  const first = await bucket.encrypt(bundle);
  expect(first).toMatchObject({ oldData: "kept", bodies: 3 });
  expect(encryptedText(first)).toMatch(/^aws:..bucket: .*still there/s);
  bucket.aheadMs = logTimes.keepMs / 2;
  expect(await bucket.encrypt(bundle)).toMatchObject({ oldData: "kept", records: 0 });
  expect(bucket.namesWithMarker()).not.toEqual([]);

  bucket.aheadMs = logTimes.keepMs + 60_000;
  expect(await bucket.encrypt(bundle)).toMatchObject({ oldData: "gone" });
  expect(bucket.namesWithMarker()).toEqual([]);
  expect(before.filter((name) => bucket.blobs.objects.has(name))).toEqual([]);
  expect(await bucket.encrypt(bundle)).toMatchObject({ changed: false });
  await bucket.using({ bundle }, expectFilled);
});

test("a rotation waits anew, and then the old key is not needed", async () => {
  const place = new EncryptedPlace();
  const bucket = new Bucket();
  await bucket.using({}, fill);
  await bucket.encrypt(place.bundle("old"));
  bucket.aheadMs = 2 * logTimes.keepMs;
  await bucket.using({ bundle: place.bundle("rotated") }, (lockd) => setState(lockd, "later"));
  expect(await bucket.encrypt(place.bundle("rotated"))).toMatchObject({ oldData: "kept" });
  expect(await storeEncryption(bucket.url, bucket.log)).toMatchObject({ keyIds: [newKey.id] });
  await bucket.using({ bundle: place.bundle("new") }, expectFilled);
});

test.each(["plaintext", "encrypted"])("a %s backup goes to a log and back", async (kind) => {
  const from = new EncryptedPlace();
  const to = new EncryptedPlace();
  const keys = kind === "encrypted" ? { bundle: from.bundle("old") } : {};
  await from.using(keys, fill);
  const backup = await from.using(keys, saved);
  const bucket = new Bucket();
  // Created in plaintext, so that the restore has to encrypt it.
  await bucket.using({}, (lockd) => lockd.describe({ key: "none" }).catch(() => {}));
  await bucket.using(keys, (lockd) => lockd.backups.restore({}, backup));
  expect(bucket.namesWithMarker().length === 0).toBe(kind === "encrypted");
  const again = await bucket.using(keys, saved);
  await to.using(keys, (lockd) => lockd.backups.restore({}, again));
  await to.using(keys, expectFilled);
});

test("a restore from a clock that was ahead keeps order and delays, in few frames", async () => {
  const from = new Bucket();
  const to = new Bucket();
  from.aheadMs = 86_400_000;
  const backup = await from.using({}, async (lockd) => {
    await lockd.queues.enqueue({ queue: "q" }, Buffer.from("first"));
    await lockd.queues.enqueue({ queue: "q", delaySeconds: 600 }, Buffer.from("delayed"));
    const many = Array.from({ length: 40 }, () => Buffer.alloc(100_000));
    await Promise.all(many.map((body) => lockd.queues.enqueue({ queue: "large" }, body)));
    from.blobs.get = onlyTogether(from.blobs.get.bind(from.blobs));
    return saved(lockd);
  });
  to.blobs.create = onlyTogether(to.blobs.create.bind(to.blobs));
  await to.using({}, (lockd) => lockd.backups.restore({}, backup));
  expect([...to.blobs.objects.keys()].filter((name) => /^log/.test(name)).length).toBeLessThan(12);

  const taken = async (lockd: Lockd): Promise<string[]> => {
    const request = { queue: "q", owner: "o", pageSize: 9, waitSeconds: -1 };
    const texts: string[] = [];
    for (const one of await lockd.queues.dequeue(request)) {
      texts.push(String(await bytesOf(one.payload)));
      await lockd.queues.ack({ ...one });
    }
    return texts;
  };
  await to.using({}, (lockd) => lockd.queues.enqueue({ queue: "q" }, Buffer.from("second")));
  expect(await to.using({}, taken)).toEqual(["first", "second"]);
  to.aheadMs = 610_000;
  expect(await to.using({}, taken)).toEqual(["delayed"]);
});
