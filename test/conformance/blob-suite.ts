/** What every adapter of the blob port has to do. */
import { createHash } from "node:crypto";
import { describe, expect, it, type TestContext } from "vitest";
import type { Blobs, LargeBody } from "../../src/features/shared-log/storage/blobs/blobs.ts";
import { listed } from "../support/test-blobs.ts";

/** Opens an empty store for one test, or skips it. The suite closes the store. */
export type OpenBlobs = (context: TestContext) => Blobs | Promise<Blobs>;

type Case = (blobs: Blobs) => Promise<void>;

/** Stores may report times in whole seconds only. */
const roundingMs = 1000;

const bytes = (text: string): Buffer => Buffer.from(text);

export async function textAt(blobs: Blobs, name: string): Promise<string | undefined> {
  return (await blobs.get(name)).blob?.bytes.toString();
}

export async function namesBelow(blobs: Blobs, prefix: string): Promise<string[]> {
  return (await listed(blobs, prefix)).map(({ name }) => name).sort();
}

/** Bytes without a pattern, so that a piece in the wrong place shows. */
export function largeBody(size: number): LargeBody & { readonly whole: Buffer } {
  const whole = createHash("shake128", { outputLength: size }).update("blob").digest();
  return {
    size,
    whole,
    async *open() {
      for (let at = 0; at < size; at += 300_001) yield whole.subarray(at, at + 300_001);
    },
  };
}

const cases: Readonly<Record<string, Case>> = {
  async "returns what was created, and nothing for a free name"(blobs) {
    expect((await blobs.get("log/1")).blob).toBeUndefined();
    const every = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte));
    expect(await blobs.create("log/1", every)).toMatchObject({ made: true });
    expect((await blobs.get("log/1")).blob).toMatchObject({ bytes: every, size: 256 });
    expect((await blobs.get("log/10")).blob).toBeUndefined();
  },

  async "creates a name once, even for the same bytes"(blobs) {
    await blobs.create("log/1", bytes("first"));
    for (const body of [bytes("second"), bytes("first"), largeBody(2_000_000)]) {
      expect(await blobs.create("log/1", body)).toEqual({ made: false, why: expect.any(String) });
      expect(await textAt(blobs, "log/1")).toBe("first");
    }
  },

  async "lets exactly one of many at once make a name"(blobs) {
    for (let round = 1; round <= 5; round += 1) {
      const texts = ["a", "b", "c", "d", "e", "f"];
      const all = await Promise.all(texts.map((text) => blobs.create(`log/${round}`, bytes(text))));
      const winners = texts.filter((_, at) => all[at]?.made);
      expect(winners).toEqual([await textAt(blobs, `log/${round}`)]);
    }
  },

  async "shares no memory with its caller"(blobs) {
    const body = bytes("..kept..").subarray(2, 6);
    await blobs.create("log/1", body);
    body.fill(0);
    (await blobs.get("log/1")).blob?.bytes.fill(0);
    expect(await textAt(blobs, "log/1")).toBe("kept");
  },

  async "reads ranges, also beyond the end, and tells the whole size"(blobs) {
    await blobs.create("checkpoint/1", bytes("0123456789"));
    const ranges = [
      [0, 1, "0"],
      [3, 4, "3456"],
      [9, 1, "9"],
      [7, 100, "789"],
      [0, 100, "0123456789"],
    ] as const;
    for (const [from, length, text] of ranges) {
      const { blob } = await blobs.get("checkpoint/1", { from, length });
      expect(blob).toMatchObject({ bytes: bytes(text), size: 10 });
    }
    expect((await blobs.get("checkpoint/2", { from: 0, length: 1 })).blob).toBeUndefined();
  },

  async "takes large bodies, streamed or whole"(blobs) {
    const body = largeBody(3_000_000);
    expect(await blobs.create("content/a/0", body)).toMatchObject({ made: true });
    expect(await blobs.create("content/a/1", body.whole)).toMatchObject({ made: true });
    for (const name of ["content/a/0", "content/a/1"]) {
      expect((await blobs.get(name)).blob?.bytes.equals(body.whole)).toBe(true);
    }
  },

  async "leaves nothing of a body that breaks off"(blobs) {
    async function* open(): AsyncGenerator<Uint8Array> {
      yield Buffer.alloc(500_000);
      throw new Error("the source broke");
    }
    const created = await blobs.create("content/a/0", { size: 900_000, open }).catch(() => {});
    expect(created?.made).not.toBe(true);
    expect((await blobs.get("content/a/0")).blob).toBeUndefined();
    expect(await namesBelow(blobs, "content/")).toEqual([]);
  },

  async "lists what is below a prefix, at any depth"(blobs) {
    expect(await namesBelow(blobs, "content/")).toEqual([]);
    const below = ["content/a-1/0", "content/a-1/1", "content/a-12/0"];
    for (const name of [...below, "content-2/0", "log/1"]) await blobs.create(name, bytes("x"));
    expect(await namesBelow(blobs, "content/")).toEqual(below);
    expect(await namesBelow(blobs, "content/a-1/")).toEqual(below.slice(0, 2));
  },

  async "lists every name above a given one, also if that is absent"(blobs) {
    const nameOf = (number: number): string => `log/${String(number).padStart(15, "0")}`;
    const numbers = [1, 998, 999, 1_001, 20_000];
    for (const number of numbers) await blobs.create(nameOf(number), bytes("x"));
    for (const after of [0, 998, 1_000, 5_000, 20_000]) {
      const found = await listed(blobs, "log/", nameOf(after));
      const above = found.map(({ name }) => name).filter((name) => name > nameOf(after));
      expect(above.sort()).toEqual(numbers.filter((number) => number > after).map(nameOf));
    }
  },

  async "deletes none, one or many, whether they are there or not"(blobs) {
    for (const number of [1, 2, 3, 4]) await blobs.create(`log/${number}`, bytes("old"));
    await blobs.delete([]);
    await blobs.delete(["log/1"]);
    await blobs.delete(["log/1"]);
    await blobs.delete(["log/2", "content/none/0", "log/3"]);
    expect(await namesBelow(blobs, "log/")).toEqual(["log/4"]);
    expect(await textAt(blobs, "log/2")).toBeUndefined();
    expect(await blobs.create("log/2", bytes("new"))).toMatchObject({ made: true });
  },

  async "tells all times by one clock"(blobs) {
    const before = (await blobs.get("log/1")).at;
    const created = await blobs.create("log/1", bytes("x"));
    const { blob } = await blobs.get("log/1");
    const [entry] = await listed(blobs, "log/");
    const after = (await blobs.list("log/")).at;
    for (const time of [created.made ? created.at : undefined, blob?.written, entry?.written]) {
      expect(time).toBeGreaterThanOrEqual(before - roundingMs);
      expect(time).toBeLessThanOrEqual(after + roundingMs);
    }
  },

  async "ends a call that is aborted"(blobs) {
    const reason = new Error("enough");
    const signal = AbortSignal.abort(reason);
    expect(await blobs.create("log/1", bytes("x"), signal)).toMatchObject({ made: false });
    await expect(blobs.get("log/1", undefined, signal)).rejects.toBe(reason);
    await expect(blobs.list("log/", undefined, signal)).rejects.toBe(reason);
    await expect(blobs.delete(["log/1"], signal)).rejects.toBe(reason);
  },
};

/** @example describeBlobs("memory", () => new MemoryBlobs(Date.now)) */
export function describeBlobs(title: string, open: OpenBlobs): void {
  describe(`blobs: ${title}`, () => {
    for (const [name, run] of Object.entries(cases)) {
      it(name, async (context) => {
        const blobs = await open(context);
        try {
          await run(blobs);
        } finally {
          await blobs.close();
        }
      });
    }
  });
}
