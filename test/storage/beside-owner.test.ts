/** Reading a store without going through its owner: no acknowledged write is missing. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { listLimitMax, type Store } from "../../src/ports/store.ts";
import { openStore } from "../../src/storage/open.ts";

let directory: string;
let owner: Store;
let beside: Store;

beforeEach(async () => {
  directory = mkdtempSync(path.join(tmpdir(), "lockd-beside-"));
  const before = await openStore(`disk://${directory}`, { accessMode: "multi-process" });
  for (const name of ["k/old", "k/changed", "m/deleted"]) await put(before, name, "before");
  await before.close();
  owner = await openStore(`disk://${directory}`, { accessMode: "exclusive" });
  beside = await openStore(`disk://${directory}`, { accessMode: "multi-process" });
});

afterEach(async () => {
  await beside.close();
  await owner.close();
  rmSync(directory, { recursive: true, force: true });
});

async function put(store: Store, name: string, text: string): Promise<void> {
  const step = { kind: "put", name, bytes: Buffer.from(text), when: { kind: "any" } } as const;
  expect(await store.apply([step])).toMatchObject({ kind: "applied" });
}

function texts(objects: readonly { readonly name: string; readonly bytes: Uint8Array }[]) {
  return objects.map(({ name, bytes }) => `${name} ${Buffer.from(bytes).toString()}`);
}

test("every kind of read includes what is still in the owner's journal", async () => {
  const { cursor } = (await beside.changesSince?.(undefined, 10)) ?? {};
  await put(owner, "k/new", "after");
  await put(owner, "k/changed", "once");
  await put(owner, "k/changed", "twice");
  await owner.apply([{ kind: "delete", name: "m/deleted", when: { kind: "any" } }]);
  expect(Buffer.from((await beside.get("k/new"))?.bytes ?? "").toString()).toBe("after");
  expect(await beside.get("m/deleted")).toBeUndefined();
  const names = ["m/deleted", "k/new", "k/old", "k/changed"];
  expect(await beside.getMany(names)).toEqual(await owner.getMany(names));
  const page = { limit: listLimitMax };
  expect((await beside.list("", page)).names).toEqual(["k/changed", "k/new", "k/old"]);
  const all = await beside.scan("", page);
  expect(texts(all.objects)).toEqual(["k/changed twice", "k/new after", "k/old before"]);
  const changed = await beside.changesSince?.(cursor, 10);
  expect(texts(changed?.objects ?? [])).toEqual(["k/new after", "k/changed twice"]);
  expect(changed).toEqual(await owner.changesSince?.(cursor, 10));
});

test("acknowledged writes are seen while segments are checkpointed and reused", async () => {
  const filler = "x".repeat(200_000);
  for (let round = 1; round <= 130; round += 1) {
    await Promise.all([put(owner, "k/count", String(round)), put(owner, `n/${round % 7}`, filler)]);
    const seen = await beside.get("k/count");
    expect(Number(Buffer.from(seen?.bytes ?? "0").toString())).toBe(round);
  }
  expect((await beside.list("n/", { limit: 10 })).names).toHaveLength(7);
});
