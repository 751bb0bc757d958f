/** A checkpointer that lags, fails, dies or is busy: writers wait or fail, readers never notice. */

import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { rm, writeFile } from "node:fs/promises";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import Database from "better-sqlite3";
import { afterEach, describe, expect, test } from "vitest";
import { byBytes, isAfterInBytes } from "../../../../src/platform/bytes/buffers.ts";
import { type Store, StoreFailure } from "../../../../src/ports/store.ts";
import { encodeFrame } from "../../../../src/storage/common/entry-frame.ts";
import {
  Checkpointer,
  pendingSegmentsMax,
  type SegmentCheckpointer,
} from "../../../../src/storage/disk/journal/checkpointer.ts";
import { queuedBytesMax } from "../../../../src/storage/disk/journal/journal-writer.ts";
import { Overlay } from "../../../../src/storage/disk/journal/overlay.ts";
import { checkpointSegment } from "../../../../src/storage/disk/journal/recovery.ts";
import { segmentBytesDefault } from "../../../../src/storage/disk/journal/segment-file.ts";
import {
  encodeSegmentHeader,
  segmentsIn,
} from "../../../../src/storage/disk/journal/segment-format.ts";
import type { SqliteRows } from "../../../../src/storage/disk/sqlite-rows.ts";
import { fc } from "../../../support/seeded-fc.ts";
import { until } from "../../../support/until.ts";
import { any, CleanUps, openJournal, outcomeOf, put, textOf } from "./journal-fixture.ts";

const cleanUps = new CleanUps();
afterEach(() => cleanUps.run());

/** Checkpoints a segment when the test says so, or fails as it says. */
class ManualCheckpointer implements SegmentCheckpointer {
  readonly #rows: SqliteRows;
  #request: { readonly file: string; resolve(): void; reject(error: Error): void } | undefined;

  constructor(rows: SqliteRows) {
    this.#rows = rows;
  }

  checkpoint(file: string): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#request = { file, resolve, reject };
    });
  }

  async stop(): Promise<void> {}

  get hasRequest(): boolean {
    return this.#request !== undefined;
  }

  async next(): Promise<void> {
    const request = await this.#taken();
    checkpointSegment(request.file, this.#rows);
    request.resolve();
  }

  async fail(error: StoreFailure): Promise<void> {
    (await this.#taken()).reject(error);
  }

  async #taken() {
    const request = await until(() => {
      if (this.#request === undefined) throw new Error("nothing was asked of the checkpointer");
      return this.#request;
    });
    this.#request = undefined;
    return request;
  }
}

async function held() {
  const directory = cleanUps.directory("held");
  const rows = cleanUps.rows(directory);
  const checkpointer = new ManualCheckpointer(rows);
  const opened = await openJournal({ directory, rows, checkpointer, segmentBytes: 8_192 });
  return { ...opened, checkpointer };
}

/** Waits for a few unrelated disk writes, by which time an earlier write is done too. */
async function othersWritten(directory: string): Promise<void> {
  const file = path.join(directory, "..", `${path.basename(directory)}-beside`);
  for (let n = 0; n < 5; n += 1) {
    await writeFile(file, String(n), { flush: true });
    await sleep(10);
  }
  await rm(file);
}

/** Writes until the journal is full and a write blocks; returns that write. */
async function fillUp(
  store: Store,
  directory: string,
): Promise<{ count: number; waiting: Promise<string> }> {
  for (let count = 0; ; count += 1) {
    const waiting = outcomeOf(put(store, `n/${count % 50}`, `${count}:${"x".repeat(1_000)}`));
    let isResolved = false;
    void waiting.then(() => {
      isResolved = true;
    });
    // Tell a slow disk from a full journal: a write blocks only once all segments are in use.
    await until(() => isResolved || segmentsIn(directory).length >= pendingSegmentsMax + 2);
    if (!isResolved) await othersWritten(directory);
    if (!isResolved) return { count, waiting };
  }
}

async function checkpointAll(
  checkpointer: ManualCheckpointer,
  closing: Promise<void>,
): Promise<void> {
  let open = true;
  const closed = closing.then(() => {
    open = false;
  });
  while (open) await Promise.race([closed, checkpointer.next().catch(() => undefined)]);
}

describe("a checkpointer that lags", () => {
  test("writers wait when too much is pending, and resume when it catches up", async () => {
    const { store, checkpointer, directory, rows } = await held();
    const { count, waiting } = await fillUp(store, directory);
    expect(count).toBeGreaterThan(pendingSegmentsMax * 6);
    expect(count).toBeLessThan((pendingSegmentsMax + 1) * 8);
    expect(segmentsIn(directory).length).toBeLessThanOrEqual(pendingSegmentsMax + 2);
    expect(await textOf(store, "n/0")).toBeDefined();
    await checkpointer.next();
    expect(await waiting).toBe("applied");
    const closing = store.close();
    await checkpointAll(checkpointer, closing);
    expect(await textOf(rows, `n/${count % 50}`)).toContain(`${count}:`);
  });

  test("a transient checkpointer failure fails a waiting writer; later writes work", async () => {
    const { store, checkpointer, directory } = await held();
    const { waiting } = await fillUp(store, directory);
    await checkpointer.fail(new StoreFailure("full", "no space for the database"));
    expect(await waiting).toBe("full");
    expect(await outcomeOf(put(store, "later", "x".repeat(2_000)))).toBe("full");
    expect(await textOf(store, "n/0")).toBeDefined();
    await checkpointer.next();
    await until(async () =>
      expect(await outcomeOf(put(store, "later", "x".repeat(2_000)))).toBe("applied"),
    );
    await checkpointAll(checkpointer, store.close());
  });

  test("a checkpointer that failed for good stops writes, loses nothing", async () => {
    const { store, checkpointer, directory, rows, closedClean } = await held();
    const { count, waiting } = await fillUp(store, directory);
    await checkpointer.fail(new StoreFailure("failed", "the worker broke"));
    expect(await waiting).toBe("failed");
    expect(await outcomeOf(put(store, "more", "1"))).toBe("failed");
    expect(await textOf(store, `n/${(count - 1) % 50}`)).toContain(`${count - 1}:`);
    await store.close();
    expect(closedClean()).toBe(false);
    const again = await openJournal({ directory, rows });
    expect(await textOf(again.store, `n/${(count - 1) % 50}`)).toContain(`${count - 1}:`);
    await again.store.close();
  });

  test("what waits in memory is bounded: beyond it a write is refused at once", async () => {
    const { store, checkpointer, directory } = await held();
    const { waiting } = await fillUp(store, directory);
    const text = "y".repeat(7_000);
    const outcomes: Promise<string>[] = [];
    const enough = Math.ceil(queuedBytesMax / text.length) + 10;
    for (let n = 0; n < enough; n += 1) outcomes.push(outcomeOf(put(store, `q/${n}`, text)));
    expect(await outcomes.at(-1)).toBe("unavailable");
    await checkpointer.fail(new StoreFailure("full", "no space"));
    expect(await waiting).toBe("full");
    const kinds = await Promise.all(outcomes);
    expect(new Set(kinds)).toEqual(new Set(["full", "unavailable"]));
    // Refused batches no longer count.
    await checkpointer.next();
    await until(async () => expect(await outcomeOf(put(store, "z", text))).toBe("applied"));
    await checkpointAll(checkpointer, store.close());
  });
});

describe("listing", () => {
  test("a change in the overlay is listed before and after it is checkpointed", async () => {
    const directory = cleanUps.directory("tombstone");
    const rows = cleanUps.rows(directory);
    rows.writeEntries(
      ["k/2", "k/3", "k/5"].map((name) => ({ name, bytes: Buffer.from("old"), seq: 1 })),
      1,
    );
    const checkpointer = new ManualCheckpointer(rows);
    const { store } = await openJournal({ directory, rows, checkpointer, segmentBytes: 8_192 });
    await put(store, "k/1", "new");
    await store.apply([{ kind: "delete", name: "k/2", when: any }]);
    await put(store, "k/3", "new");
    const read = async () => {
      const { objects, more } = await store.scan("k/", { limit: 10 });
      const first = await store.scan("k/", { limit: 1 });
      const second = await store.scan("k/", { after: "k/1", limit: 1 });
      expect([more, first.more, second.more]).toEqual([false, true, true]);
      expect([...first.objects, ...second.objects]).toEqual(objects.slice(0, 2));
      expect((await store.list("k/", { limit: 10 })).names).toEqual(objects.map((o) => o.name));
      return objects.map(({ name, bytes }) => `${name}=${Buffer.from(bytes)}`);
    };
    const expected = ["k/1=new", "k/3=new", "k/5=old"];
    expect(await read()).toEqual(expected);
    await fillUp(store, directory);
    await checkpointer.next();
    await until(() => expect(checkpointer.hasRequest).toBe(true));
    expect(rows.get("k/2")).toBeUndefined();
    expect(await read()).toEqual(expected);
    await checkpointAll(checkpointer, store.close());
  });

  const name = fc.string({ unit: "grapheme", minLength: 1, maxLength: 6 });

  test("names are compared as their bytes are", async () => {
    await fc.assert(
      fc.property(name, name, (a, b) => {
        const expected = Math.sign(Buffer.compare(Buffer.from(a), Buffer.from(b)));
        expect(Math.sign(byBytes(a, b))).toBe(expected);
        expect(isAfterInBytes(b)(a)).toBe(expected > 0);
      }),
      {
        examples: [
          ["\u{10000}", "\uFFFD"],
          ["\u{10000}", "\uD7FF"],
          ["a", "a\u{1F512}"],
        ],
      },
    );
  });

  test("pages of the overlay stay right between writes and checkpoints", async () => {
    const short = fc.string({
      unit: fc.constantFrom("a", "b", "\uFFFD", "\u{10000}"),
      maxLength: 3,
    });
    const step = fc.record({
      written: fc.array(short, { maxLength: 8 }),
      drops: fc.integer({ min: 0, max: 9 }),
      prefix: fc.constantFrom("", "a", "ab"),
      after: fc.option(short, { nil: undefined }),
      limit: fc.integer({ min: 1, max: 5 }),
    });
    await fc.assert(
      fc.property(fc.array(step, { minLength: 20, maxLength: 40 }), (steps) => {
        const overlay = new Overlay(0);
        const all = new Set<string>();
        for (const { written, drops, prefix, after, limit } of steps) {
          if (drops === 0) overlay.drop([...all].slice(0, 3), overlay.lastSeq);
          // Enough pages for some names to be sorted.
          if (drops < 3) for (let page = 0; page < 130; page += 1) overlay.page("z", { limit });
          for (const one of written) {
            all.add(`${one}!`);
            overlay.add({ name: `${one}!`, seq: overlay.lastSeq + 1, bytes: undefined });
          }
          const left = [...all]
            .filter((one) => overlay.get(one) !== undefined && one.startsWith(prefix))
            .filter((one) => byBytes(one, after ?? "") > 0)
            .sort(byBytes);
          const expected = { names: left.slice(0, limit), more: left.length > limit };
          expect(overlay.page(prefix, { after, limit })).toEqual(expected);
        }
      }),
    );
  });

  test("a lookup for each of many names does not visit all names each time", () => {
    const overlay = new Overlay(0);
    for (let seq = 1; seq <= 3_000; seq += 1)
      overlay.add({ name: `m/${seq}`, seq, bytes: undefined });
    // Each comparison with the prefix converts it to a text.
    let visits = 0;
    const prefix = Object.assign(new String("x/"), {
      toString: (): string => {
        visits += 1;
        return "x/";
      },
    }) as string;
    for (let page = 0; page < 1_000; page += 1) overlay.page(prefix, { limit: 1 });
    expect(visits).toBeLessThan(600_000);
  });

  test("a page of the overlay is the first names in byte order", async () => {
    const names = fc.uniqueArray(name, { maxLength: 60 });
    await fc.assert(
      fc.property(
        names,
        fc.option(name, { nil: undefined }),
        fc.integer({ min: 1, max: 9 }),
        (all, after, limit) => {
          const overlay = new Overlay(0);
          for (const [seq, one] of all.entries()) overlay.add({ name: one, seq, bytes: undefined });
          const page = overlay.page("", { after, limit });
          const left = [...all].sort(byBytes).filter((n) => !after || byBytes(n, after) > 0);
          expect(page.names).toEqual(left.slice(0, limit));
          expect(page.more).toBe(left.length > limit);
        },
      ),
    );
  });
});

describe("the worker", () => {
  test("reports that it cannot work, and can still be stopped", async () => {
    const checkpointer = new Checkpointer("/nonexistent/lockd.db");
    await expect(checkpointer.checkpoint("/nonexistent/1.seg")).rejects.toBeInstanceOf(
      StoreFailure,
    );
    await checkpointer.stop();
    await checkpointer.stop();
  });

  test("is delayed by a busy database; writes fail, then work again", async () => {
    const directory = cleanUps.directory("busy");
    const rows = cleanUps.rows(directory);
    const checkpointer = new Checkpointer(rows.path);
    const { store } = await openJournal({ directory, rows, checkpointer, segmentBytes: 8_192 });
    const other = new Database(rows.path, { timeout: 0 });
    other.exec("BEGIN IMMEDIATE");
    let outcome = "applied";
    for (let n = 0; n < 200 && outcome === "applied"; n += 1) {
      outcome = await outcomeOf(put(store, `n/${n}`, "x".repeat(1_000)));
    }
    expect(outcome).toBe("unavailable");
    other.exec("ROLLBACK");
    other.close();
    await until(async () =>
      expect(await outcomeOf(put(store, "later", "x".repeat(1_000)))).toBe("applied"),
    );
    await store.close();
    expect(await textOf(rows, "later")).toBeDefined();
  });

  test("a process that closes its store ends only when all is checkpointed", async () => {
    const directory = cleanUps.directory("closing");
    const closer = path.join(import.meta.dirname, "store-closer.ts");
    const child = spawnSync(process.execPath, ["--no-warnings", closer, directory], {
      encoding: "utf8",
      timeout: 300_000,
    });
    expect([child.status, child.stdout, child.stderr]).toEqual([0, "closed\n", ""]);
    expect(segmentsIn(directory)).toEqual([]);
  });

  test("has memory for a whole segment of the smallest records", async () => {
    const directory = cleanUps.directory("small");
    const rows = cleanUps.rows(directory);
    const checkpointer = new Checkpointer(rows.path);
    cleanUps.add(() => checkpointer.stop());
    const frames = [encodeSegmentHeader({ generation: 1, salt: 3 })];
    let seq = 0;
    for (let bytes = 0; bytes < segmentBytesDefault; bytes += frames.at(-1)?.length ?? 0) {
      const entries = Array.from({ length: 40_000 }, () => {
        seq += 1;
        return { name: `k/${seq.toString(36)}`, bytes: undefined, seq };
      });
      frames.push(encodeFrame(entries, 3));
    }
    const file = path.join(directory, "1.seg");
    writeFileSync(file, Buffer.concat(frames));
    await checkpointer.checkpoint(file);
    expect(rows.lastSeq()).toBe(seq);
  });
});
