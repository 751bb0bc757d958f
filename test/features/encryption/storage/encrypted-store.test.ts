import { existsSync, readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import Database from "better-sqlite3";
import { describe, expect, test } from "vitest";
import { verifyStore } from "../../../../src/features/diagnostics/storage/verify.ts";
import { encryptedStore } from "../../../../src/features/encryption/storage/encrypted-store.ts";
import { type BatchStep, batchBytesMax, batchStepsMax } from "../../../../src/ports/store.ts";
import { MemoryStore } from "../../../../src/storage/memory/memory-store.ts";
import { openStore, storeEncryption } from "../../../../src/storage/open.ts";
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
  setState,
  stateOf,
} from "./encrypted-place.ts";

function inDatabase<T>(place: EncryptedPlace, work: (db: Database.Database) => T): T {
  const db = new Database(path.join(place.store, "lockd.db"));
  try {
    return work(db);
  } finally {
    db.close();
  }
}

const formatOf = (place: EncryptedPlace): unknown =>
  inDatabase(place, (db) =>
    db.prepare("SELECT value FROM meta WHERE key = 'format'").pluck().get(),
  );

function recordOf(place: EncryptedPlace, key: string, table = "encrypted_objects"): Buffer {
  const text = `SELECT bytes FROM ${table} WHERE name = ?`;
  return inDatabase(place, (db) => db.prepare(text).pluck().get(`k/default/${key}`) as Buffer);
}

function replaceRecord(place: EncryptedPlace, key: string, bytes: Buffer): void {
  const text = "UPDATE encrypted_objects SET bytes = ? WHERE name = ?";
  inDatabase(place, (db) => db.prepare(text).run(bytes, `k/default/${key}`));
}

describe("a new store", () => {
  test.each([false, true])(
    "created with a server bundle hides its data (snappy: %s)",
    async (on) => {
      const place = new EncryptedPlace();
      await place.using({ bundle: place.bundle("old"), compress: on }, fill);
      expect(filesWith(place.store)).toEqual([]);
      expect(formatOf(place)).toBe(2);
      expect(await storeEncryption(place.url)).toMatchObject({ keyIds: [oldKey.id] });
      await place.using({ bundle: readFileSync(place.bundle("old"), "utf8") }, expectFilled);
    },
  );

  test("is plaintext with a default bundle, a client bundle, or encryption off", async () => {
    for (const options of [
      (place: EncryptedPlace) => ({ defaultBundle: place.bundle("old") }),
      (place: EncryptedPlace) => ({ bundle: place.bundle("client") }),
      (place: EncryptedPlace) => ({ bundle: place.bundle("old"), disabled: true }),
    ]) {
      const place = new EncryptedPlace();
      await place.using(options(place), (lockd) => setState(lockd, "a"));
      expect([formatOf(place), filesWith(place.store).length > 0]).toEqual([1, true]);
      // It stays what it is, and no bundle is read for it.
      await place.using({ bundle: "/nowhere.pem" }, (lockd) => setState(lockd, "b"));
      await place.using({ bundle: place.bundle("old") }, (lockd) => setState(lockd, "b"));
      expect(await storeEncryption(place.url)).toBeUndefined();
    }
  });

  test("is not created when the bundle is missing or lacks its key", async () => {
    const place = new EncryptedPlace();
    await expect(place.open({ bundle: "/nowhere.pem" }).open()).rejects.toThrow("not found");
    const keyless = place.open({ bundle: place.bundle("keyless") });
    await expect(keyless.open()).rejects.toThrow("reissue with 'lockd auth new server'");
    expect(existsSync(place.store)).toBe(false);
  });

  test("is of one kind when several create it at once", async () => {
    const place = new EncryptedPlace();
    const founders = [place.bundle("old"), place.bundle("new")].map((bundle) =>
      place.using({ bundle }, (lockd) => setState(lockd, "a")),
    );
    const ends = await Promise.allSettled(founders);
    const codes = ends.map((end) => (end.status === "rejected" ? end.reason.code : "founded"));
    expect(codes.toSorted()).toEqual(["founded", "store_encrypted"]);
    const winner = [oldKey, newKey][codes.indexOf("founded")];
    expect((await storeEncryption(place.url))?.keyIds).toEqual([winner?.id]);
  });

  test("in memory is never encrypted", async () => {
    const encryption = { bundle: new EncryptedPlace().bundle("old") };
    expect(
      (await openStore("mem://", { accessMode: "multi-process", encryption })).encryption,
    ).toBeUndefined();
  });
});

describe("an encrypted store", () => {
  test("opens only with its key, and says which that is and where it looked", async () => {
    const place = new EncryptedPlace();
    const bundle = place.bundle("old");
    await place.using({ bundle }, (lockd) => setState(lockd, "a"));
    const missing = path.join(place.directory, "server.pem");
    for (const [options, report] of [
      [{}, "no bundle was named"],
      [{ defaultBundle: missing }, `bundle ${missing} not found`],
      [{ bundle: place.bundle("new"), defaultBundle: bundle }, `only storage key ${newKey.id}`],
      [{ bundle: place.bundle("client") }, "client.pem has no storage key"],
      [{ bundle, disabled: true }, "leave out disable-storage-encryption"],
    ] as const) {
      const error = await place
        .open(options)
        .open()
        .catch((thrown) => thrown);
      expect(error.code).toBe("store_encrypted");
      for (const part of ["written with encryption", oldKey.id, report]) {
        expect(error.message).toContain(part);
      }
    }
    const options = { bundle: place.bundle("client"), defaultBundle: bundle };
    expect(String(await place.using(options, (lockd) => stateOf(lockd, "a")))).toContain(marker);
  });

  test("does not open when its encryption metadata is damaged or gone", async () => {
    const place = new EncryptedPlace();
    const bundle = place.bundle("old");
    await place.using({ bundle }, (lockd) => setState(lockd, "a"));
    for (const change of ["UPDATE meta SET value = replace(value, '-', '+')", "DELETE FROM meta"]) {
      inDatabase(place, (db) => db.exec(`${change} WHERE key = 'encryption'`));
      await expect(place.open({ bundle }).open()).rejects.toMatchObject({ code: "store_unusable" });
    }
  });

  test("refuses each tampered record by name, and serves all others", async () => {
    const place = new EncryptedPlace();
    const sibling = new EncryptedPlace();
    const plain = new EncryptedPlace();
    const bundle = place.bundle("old");
    const tampered = ["flipped", "cut", "swapped", "foreign", "plain"];
    await place.using({ bundle }, async (lockd) => {
      await fill(lockd);
      for (const key of tampered) await setState(lockd, key);
    });
    await sibling.using({ bundle }, (lockd) => setState(lockd, "foreign"));
    await plain.using({}, (lockd) => setState(lockd, "plain"));
    replaceRecord(place, "flipped", flipped(recordOf(place, "flipped"), 100));
    replaceRecord(place, "cut", recordOf(place, "cut").subarray(0, -1));
    replaceRecord(place, "swapped", recordOf(place, "small"));
    replaceRecord(place, "foreign", recordOf(sibling, "foreign"));
    replaceRecord(place, "plain", recordOf(plain, "plain", "objects"));
    const lockd = place.open({ bundle });
    const { checks } = await verifyStore(place.url, { encryption: { bundle } });
    for (const key of tampered) {
      const why = `k/default/${key}: ${key === "plain" ? "not encrypted" : "cannot be decrypted"}`;
      const refusal = { code: "store_corrupt", message: expect.stringContaining(why) };
      await expect(stateOf(lockd, key)).rejects.toMatchObject(refusal);
      await expect(lockd.acquire({ key, owner: "o" })).rejects.toMatchObject(refusal);
      expect(checks.find(({ name }) => name === "CryptoRoundTrip")?.error).toContain(why);
    }
    expect((await lockd.queries.keys({ refresh: "wait_for" })).keys).toEqual(["large", "small"]);
    await expectFilled(lockd);
  });

  test("refuses a tampered body by name, to readers and to mutations", async () => {
    const place = new EncryptedPlace();
    const bundle = place.bundle("old");
    await place.using({ bundle }, fill);
    const file = filesIn(path.join(place.store, "content")).find((one) => /large/.test(one)) ?? "";
    const bytes = readFileSync(file);
    const lockd = place.open({ bundle });
    const lease = await lockd.acquire({ key: "large", owner: "o" });
    for (const wrong of [
      flipped(bytes, 100),
      flipped(bytes, bytes.length - 1),
      Buffer.from("{}"),
    ]) {
      writeFileSync(file, wrong);
      const refusal = { code: "store_corrupt", message: expect.stringMatching(/default\/large\//) };
      await expect(stateOf(lockd, "large")).rejects.toMatchObject(refusal);
      await expect(lockd.mutate({ ...lease, mutations: ["/n=1"] })).rejects.toMatchObject(refusal);
    }
  });

  test("takes the largest batch through its journal", async () => {
    const place = new EncryptedPlace();
    const encryption = { bundle: place.bundle("old") };
    const store = await openStore(place.url, { accessMode: "exclusive", encryption });
    const bytes = Buffer.alloc(batchBytesMax / batchStepsMax);
    const put = (at: number): BatchStep => ({
      kind: "put",
      name: `t/${at}`,
      bytes,
      when: { kind: "any" },
    });
    const { kind } = await store.apply(Array.from({ length: batchStepsMax }, (_, at) => put(at)));
    await store.close();
    expect(kind).toBe("applied");
  });

  test("ends a page of changes early when compressed records outgrow it", async () => {
    const keys = { active: oldKey, retired: [] };
    const store = encryptedStore(new MemoryStore(), { keys, rootKeys: keys, compress: true });
    const bytes = Buffer.alloc(3_000_000);
    for (const name of ["k/a", "k/b"]) {
      await store.apply([{ kind: "put", name, bytes, when: { kind: "any" } }]);
    }
    const first = await store.changesSince?.(undefined, 10);
    const second = await store.changesSince?.(first?.cursor, 10);
    const pages = [first, second].map((page) => [
      page?.objects.map(({ name }) => name),
      page?.more,
    ]);
    expect(pages).toEqual([
      [["k/a"], true],
      [["k/b"], false],
    ]);
  });
});
