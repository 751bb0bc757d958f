/** The index of an encrypted store as its worker thread sees it: writer and readers take turns. */
import { expect, test } from "vitest";
import { absentRecord, recordName } from "../../../../src/engine/keys/key-record.ts";
import { encodeRecord } from "../../../../src/engine/keys/record-codec.ts";
import { checkSelector } from "../../../../src/features/query/lql/selector/check-selector.ts";
import { parseSelector } from "../../../../src/features/query/lql/selector/parse-selector.ts";
import type { OpenState } from "../../../../src/features/query/storage/document-terms.ts";
import { EncryptedIndex } from "../../../../src/features/query/storage/encrypted-index.ts";
import type { IndexSnapshots } from "../../../../src/features/query/storage/index-snapshots.ts";
import { MemoryIndex } from "../../../../src/features/query/storage/memory-index.ts";
import { queryPlanOf } from "../../../../src/features/query/storage/query-plan.ts";
import type { RecordBatch } from "../../../../src/features/query/storage/term-store.ts";
import type { NamedObject, VersionTag } from "../../../../src/ports/store.ts";
import { silentTelemetry } from "../../../../src/ports/telemetry.ts";

const limits = { bytesMax: 2 ** 30, partBytes: 2 ** 27 };
let sequence = 0;

/** Without a document, the state is a separate object. */
function record(key: string, document?: object): NamedObject {
  sequence += 1;
  const bytes = Buffer.from(JSON.stringify(document ?? {}));
  const location = document
    ? { kind: "inline" as const, bytes }
    : { kind: "object" as const, name: key };
  const state = { etag: String(sequence).padStart(64, "0"), size: bytes.length, location };
  const stored = { ...absentRecord, version: 1, fencingToken: 1, updatedAtMs: 1_000, state };
  const tag = String(sequence) as VersionTag;
  return { name: recordName("default", key), tag, bytes: encodeRecord(stored, "w") };
}

function batch(records: NamedObject[], since?: string, complete = true): RecordBatch {
  return { records, since, cursor: String(sequence), nowMs: 0, complete, force: false };
}

async function found(index: Pick<EncryptedIndex, "find">, text: string): Promise<unknown> {
  const plan = queryPlanOf(checkSelector(parseSelector(text)), 0);
  const page = await index.find({ namespace: "default", plan, after: undefined, limit: 10 });
  return page?.kind === "keys" ? page.keys : page;
}

/** Starts a batch and returns when it waits, in its transaction, for a large state. */
async function stalledBatch(index: MemoryIndex, records: NamedObject[], signal: AbortSignal) {
  const stalled = Promise.withResolvers<void>();
  const resumed = Promise.withResolvers<undefined>();
  const openState: OpenState = () => {
    stalled.resolve();
    return resumed.promise;
  };
  const applying = index.apply(batch(records), { ...limits, openState, signal });
  await stalled.promise;
  return () => {
    resumed.resolve(undefined);
    return applying;
  };
}

test("lookups are answered during a batch, and a snapshot waits for its commit", async () => {
  const index = new MemoryIndex({ leftOut: [] });
  const records = [record("a", { text: "early" }), record("large"), record("z", { text: "late" })];
  const resume = await stalledBatch(index, records, new AbortController().signal);
  expect(await found(index, "contains{f=/text,v=arl}")).toEqual(["a"]);
  const { summary, images } = index.serialize();
  const serialized = images[Symbol.asyncIterator]().next();
  await resume();
  const copy = new MemoryIndex(summary);
  copy.addShard((await serialized).value);
  expect(copy.cursor).toBeUndefined();
  expect(await found(copy, "contains{f=/text,v=lat}")).toEqual(["large", "z"]);
});

test("lookups forget the paths of a batch that was rolled back", async () => {
  const index = new MemoryIndex({ leftOut: [] });
  const interruption = new AbortController();
  const records = [record("a", { one: 1 }), record("large"), record("z", {})];
  const resume = await stalledBatch(index, records, interruption.signal);
  expect(await found(index, "/one=1")).toEqual(["a"]);
  interruption.abort(new Error("interrupted"));
  await expect(resume()).rejects.toThrow("interrupted");
  const writing = { ...limits, openState: async () => undefined };
  const again = batch([record("b", { two: 2 }), record("a", { one: 1 })]);
  await index.apply(again, { ...writing, signal: new AbortController().signal });
  expect(await found(index, "/one=1")).toEqual(["a"]);
});

test("an index full of outdated texts answers until its successor is complete", async () => {
  const snapshots = { newest: () => 0, tidy: async () => {}, read: async () => undefined };
  const index = new EncryptedIndex({
    snapshots: snapshots as unknown as IndexSnapshots,
    openState: async () => undefined,
    limits,
    telemetry: silentTelemetry,
  });
  const padding = ".".repeat(64);
  let cursor = await index.cursor();
  let rounds = 0;
  do {
    rounds += 1;
    const document = { short: `round ${rounds}`, long: `${padding} ${rounds}` };
    const records = Array.from({ length: 250 }, (_, n) => record(`k${n}`, n ? document : { n }));
    expect(await index.apply(batch(records, cursor))).toBe("applied");
    cursor = await index.cursor();
  } while (cursor !== undefined && rounds < 200);
  expect(cursor).toBeUndefined();
  await index.apply(batch([record("new", { n: 0 })], undefined, false));
  expect(await found(index, "/n=0")).toEqual(["k0"]);
  expect(index.position()).toEqual({ isServing: true, cursor: undefined });
  await index.apply(batch([], await index.cursor()));
  expect(await found(index, "/n=0")).toEqual(["new"]);
  await index.close();
});
