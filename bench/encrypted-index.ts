/**
 * The index of an encrypted store beside that of a plaintext one, over the same documents:
 * `node bench/encrypted-index.ts [documents]`. Both run in this process, one step after the other.
 */
import { mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { Engine } from "../src/engine/engine.ts";
import { absentRecord, recordName } from "../src/engine/keys/key-record.ts";
import { encodeRecord } from "../src/engine/keys/record-codec.ts";
import { checkSelector } from "../src/features/query/lql/selector/check-selector.ts";
import { openIndex } from "../src/features/query/storage/open-index.ts";
import { SystemClock } from "../src/platform/clock.ts";
import { systemRandom } from "../src/platform/random.ts";
import type { BatchStep, Store } from "../src/ports/store.ts";
import { silentTelemetry } from "../src/ports/telemetry.ts";
import { openStore } from "../src/storage/open.ts";
import { TestCa } from "../test/support/certificates.ts";
import { documentOf, hits } from "./support/documents.ts";

const documents = Number(process.argv[2] ?? 100_000);
const root = mkdtempSync(path.join(tmpdir(), "lockd-bench-sealed-"));
// The engine's own timers keep no process alive.
const awake = setInterval(() => {}, 1_000);
const { pem } = await (await TestCa.make()).server();
const kinds = ["plaintext", "encrypted"] as const;
type Kind = (typeof kinds)[number];

async function open(kind: Kind, role: "server" | "inline") {
  const storeUrl = `disk://${path.join(root, kind)}`;
  const store = await openStore(storeUrl, {
    accessMode: role === "server" ? "exclusive" : "multi-process",
    encryption: { bundle: kind === "encrypted" ? pem : undefined },
  });
  const ports = { store, clock: new SystemClock(), telemetry: silentTelemetry };
  const index = openIndex({ ...ports, storeUrl, publishes: role === "server" });
  const engine = new Engine({
    ...ports,
    random: systemRandom(),
    index: () => index,
    defaultNamespace: "default",
    jsonBytesMax: 1024 * 1024,
    defaultTtlSeconds: 30,
    maxTtlSeconds: 1800,
    acquireBlockSeconds: 60,
  });
  return { store, index, engine };
}

/** Each version has other documents under the same keys. */
async function putDocuments(store: Store, count: number, version: number): Promise<void> {
  const steps: BatchStep[] = [];
  for (let n = 0; n < count; n += 1) {
    const bytes = Buffer.from(documentOf(n + version - 1));
    const etag = `${n}-${version}`.padStart(64, "0");
    const state = { etag, size: bytes.length, location: { kind: "inline" as const, bytes } };
    const record = { ...absentRecord, version, fencingToken: version, updatedAtMs: 1_000, state };
    const name = recordName("default", `key-${n.toString().padStart(8, "0")}`);
    steps.push({ kind: "put", name, bytes: encodeRecord(record, etag), when: { kind: "any" } });
    if (steps.length === 200 || n === count - 1) await store.apply(steps.splice(0));
  }
}

/** Milliseconds on the clock and of CPU, of all threads. */
async function timed(run: () => Promise<unknown>): Promise<{ ms: number; cpuMs: number }> {
  const from = performance.now();
  const cpu = process.cpuUsage();
  await run();
  const { user, system } = process.cpuUsage(cpu);
  return { ms: performance.now() - from, cpuMs: (user + system) / 1000 };
}

const rounded = (value: number): string =>
  value.toLocaleString("en", { maximumSignificantDigits: 3 });
const both = ({ ms, cpuMs }: { ms: number; cpuMs: number }, factor = 1): string =>
  `${rounded(ms * factor)} (${rounded(cpuMs * factor)})`;
const at = (values: readonly number[], share: number): number =>
  values.toSorted((one, other) => one - other)[Math.floor((values.length - 1) * share)] ?? 0;
const mebibytes = (bytes: number): string => rounded(bytes / 1024 / 1024);

async function row(name: string, measure: (kind: Kind) => Promise<string>): Promise<void> {
  console.log(`| ${name} | ${await measure("plaintext")} | ${await measure("encrypted")} |`);
}

let lookups = 0;
function nextGroup() {
  lookups += 1;
  return { eq: { field: "/group", value: `group-${(lookups * 7_919) % (documents / hits)}` } };
}

console.log(`| ${documents} documents; time (CPU) | plaintext | encrypted |\n|---|--:|--:|`);
await row("first indexing, µs a document", async (kind) => {
  const { store, index, engine } = await open(kind, "inline");
  await engine.queries.setNamespaceConfig({ query: { fallbackEngine: "scan" } });
  await putDocuments(store, documents, 1);
  const taken = await timed(() => index.flush("default").then(() => index.close()));
  await engine.close();
  return both(taken, 1000 / documents);
});
await row("index files, MiB", async (kind) => {
  const indexDirectory = path.join(root, kind, "index");
  const sizes = readdirSync(indexDirectory).map(
    (name) => statSync(path.join(indexDirectory, name)).size,
  );
  return mebibytes(sizes.reduce((sum, size) => sum + size, 0));
});

const inlineQueries = {
  "20 hits": () => ({ selector: nextGroup(), refresh: "wait_for" }),
  "20 hits by a scan": () => ({ selector: nextGroup(), engine: "scan" }),
  "a page of a broad query": () => ({
    selector: { eq: { field: "/status", value: "open" } },
    refresh: "wait_for",
  }),
};
for (const [name, request] of Object.entries(inlineQueries)) {
  await row(`inline, from open to close, ${name}, ms`, async (kind) => {
    const once = async (): Promise<void> => {
      const { engine } = await open(kind, "inline");
      await engine.queries.keys(request());
      await engine.close();
    };
    const runs = [await timed(once), await timed(once), await timed(once)];
    return both(runs.sort((one, other) => one.ms - other.ms)[1] ?? { ms: 0, cpuMs: 0 });
  });
}

const servers = new Map<Kind, Awaited<ReturnType<typeof open>>>();
const server = (kind: Kind) => servers.get(kind) ?? process.exit(1);
await row("server start until the index answers, ms; memory, MiB", async (kind) => {
  const before = process.memoryUsage.rss();
  const taken = await timed(async () => {
    servers.set(kind, await open(kind, "server"));
    await server(kind).index.flush("default");
  });
  return `${both(taken)}; ${mebibytes(process.memoryUsage.rss() - before)}`;
});

type Ask = (open: ReturnType<typeof server>) => Promise<unknown>;
const query =
  (selector: () => unknown): Ask =>
  ({ engine }) =>
    engine.queries.keys({ selector: selector(), limit: 1_000 });
const lookup: Ask = ({ index }) => {
  const selector = checkSelector(nextGroup());
  return index.candidates({ namespace: "default", selector, after: undefined, limit: 128 });
};
const queries: readonly (readonly [string, Ask, number])[] = [
  ["equality, the lookup alone", lookup, 100],
  ["equality, 20 hits", query(nextGroup), 100],
  ["range, 1 %", query(() => ({ range: { field: "/score", gte: 50_000, lt: 51_000 } })), 1],
  ["prefix, 1 %", query(() => ({ prefix: { field: "/region", value: "region-42/" } })), 1],
  ["contains, 1 %", query(() => ({ icontains: { field: "/note", value: "NEEDLE-IN" } })), 1],
];
for (const [name, ask, times] of queries) {
  const rounds = { plaintext: [], encrypted: [] } as Record<Kind, { ms: number; cpuMs: number }[]>;
  // Interleaved, so that noise on the machine affects both alike.
  for (let round = 0; round < 30; round += 1) {
    for (const kind of kinds) {
      const run = async (): Promise<void> => {
        for (let n = 0; n < times; n += 1) await ask(server(kind));
      };
      rounds[kind].push(await timed(run));
    }
  }
  await row(`${name}, µs`, async (kind) => {
    const median = (of: "ms" | "cpuMs") =>
      at(
        rounds[kind].map((taken) => taken[of]),
        0.5,
      );
    return both({ ms: median("ms"), cpuMs: median("cpuMs") }, 1000 / times);
  });
}

const updates = Math.min(documents, 20_000);
await row(`equality while ${updates} updates are indexed, ms: median, p99, max`, async (kind) => {
  const { store, index, engine } = server(kind);
  await putDocuments(store, updates, 2);
  let isIndexing = true;
  const indexing = index.flush("default").finally(() => {
    isIndexing = false;
  });
  const taken: number[] = [];
  while (isIndexing) {
    taken.push((await timed(() => engine.queries.keys({ selector: nextGroup() }))).ms);
    await new Promise((resolve) => setTimeout(resolve, 2));
  }
  await indexing;
  return [0.5, 0.99, 1].map((share) => rounded(at(taken, share))).join(", ");
});
await row("server stop, ms", async (kind) => both(await timed(() => server(kind).engine.close())));

rmSync(root, { recursive: true });
clearInterval(awake);
