/**
 * Closing any descriptor of a database drops the process's SQLite locks on it. The next process to
 * open it then deletes its write-ahead log, losing acknowledged writes.
 */
import { readFileSync } from "node:fs";
import path from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { HttpLockd } from "../../src/client/transports/http/http-lockd.ts";
import { segmentBytesDefault } from "../../src/storage/disk/journal/segment-file.ts";
import { until } from "../support/until.ts";
import { Sandbox } from "./sandbox.ts";

let sandbox: Sandbox;
beforeEach(() => {
  sandbox = new Sandbox();
});
afterEach(() => sandbox.remove());

const preload = path.join(import.meta.dirname, "../support/opened-files.mjs");

/** Paths below the store directory that were opened by JavaScript, without the directory. */
function openedIn(store: string, log: string): string[] {
  const lines = new Set(readFileSync(log, "utf8").split("\n"));
  return [...lines].flatMap((file) =>
    file.startsWith(`${store}/`) ? file.slice(store.length + 1) : [],
  );
}

/** Updates that fill more than a segment of the journal, so that it is moved into the database. */
async function fillSegment(lockd: HttpLockd): Promise<void> {
  const text = "y".repeat(6_000);
  const updates = Math.ceil((segmentBytesDefault * 1.1) / text.length);
  const workers = Array.from({ length: 16 }, async (_, worker) => {
    const lease = await lockd.acquire({ key: `key-${worker}`, owner: "test", ttlSeconds: 60 });
    for (let n = worker; n < updates; n += 16) {
      await lockd.update(lease, Buffer.from(JSON.stringify({ n, text })));
    }
    await lockd.release(lease);
  });
  await Promise.all(workers);
}

test("only SQLite opens the databases of a store", async () => {
  const log = path.join(sandbox.directory, "opened");
  const store = path.join(sandbox.directory, "config", "store");
  sandbox.env.NODE_OPTIONS = `--import ${preload}`;
  sandbox.env.OPENED_FILES = log;
  const server = await sandbox.serve(["--sweeper-interval", "100ms", "--drain-grace", "0s"]);
  const lockd = new HttpLockd({ endpoints: server.url });
  await fillSegment(lockd);
  await lockd.close();
  expect(await sandbox.run(["query", "/n>0"])).toMatchObject({ code: 0 });
  const moved = "journal/000000000001.seg";
  await until(() => expect(openedIn(store, log)).toContain(moved));

  expect(await sandbox.run(["verify", "store", "--store", sandbox.storeUrl])).toMatchObject({
    code: 0,
  });
  await sandbox.run(["doctor"]);
  server.child.kill("SIGTERM");
  expect((await server.ended).code).toBe(0);
  expect(await sandbox.run(["status", "key-1"])).toMatchObject({ code: 0 });
  expect(openedIn(store, log).filter((file) => /\.db(-\w+)*$/.test(file))).toEqual([]);
});
