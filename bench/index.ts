/**
 * The query index on disk:// beside SQLite's own index on an expression over the same documents,
 * and beside a scan, both through an engine: `node bench/index.ts [documents]`. What indexing costs
 * writers is measured by index-writers.ts.
 */
import { statSync } from "node:fs";
import { indexFile, indexNumbers } from "../src/features/query/storage/index-files.ts";
import { hits } from "./support/documents.ts";
import {
  equalityCosts,
  hitsOf,
  type IndexedDocuments,
  inGroup,
  withDocuments,
} from "./support/indexed-documents.ts";
import { median } from "./support/median.ts";

const row = (...cells: (string | number)[]): void => console.log(`| ${cells.join(" | ")} |`);
const rounded = (value: number): string => value.toLocaleString("en", { maximumFractionDigits: 1 });

/** Median microseconds of a call. */
async function microseconds(run: () => Promise<number>, times: number): Promise<number> {
  const taken: number[] = [];
  for (let at = 0; at < times; at += 1) {
    const from = performance.now();
    await run();
    taken.push((performance.now() - from) * 1000);
  }
  return median(taken);
}

async function showIndexing({ directory, documents, index }: IndexedDocuments): Promise<void> {
  const cpuBefore = process.cpuUsage();
  const from = performance.now();
  await index.flush("default");
  const seconds = (performance.now() - from) / 1000;
  const { user, system } = process.cpuUsage(cpuBefore);
  const { size } = statSync(indexFile(directory, indexNumbers(directory)[0] ?? 0));
  console.log(
    `indexed ${documents} documents of 1 KB: ${rounded((user + system) / documents)} µs CPU and ` +
      `${rounded(size / documents)} bytes each, ${rounded(documents / seconds)} a second`,
  );
}

async function showAgainstScan({ documents, engine }: IndexedDocuments): Promise<void> {
  const queries = {
    "equality, 20 hits": inGroup(`group-${Math.floor(documents / hits / 2)}`),
    "range, 1 %": { range: { field: "/score", gte: 50_000, lt: 51_000 } },
    "prefix, 1 %": { prefix: { field: "/region", value: "region-42/" } },
    "contains, 1 %": { icontains: { field: "/note", value: "NEEDLE-IN" } },
  };
  row("query", "hits", "index µs", "scan µs", "scan / index");
  row("---", "--:", "--:", "--:", "--:");
  for (const [name, selector] of Object.entries(queries)) {
    const lookUp = (): Promise<number> => hitsOf(engine, selector, "index");
    const scan = (): Promise<number> => hitsOf(engine, selector, "scan");
    const byIndex = await lookUp();
    const byScan = await scan();
    if (byIndex !== byScan) throw new Error(`${name}: ${byIndex} by index, ${byScan} by scan`);
    const indexUs = await microseconds(lookUp, byIndex > hits ? 100 : 2_000);
    const scanUs = await microseconds(scan, 3);
    row(name, byIndex, rounded(indexUs), rounded(scanUs), rounded(scanUs / indexUs));
  }
}

async function showAgainstSqlite(indexed: IndexedDocuments): Promise<void> {
  const { sqlite, keys, documents } = await equalityCosts(indexed);
  const ways = {
    "SQLite's expression index, key, version, document": sqlite,
    "lockd, keys": keys,
    "lockd, key, version, document": documents,
  };
  row("equality, another group each time", "CPU µs", "ratio of each round, median");
  row("---", "--:", "--:");
  for (const [name, { cpuUs, ratio }] of Object.entries(ways)) {
    row(name, rounded(cpuUs), ratio.toFixed(2));
  }
}

await withDocuments(Number(process.argv[2] ?? 100_000), async (indexed) => {
  await showIndexing(indexed);
  await showAgainstScan(indexed);
  await showAgainstSqlite(indexed);
});
