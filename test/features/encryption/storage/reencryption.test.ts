import path from "node:path";
import { crc32 } from "node:zlib";
import Database from "better-sqlite3";
import { describe, expect, test } from "vitest";
import { encryptStore } from "../../../../src/features/encryption/storage/encrypt-store.ts";
import { encryptedStore } from "../../../../src/features/encryption/storage/encrypted-store.ts";
import { Reencryption } from "../../../../src/features/encryption/storage/reencryption.ts";
import { type Store, type StoredObject, StoreFailure } from "../../../../src/ports/store.ts";
import { storeWith } from "../../../../src/storage/decorators/store-with.ts";
import { openPersistentStore, openStore, storeEncryption } from "../../../../src/storage/open.ts";
import { ScriptedStore } from "../../../support/scripted-store.ts";
import { testEngine } from "../../../support/test-engine.ts";
import { bytesOf, inPieces } from "../../backup/engine/restored-store.ts";
import {
  EncryptedPlace,
  expectFilled,
  filesWith,
  fill,
  flipped,
  marker,
  newKey,
  oldKey,
  setState,
  stateOf,
} from "./encrypted-place.ts";

const old = { active: oldKey, retired: [] };
const rotated = { active: newKey, retired: [oldKey] };
const renewed = { active: newKey, retired: [] };

const under = (inner: Store, keys: typeof rotated): Store =>
  encryptedStore(inner, { keys, rootKeys: keys });

const engineOn = (store: Store) => testEngine({ store: store as ScriptedStore }).engine;

async function toItsEnd(work: Reencryption): Promise<string[]> {
  const damage: string[] = [];
  for (let isLast = false; !isLast;) {
    const page = await work.page(2);
    damage.push(...page.damage);
    isLast = page.isLast;
  }
  return damage;
}

/** Fails for good before or after its write number `steps / 2`. */
function breaking(inner: Store, steps: number): Store {
  let left = steps;
  const step = (): void => {
    left -= 1;
    if (left < 0) throw new StoreFailure("failed", "killed");
  };
  const written = async <T>(write: () => Promise<T>): Promise<T> => {
    step();
    const result = await write();
    step();
    return result;
  };
  return storeWith(inner, {
    apply: (batch) => written(() => inner.apply(batch)),
    putStream: (...args) => written(() => inner.putStream(...args)),
    deleteStream: (name) => written(() => inner.deleteStream(name)),
  });
}

describe("encrypting again", () => {
  test.each(["conversion", "rotation"])(
    "a %s that dies at any write can be rerun",
    async (kind) => {
      const options = { keys: rotated, acceptsPlaintext: kind === "conversion" };
      let deaths = 0;
      for (let hasDied = true; hasDied; deaths += 1) {
        const inner = new ScriptedStore();
        await fill(engineOn(kind === "conversion" ? inner : under(inner, old)));
        const first = toItsEnd(new Reencryption(breaking(inner, deaths), options));
        hasDied = await first.then(() => false).catch(() => true);
        if (kind === "rotation") {
          expect(String(await stateOf(engineOn(under(inner, rotated)), "large"))).toContain(marker);
        }
        expect(await toItsEnd(new Reencryption(inner, options))).toEqual([]);
        expect(inner.streams.size).toBe(3);
        await expectFilled(engineOn(under(inner, renewed)));
      }
      expect(deaths).toBeGreaterThan(15);
    },
  );

  test("yields to a writer that is faster, and repeats a page of unknown outcome", async () => {
    const inner = new ScriptedStore();
    for (const key of ["a", "b"]) await setState(engineOn(under(inner, old)), key);
    const rival = () => setState(engineOn(under(inner, rotated)), "a", Buffer.from('"newer"'));
    const work = new Reencryption(inner, { keys: rotated });
    inner.scripts.push({ kind: "lose-request" });
    await expect(work.page(2)).rejects.toMatchObject({ kind: "unavailable" });
    inner.scripts.push({ kind: "after", rival });
    await toItsEnd(work);
    const engine = engineOn(under(inner, renewed));
    expect(String(await stateOf(engine, "a"))).toBe('"newer"');
    expect(String(await stateOf(engine, "b"))).toContain(marker);
  });

  test("does not bring back a body that is deleted while it is copied", async () => {
    const inner = new ScriptedStore();
    await under(inner, old).putStream("b/x", inPieces(Buffer.from(marker)));
    const racing = storeWith(inner, {
      async putStream(...args) {
        await under(inner, rotated).deleteStream("b/x");
        return inner.putStream(...args);
      },
    });
    await toItsEnd(new Reencryption(racing, { keys: rotated }));
    expect([...inner.streams.keys()]).toEqual([]);
  });

  test("a reader finds a body that moves between its reads", async () => {
    const inner = new ScriptedStore();
    await under(inner, old).putStream("b/x", inPieces(Buffer.from(marker)));
    const racing = storeWith(inner, {
      async getStream(name) {
        const found = await inner.getStream(name);
        await toItsEnd(new Reencryption(inner, { keys: rotated }));
        return found;
      },
    });
    const found = await under(racing, rotated).getStream("b/x");
    expect(String(await bytesOf(found?.body ?? Buffer.alloc(0)))).toBe(marker);
  });

  test("a rotation reports damage, and does not make planted plaintext authentic", async () => {
    const inner = new ScriptedStore();
    await setState(engineOn(inner), "planted");
    await inner.putStream("b/planted", inPieces(Buffer.from(marker)));
    await under(inner, old).putStream("b/x", inPieces(Buffer.from(marker)));
    const name = `b/x@${oldKey.id}`;
    inner.streams.set(name, flipped(inner.streams.get(name) as Uint8Array, 60));
    expect(await toItsEnd(new Reencryption(inner, { keys: rotated }))).toEqual([
      "k/default/planted: not encrypted",
      expect.stringContaining("b/x: cannot be decrypted"),
    ]);
    const store = under(inner, renewed);
    await expect(stateOf(engineOn(store), "planted")).rejects.toThrow("not encrypted");
    await expect(store.getStream("b/x")).rejects.toMatchObject({ kind: "corrupt" });
    expect([...inner.streams.keys()]).toEqual([`b/x@${newKey.id}`]);
  });
});

describe("after a rotation", () => {
  test("the sweeper frees the retired key, and leases, versions and etags stay", async () => {
    const place = new EncryptedPlace();
    const open = (which: "old" | "rotated" | "new") =>
      openStore(place.url, {
        accessMode: "exclusive",
        encryption: { bundle: place.bundle(which) },
      });
    const first = engineOn(await open("old"));
    await fill(first);
    await first.close();
    const store = await open("rotated");
    const engine = engineOn(store);
    const lease = await engine.acquire({ key: "large", owner: "o" });
    const before = await engine.describe({ key: "held" });
    const [delivery] = await engine.queues.dequeue({ queue: "jobs", owner: "o" });
    expect((await storeEncryption(place.url))?.keyIds).toEqual([newKey.id, oldKey.id]);
    expect(store.encryption?.retiredKeysInUse()).toBe(1);
    while (!(await engine.sweep({ opsMax: 2, signal: undefined })).complete);
    expect(store.encryption?.retiredKeysInUse()).toBe(0);
    expect(await engine.describe({ key: "held" })).toEqual(before);
    await engine.release(lease);
    if (delivery !== undefined) await engine.queues.giveBack(delivery);
    // Its cached record has an outdated tag now.
    await setState(engine, "small");
    await engine.close();
    await expect(open("old")).rejects.toThrow(`needs storage key ${newKey.id}`);
    const last = engineOn(await open("new"));
    await expectFilled(last);
    await last.close();
  });

  test("the retired key is needed until encrypt has run, and then found in no file", async () => {
    const place = new EncryptedPlace();
    await place.using({ bundle: place.bundle("old") }, fill);
    const encryption = { bundle: place.bundle("rotated") };
    await place.using(encryption, (lockd) => setState(lockd, "later"));
    await expect(place.open({ bundle: place.bundle("new") }).open()).rejects.toThrow(oldKey.id);
    const result = await encryptStore(place.url, { encryption });
    expect(result).toMatchObject({ changed: true, bodies: 3, retiredKeyIds: [oldKey.id] });
    expect(filesWith(place.store, Buffer.from(oldKey.id, "hex"))).toEqual([]);
    expect(await encryptStore(place.url, { encryption })).toMatchObject({ changed: false });
    await place.using({ bundle: place.bundle("new") }, expectFilled);
  });

  test("a process with the old bundle writes no more, until it finds the new one", async () => {
    const place = new EncryptedPlace();
    const lockd = place.open({ bundle: place.bundle("old", "server.pem") });
    await setState(lockd, "a");
    await place.open({ bundle: place.bundle("rotated") }).open();
    await expect(setState(lockd, "b")).rejects.toMatchObject({ code: "store_encrypted" });
    place.bundle("rotated", "server.pem");
    await setState(lockd, "b");
  });
});

describe("converting a plaintext store", () => {
  test("leaves no plaintext in free pages, journal, index or uploads", async () => {
    const place = new EncryptedPlace();
    const owned = await openStore(place.url, { accessMode: "exclusive" });
    const bytes = Buffer.alloc(200_000, marker);
    await owned.apply([{ kind: "put", name: "t/gone", bytes, when: { kind: "any" } }]);
    await owned.close();
    const shared = await openStore(place.url, { accessMode: "multi-process" });
    await shared.apply([{ kind: "delete", name: "t/gone", when: { kind: "any" } }]);
    await place.using({}, fill);
    await place.using({}, (lockd) => lockd.queries.flushIndex({ mode: "wait" }));
    const begun = Promise.withResolvers<void>();
    const rest = Promise.withResolvers<void>();
    async function* slowly(): AsyncGenerator<Uint8Array> {
      yield Buffer.alloc(2_200_000, marker);
      begun.resolve();
      await rest.promise;
    }
    const upload = shared.putStream("b/default/late/1", slowly());
    await begun.promise;
    const encryption = { bundle: place.bundle("old") };
    expect(await encryptStore(place.url, { encryption })).toMatchObject({ bodies: 3, damage: [] });
    rest.resolve();
    await expect(upload).rejects.toBeInstanceOf(StoreFailure);
    const put = { kind: "put", name: "t/late", bytes, when: { kind: "any" } } as const;
    await expect(shared.apply([put])).rejects.toMatchObject({ kind: "rekeyed" });
    await expect(shared.putStream("b/x", inPieces(bytes))).rejects.toMatchObject({
      kind: "rekeyed",
    });
    await shared.close();
    expect(filesWith(place.store)).toEqual([]);
    await place.using(encryption, expectFilled);
  });

  test("a process that had it open goes on encrypted if it has the key", async () => {
    const place = new EncryptedPlace();
    const bundle = place.bundle("old");
    const keyed = place.open({ defaultBundle: bundle });
    const keyless = place.open();
    const lease = await keyed.acquire({ key: "a", owner: marker, ttlSeconds: 1_800 });
    await keyless.open();
    const earlier = new Database(path.join(place.store, "lockd.db"));
    const write = earlier.prepare("INSERT INTO objects VALUES('k/x', 1, 'plain')");
    await encryptStore(place.url, { encryption: { bundle } });
    // So does a lockd that knows nothing of encryption.
    expect(() => write.run()).toThrow("no such table");
    earlier.close();
    await expect(setState(keyless, "b")).rejects.toMatchObject({ code: "store_encrypted" });
    await keyed.update({ ...lease, release: "commit" }, Buffer.from(`"${marker}"`));
    await Promise.all([keyed.close(), keyless.close()]);
    expect(filesWith(place.store)).toEqual([]);
  });

  test("once interrupted, the store refuses everything but being finished", async () => {
    const place = new EncryptedPlace();
    await place.using({}, fill);
    const encryption = { bundle: place.bundle("old") };
    const stop = new AbortController();
    const options = { encryption, signal: stop.signal, onProgress: () => stop.abort() };
    await expect(encryptStore(place.url, options)).rejects.toMatchObject({ name: "AbortError" });
    await expect(place.open(encryption).open()).rejects.toMatchObject({
      code: "encrypt_unfinished",
    });
    const other = { encryption: { bundle: place.bundle("new") } };
    await expect(encryptStore(place.url, other)).rejects.toMatchObject({ code: "store_encrypted" });
    await encryptStore(place.url, { encryption });
    await place.using(encryption, expectFilled);
  });

  test("cannot be declared without the key, to have planted plaintext encrypted", async () => {
    const place = new EncryptedPlace();
    const encryption = { bundle: place.bundle("old") };
    await place.using(encryption, (lockd) => setState(lockd, "a"));
    const inner = await openPersistentStore(place.url, { accessMode: "multi-process" });
    const { crc: _crc, ...fields } = {
      ...JSON.parse(inner.encryptionMetadata ?? ""),
      isConverting: true,
    };
    await inner.replaceMetadata(JSON.stringify({ ...fields, crc: crc32(JSON.stringify(fields)) }));
    await inner.close();
    expect(await storeEncryption(place.url)).toMatchObject({ isConverting: true });
    await expect(encryptStore(place.url, { encryption })).rejects.toThrow("was changed");
  });

  test("reports a record that was damaged after it was converted", async () => {
    const inner = new ScriptedStore();
    await setState(engineOn(under(inner, renewed)), "a");
    const { bytes, tag } = inner.objects.get("k/default/a") as StoredObject;
    inner.objects.set("k/default/a", { bytes: flipped(bytes, 100), tag });
    const work = new Reencryption(inner, { keys: renewed, acceptsPlaintext: true });
    expect(await toItsEnd(work)).toEqual([expect.stringContaining("k/default/a: cannot be")]);
  });

  test("changes nothing while a server owns the store, or without a key", async () => {
    const place = new EncryptedPlace();
    const owned = await openStore(place.url, { accessMode: "exclusive" });
    const converting = encryptStore(place.url, { encryption: { bundle: place.bundle("old") } });
    await expect(converting).rejects.toMatchObject({ code: "store_owned" });
    await owned.close();
    await expect(encryptStore(place.url, { encryption: {} })).rejects.toThrow("auth new server");
    expect(await storeEncryption(place.url)).toBeUndefined();
  });
});
