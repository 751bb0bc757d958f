/** The local cache of a shared log: who gets one, and what becomes of one that is no good. */
import { randomBytes } from "node:crypto";
import fs from "node:fs";
import path from "node:path";
import { describe, expect, test } from "vitest";
import type { Store } from "../../../src/engine/ports/store.ts";
import { cacheRoot } from "../../../src/storage/log/cache/cache-place.ts";
import { checkpointBytesMin } from "../../../src/storage/log/cache/cached-replica.ts";
import { LogStandby } from "../../../src/storage/log/log-standby.ts";
import { type OpenNode, openNode } from "../../../src/storage/log/open-log.ts";
import { type LogUrl, parseStoreUrl } from "../../../src/storage/store-url.ts";
import { until } from "../../support/until.ts";
import { CachedLog, logUrl, put, textOf } from "./cached-log.ts";

const secret = "a value in plaintext";

function directoryOf(store: Store): string {
  return store.log?.cache?.directory ?? "in memory";
}

/** A log that a server has left, and the cache that a standby has left. */
async function served({ isLarge = false } = {}): Promise<{ log: CachedLog; copy: string }> {
  const log = new CachedLog();
  const server = await log.elsewhere("exclusive");
  await put(server, "k/a", secret);
  if (isLarge) await put(server, "k/large", randomBytes(2 * checkpointBytesMin));
  await server.close();
  return { log, copy: (await readAlong(log)).copy };
}

/** Where a standby keeps its cache, and what it finds under `k/a`. */
async function readAlong(log: CachedLog): Promise<{ copy: string; text: string | undefined }> {
  const node = await standbyNode(log);
  await new LogStandby(node, undefined).follow();
  const text = node.replica.get("k/a")?.bytes.toString();
  await node.close();
  return { copy: node.replica.cache?.directory ?? "in memory", text };
}

function standbyNode(log: CachedLog): Promise<OpenNode> {
  return openNode(parseStoreUrl(logUrl) as LogUrl, log.options("exclusive"));
}

function overwrite(file: string, text: string): void {
  const bytes = fs.readFileSync(file);
  bytes.write("X", bytes.indexOf(text));
  fs.writeFileSync(file, bytes);
}

test("its place follows the environment", () => {
  const env = { LOCKD_CACHE_DIR: "/own", XDG_CACHE_HOME: "/xdg", HOME: "/home/a" };
  expect(cacheRoot(env)).toBe("/own");
  expect(cacheRoot({ ...env, LOCKD_CACHE_DIR: "" })).toBe("/xdg/lockd");
  expect(cacheRoot({ XDG_CACHE_HOME: "relative", HOME: "/home/a" })).toBe("/home/a/.cache/lockd");
  expect(cacheRoot({})).toBeUndefined();
});

test("a server continues its private cache; a second one takes another slot", async () => {
  const { log, copy } = await served();
  const command = await log.elsewhere("shared");
  await put(command, "k/b", "meanwhile");
  await command.close();
  const server = await log.server();
  expect(directoryOf(server)).toBe(copy);
  expect([await textOf(server, "k/a"), await textOf(server, "k/b")]).toEqual([secret, "meanwhile"]);
  expect(path.relative(copy, (await readAlong(log)).copy)).toMatch(/^\.\.\/\.\.\/1\//);
  await server.close();
  const places = log.files().flatMap((file) => [file, path.dirname(file)]);
  expect(places.filter((place) => (fs.statSync(place).mode & 0o077) !== 0)).toEqual([]);
});

test("a command uses the file only for a large store, and only if it is free", async () => {
  const small = await (await served()).log.command();
  expect(directoryOf(small)).toBe("in memory");
  await small.close();
  const { log, copy } = await served({ isLarge: true });
  const [first, second] = [await log.command(), await log.command()];
  expect([directoryOf(first), directoryOf(second)]).toEqual([copy, "in memory"]);
  expect(await textOf(second, "k/a")).toBe(secret);
  await Promise.all([first.close(), second.close()]);
});

test("a command that has ended frees its slot without being closed", async () => {
  const { log, copy } = await served({ isLarge: true });
  const command = await log.command();
  expect(directoryOf(command)).toBe(copy);
  await command.putStream(
    "b/1",
    (async function* () {
      yield Buffer.of(1);
    })(),
  );
  await (await log.elsewhere("exclusive")).close();
  await expect(command.get("k/a")).rejects.toMatchObject({ kind: "outdated" });
  await until(async () => {
    const next = await log.command();
    await next.close();
    return next.log?.cache !== undefined;
  });
  await command.close();
});

test("where no cache can be made, all work from memory, and a server says so", async () => {
  const { log } = await served({ isLarge: true });
  const file = path.join(log.root, "file");
  fs.writeFileSync(file, "");
  for (const store of [() => log.command(file), () => log.server(file)]) {
    const opened = await store();
    expect([directoryOf(opened), await textOf(opened, "k/a")]).toEqual(["in memory", secret]);
    await opened.close();
  }
  expect(log.notices).toEqual(["storage.log.cache_unusable"]);
});

describe("is thrown away in silence", () => {
  const cases: Record<string, (database: string, log: CachedLog) => unknown> = {
    "cut short": (file) => fs.truncateSync(file, 5_000),
    "with a changed byte": (file) => overwrite(file, secret),
    "not a database, after a crash, like its lock": (file) => {
      fs.writeFileSync(file, randomBytes(9_000));
      fs.writeFileSync(path.join(file, "../../owner.db"), randomBytes(9_000));
      fs.rmSync(path.join(file, "../closed"));
    },
    "copied while in use": (file) => {
      fs.copyFileSync(file, `${file}.copy`);
      fs.renameSync(`${file}.copy`, file);
      fs.rmSync(path.join(file, "../closed"));
    },
    "of another store under the same URL": async (_file, log) => {
      log.blobs.objects.clear();
      const other = await log.elsewhere("shared");
      for (const value of ["1", "2", "3", "4", "5", secret]) await put(other, "k/a", value);
      await other.close();
    },
  };
  test.each(Object.entries(cases))("%s", async (_title, spoil) => {
    const { log, copy } = await served();
    await spoil(path.join(copy, "lockd.db"), log);
    const next = await readAlong(log);
    expect(next.text).toBe(secret);
    expect([fs.existsSync(copy), fs.existsSync(next.copy)]).toEqual([false, true]);
    expect(log.notices).toEqual([]);
  });
});

test("damage that shows only later reaches neither a reader nor a checkpoint", async () => {
  const { log, copy } = await served();
  overwrite(path.join(copy, "lockd.db"), secret);
  fs.rmSync(path.join(copy, "closed"));
  // The claim makes a checkpoint due, which reads every record.
  const server = await log.server();
  await until(() => server.log?.ended.aborted === true);
  await server.close();
  expect(log.notices).toEqual(["storage.log.cache_discarded"]);
  expect((await readAlong(log)).text).toBe(secret);
});

test("a standby whose cache is deleted makes a new one", async () => {
  const { log, copy } = await served();
  const node = await standbyNode(log);
  const standby = new LogStandby(node, undefined);
  await standby.follow();
  for (const name of fs.readdirSync(copy)) fs.rmSync(path.join(copy, name));
  fs.rmSync(path.join(copy, "../owner.db"));
  const command = await log.elsewhere("shared");
  await put(command, "k/b", "new");
  await command.close();
  await standby.follow();
  await expect(node.replica.cache?.saved()).rejects.toMatchObject({ kind: "outdated" });
  await standby.follow();
  expect(node.replica.list("k/", { limit: 9 }).names).toEqual(["k/a", "k/b"]);
  expect(fs.readdirSync(path.dirname(copy))).toContain("owner.db");
  await node.close();
});

test("a checkpoint that is given up leaves the cache usable", async () => {
  const { log } = await served();
  const node = await standbyNode(log);
  await expect(node.replica.checkpoint(AbortSignal.abort("ended"))).rejects.toBe("ended");
  await (await node.replica.checkpoint()).close();
  await node.close();
  expect(log.notices).toEqual([]);
});

describe("when the store is encrypted, no plaintext stays", () => {
  async function encrypt(log: CachedLog, store = log.elsewhere("exclusive")): Promise<void> {
    const owner = await store;
    await owner.replaceKeyNote("converting");
    await put(owner, "k/a", "sealed");
    await owner.replaceKeyNote("done");
    await owner.close();
  }

  test("in a cache that reads along, nor in its index", async () => {
    const { log, copy } = await served();
    fs.mkdirSync(path.join(copy, "index"));
    fs.writeFileSync(path.join(copy, "index/1.db"), secret);
    expect(log.filesWith(secret)).toHaveLength(2);
    await encrypt(log, log.server());
    expect([log.filesWith(secret), log.filesWith("sealed").length]).toEqual([[], 1]);
  });

  test("in a cache that lay idle, after any command on its machine", async () => {
    const { log } = await served();
    await encrypt(log);
    await (await log.command()).close();
    expect(log.filesWith(secret)).toEqual([]);
  });

  test("in the cache of a process that saw only the beginning", async () => {
    const { log } = await served({ isLarge: true });
    const command = await log.command();
    await encrypt(log);
    await expect(command.get("k/a")).rejects.toMatchObject({ kind: "rekeyed" });
    await command.close();
    expect(log.filesWith(secret)).toEqual([]);
  });
});

describe("a command says once that the store wants a server", () => {
  test("above 100,000 keys, from memory and from its cache", async () => {
    const log = new CachedLog();
    const step = { kind: "put", bytes: Buffer.alloc(0), when: { kind: "any" } } as const;
    const owner = await log.elsewhere("exclusive");
    await owner.apply(Array.from({ length: 100_000 }, (_, at) => ({ ...step, name: `k/${at}` })));
    await owner.close();
    const first = await log.command();
    await put(first, "k/more", "");
    await first.close();
    expect(log.notices).toEqual([]);
    const [cached, inMemory] = [await log.command(), await log.command()];
    expect([cached, inMemory].map((one) => one.log?.cache !== undefined)).toEqual([true, false]);
    await Promise.all([cached.close(), inMemory.close()]);
    expect(log.notices).toEqual(["storage.log.wants_server", "storage.log.wants_server"]);
  });

  test("when it keeps losing to others", async () => {
    const log = new CachedLog();
    const [rival, loser] = [await log.elsewhere("shared"), await log.command()];
    const create = log.blobs.create.bind(log.blobs);
    let losses = 0;
    log.blobs.create = async (name, body) => {
      if (losses > 0 && body instanceof Buffer && body.includes("k/loser")) {
        losses -= 1;
        await put(rival, "k/rival", "");
      }
      return create(name, body);
    };
    for (const [count, notices] of [
      [3, 0],
      [10, 1],
      [10, 1],
    ] as const) {
      losses = count;
      await put(loser, "k/loser", "");
      expect(log.notices).toHaveLength(notices);
    }
    await Promise.all([rival.close(), loser.close()]);
  });
});
