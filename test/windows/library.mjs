/**
 * The library on native Windows. Run this with Node.js in a project that has lockd installed, or
 * under Wine with `npm run test:wine`, which also names a server as the argument.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { createClient, openLockd, startConsumers } from "lockd";

assert.equal(process.platform, "win32");

const [endpoints] = process.argv.slice(2);
const top = mkdtempSync(path.join(tmpdir(), "lockd ü-"));
const storeAt = (name) => `disk://${path.join(top, name)}`;
const runNode = (...words) => promisify(execFile)(process.execPath, words);
const importLibrary = `const { openLockd } = await import("${import.meta.resolve("lockd")}");`;
const large = "x".repeat(2_000_000);

// Windows deletes no database that is still open.
after(() => rmSync(top, { recursive: true, maxRetries: 5 }));

const setUps = {
  memory: () => openLockd({ store: "mem://" }),
  "a directory": () => openLockd({ store: storeAt("store") }),
  ...(endpoints && { "a server": () => createClient({ endpoints, disableMtls: true }) }),
};

for (const [name, open] of Object.entries(setUps)) {
  test(`${name}: large states, attachments and queries`, async (context) => {
    const lockd = await open();
    context.after(() => lockd.close());
    // Windows allows neither of these as the name of a file.
    const key = "con/a:b*";
    const options = { namespace: "aux" };
    for (const n of [1, 2]) {
      const change = async (lease) => {
        await lease.save({ n, large });
        await lease.attachments.attach({ name: "nul", body: large + n });
      };
      await lockd.withLease(key, change, options);
      assert.deepEqual(
        (await lockd.query({ lql: `/n=${n}`, refresh: "wait_for", ...options })).keys,
        [key],
      );
    }
    assert.deepEqual(await lockd.load(key, options), { n: 2, large });
    const attachment = await lockd.publicAttachments(key, options).retrieve({ name: "nul" });
    assert.equal(await attachment.text(), `${large}2`);
  });

  test(`${name}: a consumer gets the job of a transaction`, async (context) => {
    const lockd = await open();
    context.after(() => lockd.close());
    const handled = Promise.withResolvers();
    const handler = async ({ message }) => handled.resolve(await message.payload.text());
    const group = startConsumers(lockd, [{ queue: "jobs", handler }]);
    await lockd.transaction(async (tx) => {
      await (await tx.acquire("orders")).save({ n: 1 });
      await tx.enqueue("jobs", large);
    });
    assert.equal(await handled.promise, large);
    await group.drain();
    assert.deepEqual(await lockd.load("orders"), { n: 1 });
  });
}

test("processes exclude each other, however they spell the directory", async (context) => {
  const directory = path.join(top, "counted");
  const forward = directory.replaceAll("\\", "/");
  const stores = [`disk://${directory}`, `disk:///${forward}`, `disk://${forward.toLowerCase()}/`];
  const count = `${importLibrary}
    const lockd = await openLockd({ store: process.argv[1] });
    for (let n = 0; n < 40; n += 1) {
      await lockd.withLease("n", async (lease) => {
        const state = await lease.loadOr({ n: 0 });
        await lease.save({ n: state.n + 1 });
      });
    }
    await lockd.close();`;
  await Promise.all(stores.map((store) => runNode("--input-type=module", "-e", count, store)));
  const lockd = await openLockd({ store: stores[0] });
  context.after(() => lockd.close());
  assert.deepEqual(await lockd.load("n"), { n: 120 });
  assert(existsSync(path.join(directory, "lockd.db")));
});

test("a waiter is shown to other clients, and gets its turn", async (context) => {
  const holder = await openLockd({ store: storeAt("waited") });
  const waiter = await openLockd({ store: storeAt("waited") });
  context.after(() => Promise.all([holder.close(), waiter.close()]));
  const lease = await holder.acquire("a", { ttlMs: 600_000 });
  const turn = waiter.withLease("a", ({ fencingToken }) => fencingToken);
  while ((await holder.observation.overview()).counts.waiters !== 1) await sleep(10);
  await lease.release();
  assert.equal(await turn, 2);
});

test("the commit of a process that is killed stays", async (context) => {
  const store = storeAt("killed");
  const die = `${importLibrary}
    const lockd = await openLockd({ store: process.argv[1] });
    await lockd.modify("n", () => ({ n: 1 }));
    process.kill(process.pid, "SIGKILL");`;
  await assert.rejects(runNode("--input-type=module", "-e", die, store));
  const lockd = await openLockd({ store });
  context.after(() => lockd.close());
  assert.deepEqual(await lockd.load("n"), { n: 1 });
});

test("what would be unsafe is refused, and nothing is stored", async () => {
  const store = storeAt("refused");
  await assert.rejects(openLockd({ store: `${store}?shared=1` }), /shared log.*native Windows/);
  const command = fileURLToPath(new URL("bin/lockd.js", import.meta.resolve("lockd/package.json")));
  const lockd = (...words) => runNode(command, "--store", store, ...words);
  const listener = ["--listen", "127.0.0.1:0", "--disable-mtls"];
  await assert.rejects(lockd("serve", ...listener), /journal.*native Windows.*WSL/);
  await assert.rejects(lockd("run", "a", "--", "cmd"), /lockd run.*native Windows.*WSL/);
  assert(!existsSync(path.join(top, "refused", "lockd.db")));
});
