/** What the index narrows, and what it must not, on one document with every kind of value. */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { compileSelector } from "../../../../src/features/query/lql/match/compile-selector.ts";
import { printPath } from "../../../../src/features/query/lql/path.ts";
import { checkSelector } from "../../../../src/features/query/lql/selector/check-selector.ts";
import { parseSelector } from "../../../../src/features/query/lql/selector/parse-selector.ts";
import { type QueryPlan, queryPlanOf } from "../../../../src/features/query/storage/query-plan.ts";
import { type IndexedStore, indexKinds } from "./indexed-store.ts";

const document = JSON.stringify({
  s: "Open",
  n: 10,
  b: true,
  z: null,
  e: "",
  tags: ["red", "Blue"],
  o: {},
  d: "2025-03-01",
  sql: "2025-03-01 10:00:00+02",
  t: "2025-03-01T23:30:00-05:00",
  ns: "12",
  list: [{ v: 1 }, { v: "two words" }],
  long: `${"x".repeat(100)}needle${"y".repeat(100)}`,
}).replace("{", '{"big":9007199254740993,');

/** Selectors that match by more than plain text equality. */
const found = [
  "/n=1e1",
  "/n='10'",
  "/n='10.00'",
  "/b=TRUE",
  "contains{field=/z}",
  "contains{f=/e,v=''}",
  "exists{/o}",
  "/tags/1=Blue",
  "icontains{f=/tags[],v=BLU}",
  "/ns>11",
  "/t=2025-03-01",
  "/sql=2025-03-01T08:00:00Z",
  "/sql<2025-03-01 08:01 UTC",
  "/d='2025-03-01T18:00:00Z'",
  "/t<2025-03-02T05:00:00Z",
  "date{f=/d,value=2025-03-01T18:00:00Z}",
  "/.../v=1",
  "/list[]/v='two words'",
  "contains{f=/long,v=NEEDLE,ic=t}",
  "contains{f=/long,v=xn}",
  `prefix{f=/long,v=${"x".repeat(80)}}`,
  `eq{f=/long,v=${"x".repeat(100)}needle${"y".repeat(100)}}`,
  "contains{f=/b,v=ru}",
  "contains{f=/n,v=0}",
  "prefix{f=/n,v=1}",
  "/big=9007199254740993",
  "/big>9007199254740992",
  "exists{/...}",
  "contains{f=/...}",
];

/** Selectors that the index rules out without reading the document. */
const refused = [
  "/s=closed",
  "/n=11",
  "/n>10.5",
  "/missing=1",
  "exists{/missing}",
  "exists{/z}",
  "/tags=red",
  "prefix{f=/s,v=pen}",
  "contains{f=/long,v=needles}",
  "/d=2025-03-09",
  "/t<2025-03-01T00:00:00Z",
  "in{f=/s,any=held|done}",
  "/list[]/v=3",
];

describe.each(Object.entries(indexKinds))("%s", (_kind, open) => {
  let indexed: IndexedStore;
  beforeAll(async () => {
    indexed = await open();
    await indexed.put("default:k", document);
    await indexed.index.flush("default");
  });
  afterAll(() => indexed.close());

  test.each(found)("a candidate for %s", async (text) => {
    const selector = checkSelector(parseSelector(text));
    const nowMs = indexed.clock.wallMs();
    expect(compileSelector(selector, { nowMs }).matches(Buffer.from(document))).toBe(true);
    expect(await indexed.candidates("default", selector)).toEqual(["k"]);
  });

  test.each(refused)("not a candidate for %s", async (text) => {
    const selector = checkSelector(parseSelector(text));
    expect(await indexed.candidates("default", selector)).toEqual([]);
  });
});

test.each<[string, unknown]>([
  ["", "all"],
  ["/a=1", "/a"],
  ["/a!=1", "all"],
  ["/a=1,/b!=2,/c>3", { every: ["/a", "/c"] }],
  ["or.exists{/a},or.exists{/b}", { some: ["/a", "/b"] }],
  ["or.exists{/a},or.not.exists{/b}", "all"],
  ["not.not.exists{/a}", "/a"],
  ["and.0.not.or.0.not.exists{/a},and.0.not.or.1.exists{/b}", "/a"],
  ["and.0.not.and.0.not.exists{/a},and.0.not.and.1.not.exists{/b}", { some: ["/a", "/b"] }],
])("%j is looked up by %j", (text, expected) => {
  const show = (plan: QueryPlan): unknown => {
    if (plan.kind === "lookup") return printPath(plan.path);
    return plan.kind === "all" ? "all" : { [plan.kind]: plan.of.map(show) };
  };
  expect(show(queryPlanOf(checkSelector(parseSelector(text)), 0))).toEqual(expected);
});
