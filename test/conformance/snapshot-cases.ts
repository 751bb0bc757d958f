/** What every store promises of its snapshots. */
import { randomBytes } from "node:crypto";
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, test } from "vitest";
import type { Snapshot, Store, WriteBatch } from "../../src/ports/store.ts";
import { chunksOf, streamBytes } from "./store-streams.ts";

const any = { kind: "any" } as const;

function put(name: string, text: string): WriteBatch[number] {
  return { kind: "put", name, bytes: Buffer.from(text), when: any };
}

async function textsIn(snapshot: Snapshot, prefix: string): Promise<Record<string, string>> {
  const texts: Record<string, string> = {};
  let after: string | undefined;
  for (let more = true; more;) {
    const page = await snapshot.scan(prefix, { after, limit: 3 });
    for (const { name, bytes } of page.objects) texts[name] = Buffer.from(bytes).toString();
    after = page.objects.at(-1)?.name;
    more = page.more;
  }
  return texts;
}

export function snapshotCases(current: () => Store): void {
  const fresh = (): string => `s/${randomBytes(8).toString("hex")}`;

  test("a snapshot has all that was acknowledged, and nothing that came later", async () => {
    const store = current();
    const prefix = fresh();
    const names = Array.from({ length: 8 }, (_, at) => `${prefix}/${at}`);
    await Promise.all(names.map((name) => store.apply([put(name, "before")])));
    await store.apply([{ kind: "delete", name: `${prefix}/7`, when: any }]);
    const snapshot = await store.snapshot();
    await store.apply([put(`${prefix}/0`, "after"), put(`${prefix}/9`, "after")]);
    await store.apply([{ kind: "delete", name: `${prefix}/1`, when: any }]);
    const expected = Object.fromEntries(names.slice(0, 7).map((name) => [name, "before"]));
    expect(await textsIn(snapshot, `${prefix}/`)).toEqual(expected);
    await snapshot.close();
    await snapshot.close();
    await expect(snapshot.scan(prefix, { limit: 1 })).rejects.toMatchObject({ kind: "closed" });
  });

  test("a body that is deleted while a snapshot is read stays in it", async () => {
    const store = current();
    const name = fresh();
    const bytes = randomBytes(300_000);
    await store.putStream(name, chunksOf(bytes, 65_536));
    const one = await store.snapshot();
    const other = await store.snapshot();
    await store.deleteStream(name);
    expect(await store.getStream(name)).toBeUndefined();
    expect((await streamBytes(one, name))?.equals(bytes)).toBe(true);
    await one.close();
    expect((await streamBytes(other, name))?.equals(bytes)).toBe(true);
    expect(await other.getStream(fresh())).toBeUndefined();
    await other.close();
    expect((await store.listStreams(name, { limit: 10 })).names).toEqual([]);
  });

  test("a snapshot ends while bodies are deleted", async () => {
    const store = current();
    const prefix = fresh();
    const names = Array.from({ length: 400 }, (_, at) => `${prefix}/${at}`);
    for (const name of names) await store.putStream(name, chunksOf(randomBytes(9), 9));
    let isOver = false;
    const deleting = Promise.all(
      [0, 1, 2, 3].map(async (from) => {
        for (let at = from; at < names.length; at += 4) await store.deleteStream(names[at] ?? "");
      }),
    ).finally(() => {
      isOver = true;
    });
    while (!isOver) await (await store.snapshot()).close();
    await deleting;
    expect((await store.listStreams(prefix, { limit: 10 })).names).toEqual([]);
  });

  test("no snapshot has half of a write batch, whatever is written meanwhile", async () => {
    const store = current();
    const prefix = fresh();
    const accounts = ["a", "b", "c"].map((name) => `${prefix}/${name}`);
    let isOver = false;
    const write = async (): Promise<void> => {
      for (let round = 0; !isOver; round += 1) {
        await store.apply(accounts.map((name) => put(name, String(round))));
        await nextTurn();
      }
    };
    await store.apply(accounts.map((name) => put(name, "first")));
    const writing = write();
    const seen = new Set<string>();
    for (let attempt = 0; attempt < 20; attempt += 1) {
      const snapshot = await store.snapshot();
      const texts = new Set(Object.values(await textsIn(snapshot, `${prefix}/`)));
      expect(texts.size).toBe(1);
      for (const text of texts) seen.add(text);
      await snapshot.close();
      await nextTurn();
    }
    isOver = true;
    await writing;
    expect(seen.size).toBeGreaterThan(1);
  });
}
