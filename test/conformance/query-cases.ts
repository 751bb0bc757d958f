/** Queries and namespace configuration. */
import { randomBytes } from "node:crypto";
import type { LeaseAddress } from "../../src/api/keys.ts";
import type { Lockd } from "../../src/api/lockd.ts";
import type { DocumentRow, QueryKeys, QueryRequest } from "../../src/api/queries.ts";
import { parseSelector } from "../../src/features/query/lql/selector/parse-selector.ts";
import { addressOf, bytesOf, expect, json, type LockdFixture, test } from "./lockd-suite.ts";

/** The documents of one test case, in a namespace of their own that is searched by scanning. */
export class Dataset {
  readonly namespace = `ns-${randomBytes(6).toString("hex")}`;
  readonly lockd: Lockd;

  private constructor(lockd: Lockd) {
    this.lockd = lockd;
  }

  static async scanned({ lockd }: LockdFixture): Promise<Dataset> {
    const dataset = new Dataset(lockd);
    await dataset.configure("scan", "none");
    return dataset;
  }

  static async indexed({ lockd }: LockdFixture): Promise<Dataset> {
    const dataset = new Dataset(lockd);
    await dataset.configure("index", "none");
    return dataset;
  }

  async configure(preferredEngine: string, fallbackEngine: string): Promise<void> {
    const { namespace } = this;
    await this.lockd.queries.setNamespaceConfig({
      namespace,
      query: { preferredEngine, fallbackEngine },
    });
  }

  async lease(key: string): Promise<LeaseAddress> {
    const { namespace } = this;
    const request = { namespace, key, owner: "w", ttlSeconds: 600, blockSeconds: -1 };
    return addressOf(await this.lockd.acquire(request));
  }

  async commit(key: string, value: unknown): Promise<void> {
    const lease = await this.lease(key);
    await this.lockd.update({ ...lease, release: "commit" }, json(value));
  }

  async hide(key: string, queryHidden: boolean): Promise<void> {
    const lease = await this.lease(key);
    await this.lockd.updateMetadata({ ...lease, queryHidden });
    await this.lockd.release(lease);
  }

  async remove(key: string): Promise<void> {
    const lease = await this.lease(key);
    await this.lockd.remove(lease);
    await this.lockd.release(lease);
  }

  query(text = "", request: QueryRequest = {}): Promise<QueryKeys> {
    const selector = parseSelector(text);
    return this.lockd.queries.keys({ namespace: this.namespace, selector, ...request });
  }

  async keys(text = "", request: QueryRequest = {}): Promise<readonly string[]> {
    return (await this.query(text, request)).keys;
  }

  async rows(text = "", request: QueryRequest = {}) {
    const { namespace } = this;
    const selector = parseSelector(text);
    const documents = await this.lockd.queries.documents({ namespace, selector, ...request });
    const rows: (Omit<DocumentRow, "doc"> & { readonly doc: string })[] = [];
    expect(documents.end).toBeUndefined();
    for await (const row of documents) {
      rows.push({ ...row, doc: (await bytesOf(row.doc)).toString() });
    }
    return { rows, end: documents.end };
  }
}

export function numbered(count: number): string[] {
  return Array.from({ length: count }, (_, i) => `k${String(i).padStart(4, "0")}`);
}

const longText = "x".repeat(300_000);

export function queryCases(fixture: LockdFixture): void {
  test("all published keys in order; no match is an empty list", async () => {
    const dataset = await Dataset.scanned(fixture);
    for (const key of ["b", "a/z", "a", "a-b", "a.b"]) await dataset.commit(key, { key });
    const all = await dataset.query();
    expect(all.keys).toEqual(["a", "a-b", "a.b", "a/z", "b"]);
    expect(all.namespace).toBe(dataset.namespace);
    expect(all.cursor).toBeUndefined();
    expect(all.metadata).toMatchObject({ engine: "scan", query_candidates_seen: "5" });
    expect(await dataset.keys("/key=nowhere")).toEqual([]);
    expect(await dataset.keys("/key=a")).toEqual(["a"]);
  });

  test("no match gives an empty stream of documents", async () => {
    const dataset = await Dataset.scanned(fixture);
    await dataset.commit("k", { n: 1 });
    const { rows, end } = await dataset.rows("/n=2");
    expect(rows).toEqual([]);
    expect(end).toMatchObject({ cursor: undefined, metadata: { query_candidates_seen: "1" } });
  });

  test("whole documents with their versions, byte for byte", async () => {
    const dataset = await Dataset.scanned(fixture);
    const exact = '{"n":1.10,"big":9007199254740993,"s":"\\u00e9}\\n","t":"é}"}';
    await dataset.commit("exact", exact);
    await dataset.commit("list", "[1,2]");
    await dataset.commit("exact", exact);
    const { rows } = await dataset.rows();
    const { namespace } = dataset;
    expect(rows).toEqual([
      { namespace, key: "exact", version: 2, doc: exact },
      { namespace, key: "list", version: 1, doc: "[1,2]" },
    ]);
  });

  test("long documents are matched and streamed like short ones", async () => {
    const dataset = await Dataset.scanned(fixture);
    const long = JSON.stringify({ text: longText, n: 7, end: "}\n" });
    for (const key of ["a", "b", "c"]) await dataset.commit(key, key === "b" ? { n: 7 } : long);
    expect(await dataset.keys("/n=7")).toEqual(["a", "b", "c"]);
    expect(await dataset.keys(`/n=7,/text!=""`)).toEqual(["a", "b", "c"]);
    const { rows, end } = await dataset.rows("/n=7");
    expect(rows.map(({ key, doc }) => [key, doc.length])).toEqual([
      ["a", long.length],
      ["b", 7],
      ["c", long.length],
    ]);
    expect(rows[2]?.doc === long).toBe(true);
    expect(end?.cursor).toBeUndefined();
  });

  test("rows whose documents are not read are passed over", async () => {
    const dataset = await Dataset.scanned(fixture);
    const long = JSON.stringify({ text: longText });
    for (const key of ["a", "b", "c", "d"]) await dataset.commit(key, long);
    const { namespace } = dataset;
    const documents = await fixture.lockd.queries.documents({ namespace });
    const seen: string[] = [];
    for await (const row of documents) {
      seen.push(row.key);
      if (row.key === "b") expect((await bytesOf(row.doc)).toString() === long).toBe(true);
    }
    expect(seen).toEqual(["a", "b", "c", "d"]);
    const left = await fixture.lockd.queries.documents({ namespace });
    for await (const row of left) if (row.key === "b") break;
    await left.close();
    expect(left.end).toBeUndefined();
  });

  test("pages of 100, 100 and 50, nothing twice, the last without a cursor", async () => {
    const dataset = await Dataset.scanned(fixture);
    const all = numbered(250);
    // Concurrent commits share their writes, which saves minutes on a slow store.
    for (let at = 0; at < all.length; at += 10) {
      await Promise.all(all.slice(at, at + 10).map((key) => dataset.commit(key, { key })));
    }
    const pages: (readonly string[])[] = [];
    let cursor: string | undefined;
    do {
      const page = await dataset.query("", { limit: 100, cursor });
      pages.push(page.keys);
      cursor = page.cursor;
    } while (cursor !== undefined);
    expect(pages.map((page) => page.length)).toEqual([100, 100, 50]);
    expect(pages.flat()).toEqual(all);
    const exact = await dataset.query("", { limit: 250 });
    expect([exact.keys.length, exact.cursor]).toEqual([250, undefined]);
    const { rows, end } = await dataset.rows("", { limit: 100 });
    const next = await dataset.rows("", { limit: 200, cursor: end?.cursor });
    expect([...rows, ...next.rows].map(({ key }) => key)).toEqual(all);
    expect(next.end?.cursor).toBeUndefined();
    expect((await dataset.keys("", { limit: 0 })).length).toBe(100);
    expect((await dataset.keys("", { limit: -1 })).length).toBe(100);
    expect((await dataset.keys("", { limit: 5000 })).length).toBe(250);
  });

  test("a key that is hidden or never published does not make a page look unfinished", async () => {
    const dataset = await Dataset.scanned(fixture);
    for (const key of ["a", "b", "z"]) await dataset.commit(key, {});
    await dataset.hide("z", true);
    await dataset.lease("y");
    expect(await dataset.query("", { limit: 2 })).toMatchObject({
      keys: ["a", "b"],
      cursor: undefined,
    });
  });

  test("a page that ends with the last match has no cursor, whatever else follows", async () => {
    const dataset = await Dataset.scanned(fixture);
    await endsWithLastMatch(dataset);
  });

  test("cursors that are damaged or from another engine are rejected", async ({ expect }) => {
    const dataset = await Dataset.scanned(fixture);
    for (const cursor of [
      "garbage",
      "scanv1:",
      "scanv1:!!",
      "scanv1:AQ",
      "indexv1:YQ",
      `scanv1:${Buffer.from("../x").toString("base64url")}`,
    ]) {
      await expect(dataset.query("", { cursor })).rejects.toMatchObject({ code: "invalid_cursor" });
    }
    await expect(dataset.query("", { cursor: "scanv1:YQ" })).resolves.toMatchObject({ keys: [] });
  });

  test("mistakes are reported in a fixed order", async ({ expect }) => {
    const { namespace } = await Dataset.scanned(fixture);
    const ask = (request: QueryRequest) => fixture.lockd.queries.keys({ namespace, ...request });
    const wrong: QueryRequest = {
      selector: { eq: { field: "x" } },
      namespace: ".txns",
      fields: [1],
      engine: "x",
      returnMode: "rows",
      refresh: "now",
      cursor: "garbage",
    };
    const right: QueryRequest = {
      selector: {},
      namespace,
      fields: { a: 1 },
      engine: "scan",
      returnMode: "keys",
      refresh: "wait_for",
      cursor: "",
    };
    const order = [
      ["selector", "invalid_selector"],
      ["namespace", "invalid_namespace"],
      ["fields", "invalid_fields"],
      ["engine", "invalid_engine"],
      ["returnMode", "invalid_return"],
      ["refresh", "invalid_refresh"],
      ["cursor", "invalid_cursor"],
    ] as const;
    let request = { ...wrong };
    for (const [field, code] of order) {
      await expect(ask(request)).rejects.toMatchObject({ code });
      request = { ...request, [field]: right[field] };
    }
    await expect(ask(request)).resolves.toMatchObject({ keys: [] });
  });

  test("engines that the namespace does not allow are rejected", async ({ expect }) => {
    const dataset = await Dataset.scanned(fixture);
    const unavailable = { code: "query_engine_unavailable", status: 400 };
    await expect(dataset.query("", { engine: "index" })).rejects.toMatchObject(unavailable);
    await dataset.configure("index", "none");
    await expect(dataset.query("", { engine: "scan" })).rejects.toMatchObject(unavailable);
    const documents = fixture.lockd.queries.documents({
      namespace: dataset.namespace,
      engine: "scan",
    });
    await expect(documents).rejects.toMatchObject(unavailable);
    await dataset.configure("index", "scan");
    expect(await dataset.keys("", { engine: "scan" })).toEqual([]);
  });
}

export function namespaceCases(fixture: LockdFixture): void {
  const fresh = (): string => `cfg-${randomBytes(6).toString("hex")}`;

  test("configuration with and without a condition", async ({ expect }) => {
    const { queries } = fixture.lockd;
    const namespace = fresh();
    const defaults = await queries.namespaceConfig({ namespace });
    expect(defaults).toMatchObject({ namespace, fallbackEngine: "none", etag: undefined });
    const query = { preferredEngine: " SCAN " };
    const early = queries.setNamespaceConfig({ namespace, query, ifMatch: "x" });
    await expect(early).rejects.toMatchObject({ code: "namespace_config_conflict" });
    const first = await queries.setNamespaceConfig({ namespace, query });
    expect(first).toMatchObject({ preferredEngine: "scan", fallbackEngine: "none" });
    expect(first.etag).toBeTruthy();
    expect(await queries.namespaceConfig({ namespace })).toEqual(first);
    const second = await queries.setNamespaceConfig({
      namespace,
      query: { preferredEngine: "", fallbackEngine: "scan" },
      ifMatch: `"${first.etag}"`,
    });
    expect(second).toMatchObject({ preferredEngine: "scan", fallbackEngine: "scan" });
    expect(second.etag).not.toBe(first.etag);
    const stale = queries.setNamespaceConfig({ namespace, query: {}, ifMatch: first.etag });
    await expect(stale).rejects.toMatchObject({ code: "namespace_config_conflict", status: 409 });
  });

  test("of two changes on one etag, one wins", async () => {
    const { queries } = fixture.lockd;
    const namespace = fresh();
    const { etag } = await queries.setNamespaceConfig({ namespace, query: {} });
    const change = (fallbackEngine: string) =>
      queries.setNamespaceConfig({ namespace, query: { fallbackEngine }, ifMatch: etag });
    const results = await Promise.allSettled([change("scan"), change("none"), change("scan")]);
    expect(results.filter(({ status }) => status === "fulfilled")).toHaveLength(1);
  });

  test("invalid configurations are rejected", async ({ expect }) => {
    const { queries } = fixture.lockd;
    const namespace = fresh();
    const invalid = { code: "invalid_namespace_request", status: 400 };
    for (const query of [undefined, { preferredEngine: "x" }, { fallbackEngine: "index" }]) {
      const change = queries.setNamespaceConfig({ namespace, query });
      await expect(change).rejects.toMatchObject(invalid);
    }
    const reserved = queries.setNamespaceConfig({ namespace: ".txns", query: {} });
    await expect(reserved).rejects.toMatchObject({ code: "invalid_namespace" });
    expect((await queries.namespaceConfig({ namespace })).etag).toBeUndefined();
  });

  test("a change of the engine holds for the next query on this node", async ({ expect }) => {
    const dataset = await Dataset.scanned(fixture);
    await dataset.commit("k", {});
    expect((await dataset.query()).metadata).toMatchObject({ engine: "scan" });
    await dataset.configure("index", "none");
    const refused = dataset.query("", { engine: "scan" });
    await expect(refused).rejects.toMatchObject({ code: "query_engine_unavailable" });
    await dataset.configure("scan", "none");
    expect((await dataset.query()).metadata).toMatchObject({ engine: "scan" });
  });

  test("flush modes, and a store that may have no index", async ({ expect }) => {
    const { queries } = fixture.lockd;
    const namespace = fresh();
    const later = queries.flushIndex({ namespace, mode: "later" });
    await expect(later).rejects.toMatchObject({ code: "invalid_mode" });
    const reserved = queries.flushIndex({ namespace: ".ha", mode: "later" });
    await expect(reserved).rejects.toMatchObject({ code: "invalid_namespace" });
  });
}

/** Matches with other documents between and after them; one is too large to be stored inline. */
export async function endsWithLastMatch(dataset: Dataset): Promise<void> {
  for (const key of ["a", "c"]) await dataset.commit(key, { wanted: true });
  await dataset.commit("e", { wanted: true, long: "x".repeat(20_000) });
  for (const key of ["b", "d", "f", "g"]) await dataset.commit(key, { wanted: false });
  const keys = ["a", "c", "e"];
  for (const limit of [2, 3, 4]) {
    const shown = keys.slice(0, limit);
    const isCut = limit < keys.length;
    const page = await dataset.query("/wanted=true", { limit, refresh: "wait_for" });
    expect([page.keys, page.cursor !== undefined]).toEqual([shown, isCut]);
    expect(page.metadata).toMatchObject({ query_candidates_matched: String(shown.length) });
    const { rows, end } = await dataset.rows("/wanted=true", { limit, refresh: "wait_for" });
    expect([rows.map(({ key }) => key), end?.cursor !== undefined]).toEqual([shown, isCut]);
  }
}
