/** Queries through an index. */
import { setImmediate } from "node:timers/promises";
import { until } from "../support/until.ts";
import { addQueueStates } from "./eligibility-cases.ts";
import { expect, type LockdFixture, test } from "./lockd-suite.ts";
import { Dataset, endsWithLastMatch, numbered } from "./query-cases.ts";

/** For stores with an index. */
export function indexCases(fixture: LockdFixture): void {
  test("a page that ends with the last match has no cursor, whatever else follows", async () => {
    await endsWithLastMatch(await Dataset.indexed(fixture));
  });

  test("pages follow the byte order of keys, which is not that of UTF-16", async () => {
    const dataset = await Dataset.indexed(fixture);
    const keys = ["z", "é", "\uff21", "😀"];
    for (const key of keys) await dataset.commit(key, { s: "x" });
    let page = await dataset.query("/s=x", { refresh: "wait_for", limit: 1 });
    const found = [...page.keys];
    while (page.cursor !== undefined) {
      page = await dataset.query("/s=x", { limit: 1, cursor: page.cursor });
      found.push(...page.keys);
    }
    expect(found).toEqual(keys);
  });

  test("a commit is found after refresh=wait_for, and after a flush", async () => {
    const dataset = await Dataset.indexed(fixture);
    await dataset.commit("a", { s: "x" });
    const waited = await dataset.query("/s=x", { refresh: "wait_for" });
    expect(waited.keys).toEqual(["a"]);
    expect(waited.metadata).toMatchObject({ engine: "index" });
    await dataset.commit("b", { s: "x" });
    const { namespace } = dataset;
    const flushed = await fixture.lockd.queries.flushIndex({ namespace, mode: "wait" });
    expect(flushed).toMatchObject({ namespace, mode: "wait", flushed: true, flushId: undefined });
    expect(await dataset.keys("/s=x")).toEqual(["a", "b"]);
  });

  test("flushes in the background", async ({ expect }) => {
    const dataset = await Dataset.indexed(fixture);
    await dataset.commit("a", { s: "x" });
    const { namespace } = dataset;
    const flush = () => fixture.lockd.queries.flushIndex({ namespace, mode: "async" });
    const first = await flush();
    expect(first).toMatchObject({ mode: "async", flushed: false, indexSeq: undefined });
    expect(first.flushId).toMatch(/^[0-9a-f-]{36}$/);
    await until(async () => expect(await dataset.keys("/s=x")).toEqual(["a"]));
  });

  test("an old value stops matching when the new one starts", async () => {
    const dataset = await Dataset.indexed(fixture);
    await dataset.commit("k", { s: "old" });
    expect(await dataset.keys("/s=old", { refresh: "wait_for" })).toEqual(["k"]);
    await dataset.commit("k", { s: "new" });
    // Whatever the index still says, the document is what counts.
    expect(await dataset.keys("/s=old")).toEqual([]);
    expect(await dataset.keys("/s=new", { refresh: "wait_for" })).toEqual(["k"]);
    expect(await dataset.keys("/s=old")).toEqual([]);
  });

  test("wait_for ends while somebody keeps writing", async () => {
    const dataset = await Dataset.indexed(fixture);
    await dataset.commit("k", { n: 0 });
    const writing = { on: true };
    const writer = (async () => {
      for (let n = 1; writing.on; n += 1) {
        await dataset.commit("k", { n });
        // In memory a commit uses only microtasks: yield, or nothing else would ever run.
        await setImmediate();
      }
    })();
    expect(await dataset.keys("exists{/n}", { refresh: "wait_for" })).toEqual(["k"]);
    writing.on = false;
    await writer;
  });

  test("removed and hidden keys are gone without a flush", async () => {
    const dataset = await Dataset.indexed(fixture);
    for (const key of ["hidden", "removed", "stays"]) await dataset.commit(key, { s: "x" });
    const all = ["hidden", "removed", "stays"];
    expect(await dataset.keys("/s=x", { refresh: "wait_for" })).toEqual(all);
    await dataset.hide("hidden", true);
    await dataset.remove("removed");
    expect(await dataset.keys("/s=x")).toEqual(["stays"]);
    expect(await dataset.keys()).toEqual(["stays"]);
  });

  test("messages, their states and dead letters are never shown", async () => {
    const dataset = await Dataset.indexed(fixture);
    await dataset.commit("doc", { n: 1 });
    await addQueueStates(dataset);
    expect(await dataset.keys("", { refresh: "wait_for" })).toEqual(["doc"]);
    expect(await dataset.keys("/n=1")).toEqual(["doc"]);
  });

  test("pages meet without gap or repetition", async ({ expect }) => {
    const dataset = await Dataset.indexed(fixture);
    const all = numbered(25);
    for (const key of all) await dataset.commit(key, { s: "x" });
    const first = await dataset.query("/s=x", { limit: 10, refresh: "wait_for" });
    const second = await dataset.query("/s=x", { limit: 10, cursor: first.cursor });
    const third = await dataset.query("/s=x", { limit: 10, cursor: second.cursor });
    expect([...first.keys, ...second.keys, ...third.keys]).toEqual(all);
    const foreign = dataset.query("", { cursor: "scanv1:YQ" });
    await expect(foreign).rejects.toMatchObject({ code: "invalid_cursor" });
  });
}
