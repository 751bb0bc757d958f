/** The same documents in a store on disk:// and in a table of SQLite with an expression index. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import Database from "better-sqlite3";
import { Engine } from "../../src/engine/engine.ts";
import { absentRecord, recordName } from "../../src/engine/keys/key-record.ts";
import { encodeRecord } from "../../src/engine/keys/record-codec.ts";
import { openIndex } from "../../src/features/query/storage/open-index.ts";
import type { StoreIndex } from "../../src/features/query/storage/store-index.ts";
import { SystemClock } from "../../src/platform/clock.ts";
import { systemRandom } from "../../src/platform/random.ts";
import type { Store } from "../../src/ports/store.ts";
import { silentTelemetry } from "../../src/ports/telemetry.ts";
import { openStore } from "../../src/storage/open.ts";
import { documentOf, hits } from "./documents.ts";
import { median } from "./median.ts";

const planSteps = 200;
const warmUpRounds = 5;
const lookupRounds = 40;
const lookupsARound = 100;

export interface IndexedDocuments {
  readonly directory: string;
  readonly documents: number;
  readonly store: Store;
  readonly index: StoreIndex;
  readonly engine: Engine;
  readonly baseline: Database.Database;
  close(): Promise<void>;
}

/** CPU of one lookup, and its ratio to SQLite's; each is the median of the rounds. */
export interface LookupCost {
  readonly cpuUs: number;
  readonly ratio: number;
}

/** `sqlite` and `documents` return key, version and document of each hit; `keys` only its key. */
export type EqualityCosts = Readonly<Record<"sqlite" | "keys" | "documents", LookupCost>>;

/** Writes and indexes the documents, measures {@link equalityCosts} and removes them again. */
export function indexedEquality(documents = 100_000): Promise<EqualityCosts> {
  return withDocuments(documents, async (indexed) => {
    await indexed.index.flush("default");
    // Warms up: V8 compiles during a process's first 10,000 queries, which adds a fifth.
    await equalityCosts(indexed);
    return equalityCosts(indexed);
  });
}

/** Runs `use` on documents in a temporary directory. lockd has not indexed them yet. */
export async function withDocuments<T>(
  documents: number,
  use: (indexed: IndexedDocuments) => Promise<T>,
): Promise<T> {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-bench-index-"));
  const indexed = await openDocuments(directory, documents);
  try {
    await writeDocuments(indexed);
    return await use(indexed);
  } finally {
    await indexed.close();
    rmSync(directory, { recursive: true });
  }
}

async function openDocuments(directory: string, documents: number): Promise<IndexedDocuments> {
  // The engine's own timers keep no process alive.
  const awake = setInterval(() => {}, 1_000);
  const storeUrl = `disk://${directory}`;
  const store = await openStore(storeUrl, { accessMode: "exclusive" });
  const ports = { store, clock: new SystemClock(), telemetry: silentTelemetry };
  const index = openIndex({ ...ports, storeUrl, publishes: false });
  const engine = new Engine({
    ...ports,
    random: systemRandom(),
    index: () => index,
    defaultNamespace: "default",
    jsonBytesMax: 100 * 1024 * 1024,
    defaultTtlSeconds: 30,
    maxTtlSeconds: 1800,
    acquireBlockSeconds: 60,
  });
  const baseline = new Database(path.join(directory, "baseline.db"));
  const close = async (): Promise<void> => {
    await engine.close();
    baseline.close();
    clearInterval(awake);
  };
  return { directory, documents, store, index, engine, baseline, close };
}

async function writeDocuments(indexed: IndexedDocuments): Promise<void> {
  const { documents, store, engine, baseline } = indexed;
  await engine.queries.setNamespaceConfig({ query: { fallbackEngine: "scan" } });
  // What an application would set up itself. It verifies nothing: no checksum, no change since.
  baseline.pragma("journal_mode = WAL");
  baseline.exec(`
    CREATE TABLE docs(key TEXT PRIMARY KEY, version INTEGER NOT NULL, doc TEXT NOT NULL);
    CREATE INDEX by_group ON docs(json_extract(doc, '$.group'));
  `);
  const insert = baseline.prepare("INSERT INTO docs VALUES(?, 1, ?)");
  for (let from = 0; from < documents; from += planSteps) {
    const length = Math.min(planSteps, documents - from);
    const rows = Array.from({ length }, (_, at) => rowOf(from + at));
    await store.apply(rows.map(putOf));
    baseline.transaction(() => {
      for (const { key, document } of rows) insert.run(key, document);
    })();
  }
}

function rowOf(n: number) {
  return { n, key: `key-${n.toString().padStart(8, "0")}`, document: documentOf(n) };
}

function putOf({ n, key, document }: ReturnType<typeof rowOf>) {
  const bytes = Buffer.from(document);
  const state = {
    etag: `${n}-1`.padStart(64, "0"),
    size: bytes.length,
    location: { kind: "inline" as const, bytes },
  };
  const record = { ...absentRecord, version: 1, fencingToken: 1, updatedAtMs: 1_000, state };
  return {
    kind: "put" as const,
    name: recordName("default", key),
    bytes: encodeRecord(record, `w${n}-1`),
    when: { kind: "any" as const },
  };
}

/** The number of hits of a query through the engine, page by page. */
export async function hitsOf(
  { queries }: Engine,
  selector: unknown,
  engine: "index" | "scan",
): Promise<number> {
  let found = 0;
  let cursor: string | undefined;
  do {
    const page = await queries.keys({ selector, engine, limit: 1_000, cursor });
    found += page.keys.length;
    cursor = page.cursor;
  } while (cursor !== undefined);
  return found;
}

/** The cost of an equality with 20 hits, in interleaved rounds so that noise affects all alike. */
export async function equalityCosts(indexed: IndexedDocuments): Promise<EqualityCosts> {
  const { documents, engine, baseline } = indexed;
  const lookup = baseline.prepare(
    "SELECT key, version, doc FROM docs WHERE json_extract(doc, '$.group') = ? " +
      "ORDER BY key LIMIT 100",
  );
  const groups = Math.max(1, Math.floor(documents / hits));
  let lookups = 0;
  const cpuUsOf = async (find: (group: string) => Promise<number>): Promise<number> => {
    const from = process.cpuUsage();
    for (let at = 0; at < lookupsARound; at += 1) {
      // Another group each time: one that was just read is cheaper for everybody.
      lookups += 1;
      const found = await find(`group-${(lookups * 7_919) % groups}`);
      if (found !== hits) throw new Error(`${found} hits instead of ${hits}`);
    }
    const { user, system } = process.cpuUsage(from);
    return (user + system) / lookupsARound;
  };
  const rounds: Record<keyof EqualityCosts, number>[] = [];
  while (rounds.length < warmUpRounds + lookupRounds) {
    rounds.push({
      sqlite: await cpuUsOf(async (group) => lookup.all(group).length),
      keys: await cpuUsOf((group) => hitsOf(engine, inGroup(group), "index")),
      documents: await cpuUsOf((group) => documentsOf(engine, inGroup(group))),
    });
  }
  const warm = rounds.slice(warmUpRounds);
  const costOf = (way: keyof EqualityCosts): LookupCost => ({
    cpuUs: median(warm.map((round) => round[way])),
    ratio: median(warm.map((round) => round[way] / round.sqlite)),
  });
  return { sqlite: costOf("sqlite"), keys: costOf("keys"), documents: costOf("documents") };
}

export function inGroup(value: string): unknown {
  return { eq: { field: "/group", value } };
}

async function documentsOf({ queries }: Engine, selector: unknown): Promise<number> {
  let rows = 0;
  for await (const { doc } of await queries.documents({ selector, engine: "index" })) {
    if (doc instanceof Uint8Array) rows += 1;
  }
  return rows;
}
