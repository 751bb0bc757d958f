/** The local cache of a shared log: who gets one, and what becomes of one that is no good. */
import { randomBytes } from "node:crypto";
import fs from "node:fs";
import path from "node:path";
import { assert, describe, expect, onTestFinished, test, vi } from "vitest";
import { openInlineEngine } from "../../../../../src/embedded/inline-engine.ts";
import { checkpointBytesMin } from "../../../../../src/features/shared-log/storage/log/cache/cached-replica.ts";
import { beforeFirstFrame } from "../../../../../src/features/shared-log/storage/log/log-frame.ts";
import { logTimes } from "../../../../../src/features/shared-log/storage/log/log-ports.ts";
import { LogStandby } from "../../../../../src/features/shared-log/storage/log/log-standby.ts";
import {
  type OpenNode,
  openNode,
} from "../../../../../src/features/shared-log/storage/log/open-log.ts";
import type { RecordBlocks } from "../../../../../src/features/shared-log/storage/log/replica.ts";
import { cacheRoot } from "../../../../../src/platform/files/cache-directory.ts";
import type { Store } from "../../../../../src/ports/store.ts";
import { type LogUrl, parseStoreUrl } from "../../../../../src/storage/store-url.ts";
import { until } from "../../../../support/until.ts";
import { replicaIn } from "./cache-process.ts";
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
  return { log, copy: (await followAsStandby(log)).copy };
}

/** Where a standby keeps its cache, and what it finds under `k/a`. */
async function followAsStandby(
  log: CachedLog,
): Promise<{ copy: string; text: string | undefined }> {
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
  const command = await log.elsewhere("multi-process");
  await put(command, "k/b", "meanwhile");
  await command.close();
  const server = await log.server();
  expect(directoryOf(server)).toBe(copy);
  expect([await textOf(server, "k/a"), await textOf(server, "k/b")]).toEqual([secret, "meanwhile"]);
  expect(path.relative(copy, (await followAsStandby(log)).copy)).toMatch(/^\.\.\/\.\.\/1\//);
  await server.close();
  const places = log.files().flatMap((file) => [file, path.dirname(file)]);
  expect(places.filter((place) => (fs.statSync(place).mode & 0o077) !== 0)).toEqual([]);
});

test("a command uses the file only for a large store, and only if it is free", async () => {
  const small = await (await served()).log.command();
  expect(directoryOf(small)).toBe("in memory");
  await small.close();
  const { log, copy } = await served({ isLarge: true });
  const first = await log.command();
  const second = await log.command();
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
  const cases: Record<string, (database: string) => unknown> = {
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
  };
  test.each(Object.entries(cases))("%s", async (_title, spoil) => {
    const { log, copy } = await served();
    await spoil(path.join(copy, "lockd.db"));
    const next = await followAsStandby(log);
    expect(next.text).toBe(secret);
    expect([fs.existsSync(copy), fs.existsSync(next.copy)]).toEqual([false, true]);
    expect(log.notices).toEqual([]);
  });
});

describe("says when the store has lost what the cache knows", () => {
  async function write(log: CachedLog, count: number): Promise<void> {
    const command = await log.elsewhere("multi-process");
    for (let left = count; left > 0; left -= 1) await put(command, "k/a", "other");
    await command.close();
  }

  /** The cache is three frames ahead of what stays in the store. */
  async function setBack(): Promise<CachedLog> {
    const { log } = await served({ isLarge: true });
    const kept = new Set(log.blobs.objects.keys());
    await write(log, 3);
    await followAsStandby(log);
    await log.blobs.delete([...log.blobs.objects.keys()].filter((name) => !kept.has(name)));
    return log;
  }

  const cases: Record<string, (log: CachedLog) => Promise<unknown>> = {
    "its newest frames": async () => {},
    "frames whose numbers were used again": (log) => write(log, 4),
    "frames before a newer checkpoint": (log) => write(log, 70),
    everything: async (log) => log.blobs.objects.clear(),
    "everything, and was founded again": (log) => {
      log.blobs.objects.clear();
      return write(log, 40);
    },
  };
  test.each(Object.entries(cases))("%s", async (_title, then) => {
    const log = await setBack();
    await then(log);
    const { text } = await followAsStandby(log);
    const command = await log.elsewhere("multi-process");
    expect(text).toBe(await textOf(command, "k/a"));
    await command.close();
    await followAsStandby(log);
    expect(log.notices).toEqual(["storage.log.set_back"]);
  });

  test("as a warning of the process, if nobody listens", async () => {
    const log = await setBack();
    const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
    onTestFinished(() => warn.mockRestore());
    const engine = await openInlineEngine(logUrl, { log: log.options("multi-process").log });
    await engine.lockd.close();
    expect(warn.mock.calls).toEqual([[expect.stringMatching(/has lost frame 8, .*fencing/)]]);
  });

  test("but not when garbage collection has passed the cache", async () => {
    const { log } = await served();
    const old = [...log.blobs.objects.keys()];
    await write(log, 40);
    await log.blobs.delete(old);
    log.aheadMs = logTimes.keepMs;
    expect([(await followAsStandby(log)).text, log.notices]).toEqual(["other", []]);
  });
});

describe("while a checkpoint is loaded", () => {
  const position = { ...beforeFirstFrame, number: 9, seq: 40_000 };
  const checkpoint = { position, size: checkpointBytesMin };

  /** More than SQLite keeps in memory. `midway` is called before the last block. */
  function blocks(midway: () => void): RecordBlocks {
    const bytes = Buffer.alloc(500);
    const entry = (seq: number) => ({ name: `k/${100_000 + seq}`, seq, bytes });
    return {
      *[Symbol.iterator]() {
        yield Array.from({ length: position.seq - 1 }, (_, at) => entry(at + 1));
        midway();
        yield [entry(position.seq)];
      },
    };
  }

  test("a crash leaves nothing that passes for a cache", async () => {
    const log = new CachedLog();
    const replica = await replicaIn(log.root);
    let file = "";
    let torn = Buffer.alloc(0);
    const tear = (): void => {
      file = log.files().find((one) => one.endsWith("lockd.db")) ?? "";
      torn = fs.readFileSync(file);
    };
    await replica.replace(checkpoint, blocks(tear));
    await replica.close();
    expect(torn.length).toBeGreaterThan(0);
    fs.writeFileSync(file, torn);
    fs.rmSync(path.join(file, "../closed"));
    const next = await replicaIn(log.root);
    expect([next.position, fs.existsSync(file)]).toEqual([beforeFirstFrame, false]);
    await next.close();
  });

  test("a server whose file fails goes on in memory", async () => {
    const log = new CachedLog();
    const { replica, close } = await standbyNode(log);
    const remove = (): void => fs.rmSync(log.root, { recursive: true, force: true });
    await replica.replace(checkpoint, blocks(remove));
    expect([replica.cache, replica.tagOf("k/140000")]).toEqual([undefined, "40000"]);
    expect(log.notices).toEqual(["storage.log.cache_unusable"]);
    await close();
  });

  test("a failure of the store is not blamed on the cache", async () => {
    const log = new CachedLog();
    const { replica, close } = await standbyNode(log);
    const fail = vi.fn().mockImplementationOnce(() => assert.fail("no answer"));
    await expect(replica.replace(checkpoint, blocks(fail))).rejects.toThrow("no answer");
    expect([log.notices, log.files().filter((one) => one.includes("/copy-"))]).toEqual([[], []]);
    await close();
  });
});

test("a snapshot fails rather than miss frames, if its cache is given up meanwhile", async () => {
  const replica = await replicaIn(new CachedLog().root);
  const empty = { position: beforeFirstFrame, size: 0 };
  await replica.replace(empty, []);
  for (const [at, length] of [3_000_000, 1].entries()) {
    const seq = at + 1;
    const entry = { name: `k/${seq}`, seq, bytes: Buffer.alloc(length) };
    replica.applyFrame([entry], { ...beforeFirstFrame, number: seq, seq });
  }
  const read = replica
    .snapshot()
    .then((snapshot) => [snapshot.get("k/2")?.tag, snapshot.close()][0]);
  const [found] = await Promise.all([read.catch(({ kind }) => kind), replica.replace(empty, [])]);
  expect(["2", "outdated"]).toContain(found);
  await replica.close();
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
  expect((await followAsStandby(log)).text).toBe(secret);
});

test("a standby whose cache is deleted makes a new one", async () => {
  const { log, copy } = await served();
  const node = await standbyNode(log);
  const standby = new LogStandby(node, undefined);
  await standby.follow();
  for (const name of fs.readdirSync(copy)) fs.rmSync(path.join(copy, name));
  fs.rmSync(path.join(copy, "../owner.db"));
  const command = await log.elsewhere("multi-process");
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
    await owner.replaceMetadata("converting");
    await put(owner, "k/a", "sealed");
    await owner.replaceMetadata("done");
    await owner.close();
  }

  test("in a cache that follows the log, nor in its index", async () => {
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
    const cached = await log.command();
    const inMemory = await log.command();
    expect([cached, inMemory].map((one) => one.log?.cache !== undefined)).toEqual([true, false]);
    await Promise.all([cached.close(), inMemory.close()]);
    expect(log.notices).toEqual(["storage.log.wants_server", "storage.log.wants_server"]);
  });

  test("when it keeps losing to others", async () => {
    const log = new CachedLog();
    const rival = await log.elsewhere("multi-process");
    const loser = await log.command();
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
