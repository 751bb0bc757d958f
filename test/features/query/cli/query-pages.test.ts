/** What `lockd query` makes of pages, of times that it cannot read, and of half characters. */
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { collectOut } from "../../../../src/cli/output/output.ts";
import { printState } from "../../../../src/cli/state/state-format.ts";
import { recordName } from "../../../../src/engine/keys/key-record.ts";
import { writeRows } from "../../../../src/features/query/cli/query.ts";
import { oddTimeNote } from "../../../../src/features/query/client/odd-times.ts";
import { QueryPages } from "../../../../src/features/query/client/query-pages.ts";
import { parseSelector } from "../../../../src/features/query/lql/selector/parse-selector.ts";
import { testEngine } from "../../../support/test-engine.ts";

const { engine, store } = testEngine();
const { queries } = engine;
const keys = Array.from({ length: 1_003 }, (_, n) => `k${1_000 + n}`);

async function save(namespace: string, key: string, document: unknown): Promise<void> {
  const lease = { ...(await engine.acquire({ namespace, key, owner: "w" })), namespace, key };
  await engine.update(lease, Buffer.from(JSON.stringify(document)));
  await engine.release(lease);
}

beforeAll(() => Promise.all(keys.map((key) => save("default", key, {}))));
afterAll(() => engine.close());

test.each([Number.POSITIVE_INFINITY, 1_001])("%d rows at most span pages", async (rowsMax) => {
  const wanted = keys.slice(0, rowsMax);
  const ofKeys = new QueryPages(queries, {}, rowsMax, {});
  const ofRows = new QueryPages(queries, {}, rowsMax, {});
  expect((await Array.fromAsync(ofKeys.keys())).flat()).toEqual(wanted);
  expect(await Array.fromAsync(ofRows.documents(), ({ key }) => key)).toEqual(wanted);
  expect(ofRows.end?.metadata.query_candidates_matched).toBe(String(wanted.length));
  expect(ofRows.end?.cursor === undefined).toBe(wanted.length === keys.length);
});

test("the end of a query reports damaged documents", async () => {
  const namespace = "damaged";
  await save(namespace, "a", {});
  expect((await queries.keys({ namespace })).metadata.query_documents_unreadable).toBeUndefined();
  const name = recordName(namespace as never, "a");
  const stored = store.objects.get(name);
  if (stored !== undefined) store.objects.set(name, { ...stored, bytes: Buffer.from("damaged") });
  expect((await queries.keys({ namespace })).metadata.query_documents_unreadable).toBe("1");
});

test("a value that is compared with a time but is none is named", async () => {
  const namespace = "times";
  await save(namespace, "a", { good: "2025-03-01 10:00:00", de: "2025-03-01", unix: 1740823200 });
  await save(namespace, "b", { good: "never", de: "01.03.2025", unix: 1740823201 });
  vi.spyOn(AbortSignal, "timeout").mockReturnValue(new AbortController().signal);
  const noteOf = (lql: string) =>
    oddTimeNote(queries, { namespace, selector: parseSelector(lql) }, {});
  expect(await noteOf("/good>2025-01-01, /unix>5, /de=x")).toBeUndefined();
  expect(await noteOf("/good>2025-01-01, /de=2025-03-01")).toMatch(/^\/de of b is not compared/);
  expect(await noteOf("not.date{f=/unix,since=today}")).toMatch(/^\/unix of a and others /);
});

test("half a character is printed as it is stored", async () => {
  const namespace = "halves";
  const key = "a";
  await save(namespace, key, "\ud83e");
  const rows = new QueryPages(queries, { namespace }, 1, {}).documents();
  const target = { file: undefined, directory: undefined, rows: false };
  expect(await collectOut(() => writeRows(rows, target))).toBe('"\\ud83e"\n');
  const state = await engine.get({ namespace, key, public: true });
  const print = async () => void (await printState(state, { file: undefined, type: "json" }));
  const printed = await collectOut(print);
  expect(printed).toBe('"\\ud83e"\n');
});
