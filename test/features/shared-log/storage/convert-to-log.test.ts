/** A SQLite store that several machines share becomes a log. */
import { cpSync, existsSync, readdirSync, readFileSync } from "node:fs";
import path from "node:path";
import { describe, expect, test } from "vitest";
import type { Store } from "../../../../src/ports/store.ts";
import { openDiskStore } from "../../../../src/storage/disk/open-disk-store.ts";
import { SqliteRows } from "../../../../src/storage/disk/sqlite-rows.ts";
import { openPersistentStore, openStore, prepareLocation } from "../../../../src/storage/open.ts";
import { locationOf } from "../../../../src/storage/store-location.ts";
import { ownDirectory } from "../../../support/test-blobs.ts";
import { bytesOf, inPieces } from "../../backup/engine/restored-store.ts";

const put = (name: string, text = name) =>
  ({ kind: "put", name, bytes: Buffer.from(text), when: { kind: "any" } }) as const;

const bodies = { small: Buffer.alloc(9_000, "s"), large: Buffer.alloc(1_200_000, "l") };
const names = Array.from({ length: 1_250 }, (_, at) => `k/${1000 + at}`);

async function filled(directory: string, encryptionMetadata?: string): Promise<void> {
  const initialMetadata = async () => encryptionMetadata;
  const store = await openPersistentStore(`disk://${directory}`, {
    accessMode: "multi-process",
    initialMetadata,
  });
  for (let at = 0; at < names.length; at += 250) {
    await store.apply(names.slice(at, at + 250).map((name) => put(name)));
  }
  for (const [name, bytes] of Object.entries(bodies)) {
    await store.putStream(name, inPieces(bytes, 500_000));
  }
  await store.close();
}

async function expectWhole(store: Store): Promise<void> {
  const first = await store.scan("", { limit: 1000 });
  const second = await store.scan("", { after: first.objects.at(-1)?.name, limit: 1000 });
  const texts = [...first.objects, ...second.objects].map(({ bytes }) => String(bytes));
  expect(texts).toEqual(names);
  for (const [name, bytes] of Object.entries(bodies)) {
    const found = await store.getStream(name);
    expect(found && (await bytesOf(found.body)).equals(bytes)).toBe(true);
  }
  await store.close();
}

describe("a conversion", () => {
  test("keeps records, bodies and encryption metadata, but no database", async (context) => {
    const directory = ownDirectory(context);
    await filled(directory, "a note");
    expect(await locationOf(`disk://${directory}?shared=1`)).toMatchObject({ kind: "sqlite" });
    expect(await prepareLocation(`disk://${directory}`, {})).toMatchObject({ kind: "sqlite" });
    await prepareLocation(`disk://${directory}?shared=1`, {});

    const store = await openPersistentStore(`disk://${directory}`, { accessMode: "multi-process" });
    expect([store.encryptionMetadata, store.log?.status().owner]).toEqual(["a note", undefined]);
    await expectWhole(store);
    const left = readdirSync(directory).filter((name) => !name.startsWith("owner.db"));
    expect(left.sort()).toEqual(["lockd.db", "lockd.made", "shared-log"]);
    expect(readFileSync(path.join(directory, "lockd.db")).includes("k/1")).toBe(false);
  });

  test("shuts out who had the database open, and who opens it later", async (context) => {
    const directory = ownDirectory(context);
    await filled(directory);
    const earlier = await openStore(`disk://${directory}`, { accessMode: "multi-process" });
    await prepareLocation(`disk://${directory}?shared=1`, {});

    await expect(earlier.apply([put("late")])).rejects.toThrow();
    await expect(earlier.get("k/1000")).rejects.toThrow();
    await earlier.close();
    await expect(openDiskStore({ directory, accessMode: "multi-process" })).rejects.toThrow(
      "has format 3",
    );
    await expectWhole(await openStore(`disk://${directory}`, { accessMode: "multi-process" }));
  });

  test("is refused while a server owns the database", async (context) => {
    const url = `disk://${ownDirectory(context)}`;
    const owner = await openStore(url, { accessMode: "exclusive" });
    await expect(prepareLocation(`${url}?shared=1`, {})).rejects.toMatchObject({
      code: "store_owned",
    });
    expect(await owner.apply([put("on")])).toMatchObject({ kind: "applied" });
    await owner.close();
  });

  test("is given up if the database was written meanwhile", async (context) => {
    const directory = ownDirectory(context);
    await filled(directory);
    // What a process does that cannot see the owner's lock.
    const rows = SqliteRows.open({ path: path.join(directory, "lockd.db") });
    const onNotice = () => void setImmediate(write);
    const write = (): void => {
      if (existsSync(path.join(directory, "converting"))) rows.applyBatches([[put("z")]], () => {});
      else onNotice();
    };
    const converting = prepareLocation(`disk://${directory}?shared=1`, { onNotice });
    await expect(converting).rejects.toThrow("another machine used it");
    rows.close();
    expect(await locationOf(`disk://${directory}`)).toMatchObject({ kind: "sqlite" });
  });

  test("that dies after retiring the database is finished by a command", async (context) => {
    const directory = ownDirectory(context);
    const crashed = ownDirectory(context);
    await filled(directory);
    const onNotice = (event: string): void => {
      if (event.endsWith("converted")) cpSync(directory, crashed, { recursive: true });
    };
    await prepareLocation(`disk://${directory}?shared=1`, { onNotice });

    expect(existsSync(path.join(crashed, "shared-log"))).toBe(false);
    const open = () => openStore(`disk://${crashed}`, { accessMode: "multi-process" });
    for (const store of await Promise.all([open(), open()])) await expectWhole(store);
    expect(existsSync(path.join(crashed, "content"))).toBe(false);
  });
});

describe("a new directory", () => {
  test("that holds a log is refused as a database", async (context) => {
    const directory = ownDirectory(context);
    await (
      await openStore(`disk://${directory}?shared=1`, { accessMode: "multi-process" })
    ).close();
    await expect(openDiskStore({ directory, accessMode: "multi-process" })).rejects.toMatchObject({
      code: "store_unusable",
    });
    expect(await locationOf(`disk://${directory}?shared=0`)).toMatchObject({ kind: "log" });
  });

  test("becomes one store when the creator of a log overtakes", async (context) => {
    const url = `disk://${ownDirectory(context)}/new`;
    async function initialMetadata(): Promise<undefined> {
      const first = await openStore(`${url}?shared=1`, { accessMode: "multi-process" });
      await first.apply([put("first")]);
      await first.close();
    }
    const second = await openPersistentStore(url, { accessMode: "multi-process", initialMetadata });
    expect(await second.get("first")).toBeDefined();
    await second.close();
  });

  test("becomes one store when the creator of a database overtakes", async (context) => {
    const directory = ownDirectory(context);
    const opening = openStore(`disk://${directory}?shared=1`, { accessMode: "multi-process" });
    const first = await openDiskStore({ directory, accessMode: "multi-process" });
    const second = await opening;
    await first.apply([put("first")]);
    expect(await second.get("first")).toBeDefined();
    expect(existsSync(path.join(directory, "shared-log"))).toBe(false);
    await Promise.all([first.close(), second.close()]);
  });
});
