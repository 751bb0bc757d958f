/** Selector semantics on stored documents: the results must not depend on the query engine. */
import type { QueryRequest } from "../../src/api/queries.ts";
import { documentD, matchingCases, tableOfD } from "../features/query/lql/matching-tables.ts";
import { expect, type LockdFixture, test } from "./lockd-suite.ts";
import { Dataset } from "./query-cases.ts";

const questions = [
  ...tableOfD.map(([text, answer]) => ({ text, document: documentD, answer })),
  ...matchingCases.map(([text, document, answer]) => ({ text, document, answer })),
];

const documents = [...new Set(questions.map(({ document }) => document)), "[1,2]", "null"];

const both = { eq: { field: "/a", value: 1 }, or: [{ exists: "/b" }, { exists: "/nowhere" }] };
const blue = { icontains: { field: "/tags[]", value: "BLU", ignoreCase: false } };

/** Runs every selector against one dataset; the first query brings an index up to date. */
async function askAll(dataset: Dataset, first: QueryRequest): Promise<void> {
  const hour = 3_600_000;
  for (const [at, document] of documents.entries()) await dataset.commit(`d${at}`, document);
  await dataset.commit("soon", { when: new Date(Date.now() + hour).toISOString() });
  await dataset.commit("past", { when: new Date(Date.now() - hour).toISOString() });
  expect(await dataset.keys("", first)).toHaveLength(documents.length + 2);
  for (const { text, document, answer } of questions) {
    const key = `d${documents.indexOf(document)}`;
    const found = await dataset.keys(text, { limit: 1_000 });
    expect(found.includes(key), `${text} on ${document}`).toBe(answer);
    for (const array of ["[1,2]", "null"]) {
      expect(found, text).not.toContain(`d${documents.indexOf(array)}`);
    }
  }
  expect(await dataset.keys("date{f=/when,since=now}")).toEqual(["soon"]);
  const keysMatching = async (selector: unknown) =>
    (await dataset.lockd.queries.keys({ namespace: dataset.namespace, selector })).keys;
  const keyOf = (document: string) => `d${documents.indexOf(document)}`;
  expect(await keysMatching(both)).toEqual([keyOf('{"a":1,"b":1}'), keyOf('{"a":1,"b":3}')].sort());
  expect(await keysMatching(blue)).toEqual([keyOf(documentD)]);
}

export function selectorCases(fixture: LockdFixture): void {
  test("by scan", async () => {
    await askAll(await Dataset.scanned(fixture), {});
  });
}

/** For stores with an index. */
export function indexedSelectorCases(fixture: LockdFixture): void {
  test("by index", async () => {
    await askAll(await Dataset.indexed(fixture), { refresh: "wait_for" });
  });
}
