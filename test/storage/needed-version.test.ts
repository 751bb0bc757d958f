/** A store whose mark names the oldest lockd that may open it. */
import { writeFileSync } from "node:fs";
import path from "node:path";
import { describe, expect, type TestContext, test } from "vitest";
import manifest from "../../package.json" with { type: "json" };
import { openInlineEngine } from "../../src/embedded/inline-engine.ts";
import { markSteps, raiseTokenFloor, readStoredMark } from "../../src/engine/records/store-mark.ts";
import { FrameWriter } from "../../src/features/backup/engine/backup-format.ts";
import { restoreBackup } from "../../src/features/backup/engine/restore-backup.ts";
import { encryptStore } from "../../src/features/encryption/storage/encrypt-store.ts";
import type { EncryptionOptions } from "../../src/ports/encryption-options.ts";
import { lockdVersion, markName } from "../../src/ports/needed-version.ts";
import type { Store } from "../../src/ports/store.ts";
import {
  openPersistentStore,
  openStandby,
  openStore,
  storeEncryption,
} from "../../src/storage/open.ts";
import { locationOf } from "../../src/storage/store-location.ts";
import { backupOf, inPieces, restored } from "../features/backup/engine/restored-store.ts";
import { serverBundle } from "../features/query/storage/indexed-store.ts";
import { ownDirectory } from "../support/test-blobs.ts";
import { countingRandom, testEngine } from "../support/test-engine.ts";

const [major, minor] = lockdVersion.split(".").map(Number);
/** Its minor number has one digit more, and so sorts before this version's as a text. */
const newer = `${major}.1${"0".repeat(String(minor).length)}.0`;
const refusal = {
  code: "store_version_unknown",
  message: expect.stringContaining(`needs lockd ${newer} or later; this is lockd ${lockdVersion}`),
};
const take = { key: "k", owner: "w" };
const claim = { node: "n", endpoints: [], leaseMs: 60_000 };

const markIn = async (store: Store) => JSON.parse(String((await store.get(markName))?.bytes));

function putMark(store: Store, mark: object) {
  const bytes = Buffer.from(JSON.stringify(mark));
  return store.apply([{ kind: "put", name: markName, bytes, when: { kind: "any" } }]);
}

async function withBundle(context: TestContext): Promise<EncryptionOptions> {
  const bundle = path.join(ownDirectory(context), "server.pem");
  writeFileSync(bundle, await serverBundle(), { mode: 0o600 });
  return { bundle };
}

async function raise(url: string, needs: string, encryption?: EncryptionOptions): Promise<void> {
  const store = await openStore(url, { accessMode: "multi-process", encryption });
  await putMark(store, { v: 4, needs }).finally(() => store.close());
}

/** All that a refusal must leave as it is. */
async function contentsOf(url: string) {
  const store = await openPersistentStore(url, { accessMode: "multi-process" });
  const { objects } = await store.scan("", { limit: 100 });
  const frame = store.log?.status().frame;
  await store.close();
  return { objects, frame, metadata: store.encryptionMetadata };
}

test("the version in the source is that of package.json", () => {
  expect(lockdVersion).toBe(manifest.version.split("-")[0]);
});

describe.each([
  ["a directory", "", false],
  ["an encrypted directory", "", true],
  ["a shared log", "?shared=1", false],
  ["an encrypted shared log", "?shared=1", true],
])("%s", (_, query, isEncrypted) => {
  async function place(context: TestContext) {
    const encryption = isEncrypted ? await withBundle(context) : undefined;
    return { url: `disk://${ownDirectory(context)}${query}`, encryption };
  }

  test("that needs this lockd is used", async (context) => {
    const { url, encryption } = await place(context);
    await raise(url, lockdVersion, encryption);
    const { lockd } = await openInlineEngine(url, { encryption });
    await expect(lockd.acquire(take).finally(() => lockd.close())).resolves.toMatchObject(take);
  });

  test("that needs a newer lockd is refused by all, and stays as it is", async (context) => {
    const { url, encryption } = await place(context);
    await raise(url, newer, encryption);
    const before = await contentsOf(url);
    await expect(openInlineEngine(url, { encryption })).rejects.toMatchObject(refusal);
    const standby = await openStandby(url, { encryption });
    const serving = standby.check(claim.leaseMs).then(() => standby.take(claim));
    await expect(serving.finally(() => standby.close())).rejects.toMatchObject(refusal);
    expect(await contentsOf(url)).toEqual(before);
  });

  test("is not taken over by a standby that has become too old for it", async (context) => {
    const { url, encryption } = await place(context);
    await raise(url, lockdVersion, encryption);
    const standby = await openStandby(url, { encryption });
    await standby.check(claim.leaseMs);
    await raise(url, newer, encryption);
    const before = await contentsOf(url);
    await expect(standby.take(claim).finally(() => standby.close())).rejects.toMatchObject(refusal);
    expect(await contentsOf(url)).toEqual(before);
  });
});

test("a store that needs a newer lockd is neither converted nor encrypted", async (context) => {
  const url = `disk://${ownDirectory(context)}`;
  await raise(url, newer);
  await expect(openStandby(`${url}?shared=1`, {})).rejects.toMatchObject(refusal);
  const encryption = await withBundle(context);
  await expect(encryptStore(url, { encryption })).rejects.toMatchObject(refusal);
  expect([(await locationOf(url)).kind, await storeEncryption(url)]).toEqual(["sqlite", undefined]);
});

describe("the mark", () => {
  test("stops the acquires of a running process once it needs a newer lockd", async (context) => {
    const url = `disk://${ownDirectory(context)}`;
    const { lockd } = await openInlineEngine(url, {});
    await lockd.acquire({ ...take, key: "before" });
    await raise(url, newer);
    await expect(lockd.acquire(take).finally(() => lockd.close())).rejects.toMatchObject(refusal);
  });

  test.each([
    [{ v: 1 }, { v: expect.stringMatching(/^3 /) }],
    [{ v: "2 (with exact namespaces)" }, { v: expect.stringMatching(/^3 /) }],
    [
      { v: 4, needs: "0.8.1" },
      { v: 4, needs: "0.8.1" },
    ],
  ])("%j is rewritten as %j", async (before, after) => {
    const { engine, store } = testEngine();
    await putMark(store, before);
    await engine.queries.setNamespaceConfig({ keys: "exact", retentionSeconds: 60 });
    expect(await markIn(store)).toEqual(after);
    await raiseTokenFloor(store, 0, 7);
    expect(await markIn(store)).toMatchObject({ ...after, tokenFloor: 7 });
  });

  test.each([
    [{ v: 4 }, { kind: "corrupt" }],
    [{ v: 4, needs: "soon" }, { kind: "corrupt" }],
    [{ v: 5, needs: lockdVersion }, { kind: "corrupt" }],
    [{ v: 5, needs: newer }, refusal],
  ])("%j is refused", async (mark, error) => {
    const { store } = testEngine();
    await putMark(store, mark);
    await expect(readStoredMark(store)).rejects.toMatchObject(error);
  });
});

describe("a backup", () => {
  async function backupNeeding(needs: string | undefined): Promise<Buffer> {
    const { engine, store } = testEngine();
    await store.apply(markSteps(undefined, needs));
    await engine.acquire(take);
    return await backupOf(engine);
  }

  test("has format 2 only if its store needs a version", async () => {
    const backups = [await backupNeeding(undefined), await backupNeeding("0.8.1")];
    expect(backups.map((bytes) => bytes.readUInt32LE(8))).toEqual([1, 2]);
  });

  test("gives the restored store what its own store needed", async () => {
    const { store } = await restored(await backupNeeding("0.8.1"));
    expect(await markIn(store)).toMatchObject({ v: 4, needs: "0.8.1", isWhole: true });
  });

  test.each([
    [undefined, "0.8.2", "0.8.2"],
    ["0.8.1", "0.8.2", "0.8.2"],
    ["0.8.10", "0.8.2", "0.8.10"],
  ])("that needs %s makes a store that needs %s need %s", async (saved, own, needs) => {
    const { store, clock } = testEngine();
    await store.apply(markSteps(undefined, own));
    const source = inPieces(await backupNeeding(saved));
    await restoreBackup({ store, clock, random: countingRandom() }, source);
    expect(await markIn(store)).toMatchObject({ v: 4, needs, isWhole: true });
  });

  test("that needs a newer lockd is refused before the store is touched", async (context) => {
    const frames = new FrameWriter(undefined, true);
    const header = { createdAtMs: 0, encoding: "plain", island: "", tokenFloor: 0, needs: newer };
    frames.add("H", Buffer.from(JSON.stringify(header)));
    const bytes = frames.take();
    const error = { ...refusal, code: "backup_version_unknown" };
    await expect(restored(bytes)).rejects.toMatchObject(error);
    const url = `disk://${ownDirectory(context)}`;
    const { lockd } = await openInlineEngine(url, {});
    const before = await contentsOf(url);
    const restoring = lockd.backups.restore({}, bytes);
    await expect(restoring.finally(() => lockd.close())).rejects.toMatchObject(error);
    const names = ({ objects }: typeof before) => objects.map(({ name }) => name);
    expect(names(await contentsOf(url))).toEqual(names(before));
  });
});
