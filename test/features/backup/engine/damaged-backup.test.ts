/** Damaged backup files and interrupted restores. */
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import path from "node:path";
import { crc32 } from "node:zlib";
import { beforeAll, describe, expect, test } from "vitest";
import { encodeJsonRecord } from "../../../../src/engine/records/envelope.ts";
import {
  onlyRestorable,
  readRestoreMark,
  unfinished,
} from "../../../../src/engine/records/store-mark.ts";
import { saveBackup } from "../../../../src/features/backup/client/backup-files.ts";
import { encodeName } from "../../../../src/features/backup/engine/backup-format.ts";
import { restoreBackup } from "../../../../src/features/backup/engine/restore-backup.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { ScriptedStore } from "../../../support/scripted-store.ts";
import { fc } from "../../../support/seeded-fc.ts";
import { countingRandom, testEngine } from "../../../support/test-engine.ts";
import { backupOf, inPieces, restored } from "./restored-store.ts";

const owner = "w";
let whole: Buffer;

beforeAll(async () => {
  const { engine } = testEngine();
  for (const key of ["a", "b"]) {
    const lease = await engine.acquire({ key, owner });
    const text = JSON.stringify({ text: "x".repeat(key === "a" ? 100_000 : 10) });
    await engine.update({ ...lease, release: "commit" }, Buffer.from(text));
  }
  whole = await backupOf(engine);
});

function restoring(store: ScriptedStore, bytes: Uint8Array) {
  const ports = { store, clock: new ManualClock(), random: countingRandom() };
  return restoreBackup(ports, inPieces(bytes, 65_537));
}

type Part = readonly [kind: string, content: Buffer];

function partsOf(backup: Buffer): Part[] {
  const parts: Part[] = [];
  for (let at = 16; at < backup.length; at += 12 + backup.readUInt32LE(at + 4)) {
    const content = backup.subarray(at + 12, at + 12 + backup.readUInt32LE(at + 4));
    parts.push([backup.toString("latin1", at, at + 1), content]);
  }
  return parts;
}

/** A backup of these parts as the format describes it, with correct checksums. */
function sealed(parts: readonly Part[]): Buffer {
  let bytes = whole.subarray(0, 16);
  for (const [kind, given] of parts) {
    const sha256 = createHash("sha256").update(bytes).digest("hex");
    const content = kind === "E" ? Buffer.from(`${given}`.replace(/[\da-f]{64}/, sha256)) : given;
    const head = Buffer.alloc(12);
    head.write(kind);
    head.writeUInt32LE(content.length, 4);
    head.writeUInt32LE(crc32(content, crc32(head.subarray(0, 8))), 8);
    bytes = Buffer.concat([bytes, head, content]);
  }
  return bytes;
}

/** The backup with an extra part after its header. */
function withPart(kind: string): Buffer {
  return sealed(partsOf(whole).toSpliced(1, 0, [kind, Buffer.from("news")]));
}

describe("malformed content under correct checksums", () => {
  const replaced = (kind: string, change: (content: Buffer) => Buffer | string): Buffer =>
    sealed(
      partsOf(whole).map((one) => (one[0] === kind ? [kind, Buffer.from(change(one[1]))] : one)),
    );
  const withMember = (members: object) => (content: Buffer) =>
    JSON.stringify({ ...JSON.parse(`${content}`), ...members });

  test.each<[string, string, (content: Buffer) => Buffer | string]>([
    ["H", "header is not a JSON object", () => "{"],
    ["H", "header is not a JSON object", () => "null"],
    ["H", "no valid createdAtMs", withMember({ createdAtMs: 1e300 })],
    ["H", "no valid tokenFloor", withMember({ tokenFloor: "1" })],
    ["H", "no valid namespaces", withMember({ namespaces: 5 })],
    ["E", "end is not a JSON object", () => ""],
    ["E", "no valid damaged", withMember({ damaged: null })],
    ["E", "no valid proof", withMember({ proof: 1 })],
    ["B", "no valid size", (content) => content.subarray(0, -1)],
    ["R", "longer than 768 bytes", () => Buffer.from(encodeName(`k/${"x".repeat(800)}`))],
  ])("part %s is refused: %s", async (kind, detail, change) => {
    await expect(restoring(new ScriptedStore(), replaced(kind, change))).rejects.toMatchObject({
      code: "backup_damaged",
      detail: expect.stringContaining(detail),
    });
  });

  test("a changed record of any kind is restored, or refused by its name", async () => {
    const parts = partsOf(readFileSync(path.join(import.meta.dirname, "first-format.backup")));
    const records = parts.filter(([kind]) => kind === "R");
    const ends = parts.filter(([kind]) => "HE".includes(kind));
    const change = fc.tuple(fc.constantFrom(...records), fc.nat(), fc.constantFrom(...'"[]{}0x,'));
    const outcomes = new Set<string>();
    const tried = fc.property(change, async ([[, original], at, character]) => {
      const content = Buffer.from(original);
      const name = content.toString("utf8", 2, 2 + content.readUInt16LE());
      const record = content.subarray(2 + content.readUInt16LE());
      record.write(character, 8 + (at % (record.length - 8)));
      if (!name.startsWith("n/")) record.writeUInt32LE(crc32(record.subarray(8)), 4);
      await restoring(new ScriptedStore(), sealed(ends.toSpliced(1, 0, ["R", content]))).then(
        () => outcomes.add("restored"),
        (error: unknown) => {
          outcomes.add("refused");
          const detail = expect.stringContaining(name);
          expect(error).toMatchObject({ code: "backup_damaged", detail });
        },
      );
    });
    await fc.assert(tried, { numRuns: 500 });
    expect(outcomes.size).toBe(2);
  });

  test("a malformed record in the store is named, and the others are saved", async () => {
    const { engine, store } = testEngine();
    await engine.acquire({ key: "a", owner });
    const bytes = encodeJsonRecord({ letter: "T", noun: "transaction" }, {});
    await store.apply([{ kind: "put", name: "t/x", bytes, when: { kind: "any" } }]);
    for (const namespaces of [undefined, ["default"]]) {
      const { result } = await restored(await backupOf(engine, namespaces));
      expect(result).toMatchObject({ keys: 1, damaged: ["t/x"] });
    }
  });
});

describe("a damaged backup", () => {
  test("is refused wherever it is truncated", async () => {
    for (let length = 0; length < whole.length; length += length < 1_000 ? 1 : 9_973) {
      const cut = restoring(new ScriptedStore(), whole.subarray(0, length));
      await expect(cut).rejects.toMatchObject({ code: "backup_damaged" });
    }
  });

  test("is refused whichever byte is wrong", async () => {
    for (let at = 0; at < whole.length; at += at < 1_000 ? 7 : 9_973) {
      const bytes = Buffer.from(whole);
      bytes[at] = (bytes[at] ?? 0) ^ 0x20;
      const refused = restoring(new ScriptedStore(), bytes);
      await expect(refused).rejects.toMatchObject({ code: expect.stringMatching(/^backup_/) });
    }
  });

  test("is refused if it has trailing bytes or is no backup at all", async () => {
    for (const bytes of [Buffer.concat([whole, Buffer.from("x")]), Buffer.from("a text\n")]) {
      const refused = restoring(new ScriptedStore(), bytes);
      await expect(refused).rejects.toMatchObject({ code: "backup_damaged" });
    }
  });
});

describe("a backup of a newer lockd", () => {
  const code = "backup_version_unknown";

  test("another format is refused before the store is touched", async () => {
    const store = new ScriptedStore();
    const newer = Buffer.from(whole);
    newer.writeUInt32LE(3, 8);
    await expect(restoring(store, newer)).rejects.toMatchObject({ code });
    expect(store.objects.size).toBe(0);
  });

  test("an unknown required part is refused, an optional one is skipped", async () => {
    await expect(restoring(new ScriptedStore(), withPart("N"))).rejects.toMatchObject({ code });
    expect(await restoring(new ScriptedStore(), withPart("n"))).toMatchObject({ keys: 2 });
  });
});

describe("a restore that was interrupted", () => {
  test("leaves a store that refuses calls, says why, and can be restored again", async () => {
    const store = new ScriptedStore();
    await expect(restoring(store, whole.subarray(0, -1))).rejects.toThrow();
    const mark = await readRestoreMark(store);
    expect(mark?.isWhole).toBe(false);
    if (mark === undefined) return;
    const { engine } = testEngine({ store });
    const closed = onlyRestorable(engine, () => unfinished(store.label, mark));
    expect(() => closed.get({ key: "b", public: true })).toThrow(/restore_unfinished/);
    expect(() => closed.queues).toThrow(/restore_unfinished/);
    const saved = closed.backups.save({});
    await expect(saved).rejects.toMatchObject({ code: "restore_unfinished" });
    expect(await restoring(store, whole)).toMatchObject({ keys: 2, bodies: 1 });
    expect((await readRestoreMark(store))?.isWhole).toBe(true);
  });

  test("has its leftovers deleted by the next restore", async () => {
    const store = new ScriptedStore();
    await expect(restoring(store, whole.subarray(0, -1))).rejects.toThrow();
    const { engine } = testEngine();
    await engine.acquire({ key: "other", owner });
    await restoring(store, await backupOf(engine));
    expect([...store.objects.keys()]).toEqual([
      ".lockd/restored",
      ".lockd/needs-0.4",
      "k/default/other",
    ]);
    expect(store.streams.size).toBe(0);
  });

  test("a write with an unknown outcome is retried", async () => {
    const store = new ScriptedStore();
    store.scripts.push({ kind: "lose-response" }, { kind: "lose-request" });
    await restoring(store, whole);
    const { engine } = testEngine({ store });
    expect((await engine.get({ key: "b", public: true })).exists).toBe(true);
  });
});

test("a store with data is refused and stays as it is", async () => {
  const { store, engine } = await restored(whole);
  await engine.acquire({ key: "mine", owner });
  const before = new Map(store.objects);
  await expect(restoring(store, whole)).rejects.toMatchObject({ code: "store_not_empty" });
  expect(store.objects).toEqual(before);
});

test("a damaged record is named, and the others are saved", async () => {
  const { engine, store } = testEngine();
  for (const key of ["a", "b"]) await engine.acquire({ key, owner });
  const stored = store.objects.get("k/default/a");
  if (stored !== undefined)
    store.objects.set("k/default/a", { ...stored, bytes: Buffer.from("?") });
  const { result } = await restored(await backupOf(engine));
  expect(result).toMatchObject({ keys: 1, damaged: ["k/default/a"] });
});

describe("a body that is missing", () => {
  const body = expect.stringContaining("default/a");
  /** As releases up to 0.4.0 wrote it: the end does not list the body. */
  const unlisted = () => sealed(partsOf(whole).filter(([kind]) => kind !== "B" && kind !== "C"));

  test("from the store is listed in the backup's end", async () => {
    const { engine, store } = await restored(whole);
    for (const name of (await store.listStreams("", { limit: 9 })).names) {
      await store.deleteStream(name);
    }
    const end: unknown = JSON.parse(`${partsOf(await backupOf(engine)).at(-1)?.[1]}`);
    expect(end).toMatchObject({ keys: 2, bodies: 0, damaged: [body] });
  });

  test("from the backup of an older release is named by the restore", async () => {
    const { result, engine } = await restored(unlisted());
    expect(result.damaged).toEqual([body]);
    expect((await engine.get({ key: "b", public: true })).exists).toBe(true);
  });

  test("from the backup that an older server sends is named by the client", async () => {
    const save = async () => Object.assign(inPieces(unlisted()), { close: async () => {} });
    const restore = () => Promise.reject(new Error("not called"));
    const options = { namespaces: [], force: false, failIfEmpty: false, call: {} };
    const { end } = await saveBackup(
      { save, restore },
      { ...options, target: async () => {}, tap: (bytes) => bytes },
    );
    expect(end.damaged).toEqual([body]);
  });
});
