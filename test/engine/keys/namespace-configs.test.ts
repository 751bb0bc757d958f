/** Namespace configurations, above all writes with an unknown outcome. */
import { describe, expect, test } from "vitest";
import { systemRandom } from "../../../src/platform/random.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

const scan = { query: { preferredEngine: "scan" } };

describe("a configuration", () => {
  test("whose response was lost is found to have been written, once", async () => {
    const { engine, store } = testEngine();
    store.scripts.push({ kind: "lose-response" });
    const written = await engine.queries.setNamespaceConfig(scan);
    expect(store.applies).toBe(1);
    expect(await engine.queries.namespaceConfig({})).toEqual(written);
  });

  test("whose request was lost is written again", async () => {
    const { engine, store } = testEngine();
    store.scripts.push({ kind: "lose-request" });
    await engine.queries.setNamespaceConfig(scan);
    expect(store.applies).toBe(2);
  });

  test("that lands late, after its retry, is applied once", async () => {
    const { engine, store } = testEngine();
    store.scripts.push({ kind: "land-late" });
    const written = await engine.queries.setNamespaceConfig(scan);
    expect(await engine.queries.namespaceConfig({})).toEqual(written);
  });

  test("with a condition, lost and then overwritten, has an unknown outcome", async () => {
    const { engine, store } = testEngine({ store: new ScriptedStore({ exclusive: false }) });
    const rival = testEngine({ store, random: systemRandom() }).engine;
    const { etag } = await engine.queries.setNamespaceConfig(scan);
    store.scripts.push({ kind: "lose-response" });
    const get = store.get.bind(store);
    let reads = 0;
    store.get = async (name) => {
      reads += 1;
      if (reads === 2)
        await rival.queries.setNamespaceConfig({ query: { fallbackEngine: "scan" } });
      return get(name);
    };
    const change = engine.queries.setNamespaceConfig({ ...scan, ifMatch: etag });
    await expect(change).rejects.toMatchObject({ code: "store_unavailable", outcomeUnknown: true });
  });

  test("without a condition goes on top of a rival's", async () => {
    const { engine, store } = testEngine({ store: new ScriptedStore({ exclusive: false }) });
    const rival = testEngine({ store, random: systemRandom() }).engine;
    store.scripts.push({
      kind: "after",
      rival: () => rival.queries.setNamespaceConfig({ query: { fallbackEngine: "scan" } }),
    });
    const written = await engine.queries.setNamespaceConfig(scan);
    expect(written).toMatchObject({ preferredEngine: "scan", fallbackEngine: "scan" });
  });

  test("written by another node takes effect at once", async () => {
    const store = new ScriptedStore({ exclusive: false });
    const { engine } = testEngine({ store, queryEngineDefault: "scan" });
    const other = testEngine({ store }).engine;
    await engine.queries.keys({});
    await other.queries.setNamespaceConfig({ query: { preferredEngine: "index" } });
    const refused = engine.queries.keys({});
    await expect(refused).rejects.toMatchObject({ code: "query_engine_unavailable" });
  });

  test("of an invalid namespace rejects instead of throwing synchronously", async () => {
    const { queries } = testEngine().engine;
    const refused = queries.namespaceConfig({ namespace: "no good!" }).catch(String);
    expect(await refused).toContain("invalid_namespace");
  });

  test("damaged or of a later format is refused, not overwritten", async () => {
    for (const text of ["{", '{"v":2}', '{"v":1,"etag":"x","preferredEngine":"tree"}']) {
      const { engine, store } = testEngine();
      await store.apply([
        { kind: "put", name: "n/default", bytes: Buffer.from(text), when: { kind: "any" } },
      ]);
      const corrupt = { code: "store_corrupt" };
      await expect(engine.queries.keys({})).rejects.toMatchObject(corrupt);
      await expect(engine.queries.setNamespaceConfig(scan)).rejects.toMatchObject(corrupt);
      expect(store.objects.get("n/default")?.bytes.toString()).toBe(text);
    }
  });

  test("the default prefers an index where there is one", async () => {
    const { engine, store } = testEngine();
    expect(await engine.queries.namespaceConfig({})).toMatchObject({ preferredEngine: "scan" });
    const { NaiveIndex } = await import("../../support/naive-index.ts");
    const index = new NaiveIndex(store);
    const indexed = testEngine({ store, index: () => index }).engine;
    expect(await indexed.queries.namespaceConfig({})).toMatchObject({ preferredEngine: "index" });
    const memory = testEngine({ store, index: () => index, queryEngineDefault: "scan" }).engine;
    expect(await memory.queries.namespaceConfig({})).toMatchObject({ preferredEngine: "scan" });
  });
});
