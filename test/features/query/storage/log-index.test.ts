/** The index of a shared log: a server has one beside its cache, and commands scan. */
import { existsSync, rmSync } from "node:fs";
import { expect, test } from "vitest";
import { checkSelector } from "../../../../src/features/query/lql/selector/check-selector.ts";
import { parseSelector } from "../../../../src/features/query/lql/selector/parse-selector.ts";
import { openStore } from "../../../../src/storage/open.ts";
import { CachedLog, logUrl } from "../../shared-log/storage/log/cached-log.ts";
import { IndexedStore, marker, serverBundle } from "./indexed-store.ts";

const open = checkSelector(parseSelector("/status=open"));

async function opened(log: CachedLog, accessMode: "multi-process" | "exclusive", bundle?: string) {
  const store = await openStore(logUrl, { ...log.options(accessMode), encryption: { bundle } });
  const indexed = IndexedStore.over(store, log.root);
  await indexed.reopenIndex(accessMode === "exclusive");
  return indexed;
}

async function close({ index, store }: IndexedStore): Promise<void> {
  await index.close();
  await store.close();
}

test.each(["plaintext", "encrypted"])("%s: it narrows, also by large states", async (kind) => {
  const log = new CachedLog();
  const bundle = kind === "encrypted" ? await serverBundle() : undefined;
  const server = await opened(log, "exclusive", bundle);
  for (const status of ["open", "done"]) {
    const document = JSON.stringify({ status, marker });
    await server.put(`n:small-${status}`, document);
    await server.put(`n:large-${status}`, document, { apart: true });
  }
  await server.index.flush("n");
  expect(await server.candidates("n", open)).toEqual(["large-open", "small-open"]);
  await close(server);
  const inIndex = log.filesWith(marker.toLowerCase()).filter((file) => file.includes("/index/"));
  expect([inIndex.length > 0, log.filesWith(marker).length > 0]).toEqual([!bundle, !bundle]);
  const command = await opened(log, "multi-process", bundle);
  expect(await command.candidates("n", open)).toHaveLength(4);
  await close(command);
});

test("it goes with the cache when the store was set back", async () => {
  const log = new CachedLog();
  await close(await opened(log, "multi-process"));
  const early = new Map(log.blobs.objects);
  const first = await opened(log, "exclusive");
  await first.put("n:lost", '{"status":"open"}');
  await first.index.flush("n");
  await close(first);
  for (const name of log.blobs.objects.keys()) if (!early.has(name)) log.blobs.objects.delete(name);
  const command = await opened(log, "multi-process");
  for (const key of ["a", "b", "c"]) await command.put(`n:${key}`, '{"status":"open"}');
  await close(command);
  const second = await opened(log, "exclusive");
  await second.index.flush("n");
  expect(await second.candidates("n", open)).toEqual(["a", "b", "c"]);
  expect(existsSync(first.store.log?.cache?.directory ?? ".")).toBe(false);
  await close(second);
});

test("a deleted cache ends the store, so that its server starts anew", async () => {
  const log = new CachedLog();
  const server = await opened(log, "exclusive");
  await server.index.flush("n");
  rmSync(server.store.log?.cache?.directory ?? "", { recursive: true, maxRetries: 9 });
  await expect(server.index.flush("n")).rejects.toMatchObject({ kind: "outdated" });
  expect(server.store.log?.ended.aborted).toBe(true);
  await close(server);
});
