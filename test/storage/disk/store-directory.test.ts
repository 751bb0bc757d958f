/** A store's directory: shared by users, wrongly named, or taken away while it is in use. */
import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { Readable } from "node:stream";
import { afterEach, beforeEach, expect, onTestFinished, test } from "vitest";
import { meansLeaseLost } from "../../../src/client/leases/lease-keeper.ts";
import { LocalLockd } from "../../../src/embedded/local-lockd.ts";
import { storeFindings } from "../../../src/features/diagnostics/cli/doctor/store-findings.ts";
import { cacheRoot } from "../../../src/platform/files/cache-directory.ts";
import { type AccessMode, openStore } from "../../../src/storage/open.ts";

let top: string;
beforeEach(() => {
  top = mkdtempSync(path.join(tmpdir(), "lockd-places-"));
});
afterEach(() => rmSync(top, { recursive: true, force: true }));

const isRoot = process.geteuid?.() === 0;
const user = 54_321;
const put = { kind: "put", name: "a", bytes: Buffer.from("x"), when: { kind: "any" } } as const;

/** Fills a store, and looks at everything below `top` while it is open. */
async function partsOf(url: string, accessMode: AccessMode) {
  const store = await openStore(url, { accessMode });
  try {
    await store.apply([put]);
    await store.putStream("b/x/1", Readable.from([Buffer.from("x")]));
    const names = readdirSync(top, { recursive: true, encoding: "utf8" });
    return names.map((name) => ({ name, found: statSync(path.join(top, name)) }));
  } finally {
    await store.close();
  }
}

const kinds = [
  ["a database", "", "exclusive"],
  ["a shared log", "?shared=1", "multi-process"],
] as const;

test.each(kinds)("all of %s is open to its directory's group", async (_, option, accessMode) => {
  chmodSync(top, 0o2770);
  const umask = process.umask(0o077);
  onTestFinished(() => void process.umask(umask));
  const parts = await partsOf(`disk://${top}${option}`, accessMode);
  expect(parts.length).toBeGreaterThan(6);
  const wrong = parts.filter(
    ({ found }) => (found.mode & 0o7777) !== (found.isDirectory() ? 0o2770 : 0o660),
  );
  expect(wrong.map(({ name }) => name)).toEqual([]);
});

test.skipIf(!isRoot).each(kinds)(
  "root leaves %s to the directory's owner",
  async (_, option, accessMode) => {
    chownSync(top, user, user);
    const parts = await partsOf(`disk://${top}/a/store${option}`, accessMode);
    expect(parts.length).toBeGreaterThan(8);
    expect(parts.filter(({ found }) => found.uid !== user).map(({ name }) => name)).toEqual([]);
  },
);

test.each([
  ["below a group's directory", 0o2775, "/a/store"],
  ["in a directory that everybody may write", 0o2777, ""],
])("a new store %s is private", async (_, mode, below) => {
  chmodSync(top, mode);
  const files = (await partsOf(`disk://${top}${below}`, "exclusive")).filter(({ found }) =>
    found.isFile(),
  );
  expect(new Set(files.map(({ found }) => found.mode & 0o777))).toEqual(new Set([0o600]));
});

test.skipIf(!isRoot)("root's store does not go to the owner of a database beside it", async () => {
  chmodSync(top, 0o1777);
  writeFileSync(path.join(top, "lockd.db"), "");
  chownSync(path.join(top, "lockd.db"), user, user);
  const parts = await partsOf(`disk://${top}/store`, "multi-process");
  expect(parts.filter(({ found }) => found.uid !== 0).map(({ name }) => name)).toEqual([
    "lockd.db",
  ]);
});

test("a directory that the store links to keeps its mode", async () => {
  const target = path.join(top, "everybody's");
  mkdirSync(target);
  chmodSync(target, 0o1777);
  symlinkSync(target, path.join(top, "content"));
  await partsOf(`disk://${top}`, "exclusive");
  expect(statSync(target).mode & 0o7777).toBe(0o1777);
});

test.skipIf(!isRoot)("root keeps no cache in a user's home", () => {
  expect(cacheRoot({ HOME: top })).toBe(path.join(top, ".cache", "lockd"));
  chownSync(top, user, user);
  expect(cacheRoot({ HOME: top }) ?? "").not.toContain(top);
});

test("a private store stays private in a group's directory, and doctor says so", async () => {
  await partsOf(`disk://${top}`, "multi-process");
  chmodSync(top, 0o2770);
  const parts = await partsOf(`disk://${top}`, "exclusive");
  expect(parts.filter(({ found }) => (found.mode & 0o077) !== 0)).toEqual([]);
  const findings = (await storeFindings(`disk://${top}`)).filter(({ fix }) =>
    fix?.includes("chmod"),
  );
  expect(findings.map(({ fix }) => fix)).toEqual([expect.stringContaining("chmod -R g+rwXs")]);
});

test.each([
  ["$USER/store", "no shell has expanded $USER"],
  ["~/store", "no shell has expanded ~"],
  ["caf\ufffd", "not UTF-8"],
])("%s is not made, but used if it is there", async (name, reason) => {
  const open = () => openStore(`disk://${top}/${name}`, { accessMode: "multi-process" });
  await expect(open()).rejects.toThrow(reason);
  expect(readdirSync(top)).toEqual([]);
  mkdirSync(path.join(top, name), { recursive: true });
  await (await open()).close();
});

test("a directory with an escape in its name is not taken for another", async () => {
  mkdirSync(path.join(top, "feature%2Fx"));
  const open = (name: string) =>
    openStore(`disk://${top}/${name}/store`, { accessMode: "multi-process" });
  await expect(open("feature%2Fx")).rejects.toThrow("write % as %25");
  await (await open("feature%252Fx")).close();
  expect(readdirSync(top)).toEqual(["feature%2Fx"]);
});

test("a lease is lost with its store, though the key is held in the new one", async () => {
  const store = `disk://${top}/store`;
  const first = new LocalLockd({ store });
  const second = new LocalLockd({ store });
  onTestFinished(async () => void (await Promise.all([first.close(), second.close()])));
  const request = { key: "k", owner: "me", ttlSeconds: 600, blockSeconds: -1 };
  const lease = await first.acquire(request);
  rmSync(path.join(top, "store"), { recursive: true });
  await second.acquire(request);
  const error = await first
    .keepAlive({ ...lease, ttlSeconds: 600 })
    .catch((caught: unknown) => caught);
  expect([error, meansLeaseLost(error)]).toMatchObject([{ code: "store_replaced" }, true]);
});

test("a waiting dequeue fails while its directory is moved away", async () => {
  const lockd = new LocalLockd({ store: `disk://${top}/store` });
  onTestFinished(() => lockd.close());
  const dequeue = (waitSeconds: number) =>
    lockd.queues.dequeue({ queue: "q", owner: "me", waitSeconds });
  await expect(dequeue(-1)).rejects.toMatchObject({ code: "waiting" });
  const waiting = dequeue(0);
  renameSync(path.join(top, "store"), path.join(top, "moved"));
  await expect(waiting).rejects.toMatchObject({ code: "store_replaced" });
  renameSync(path.join(top, "moved"), path.join(top, "store"));
  await expect(dequeue(-1)).rejects.toMatchObject({ code: "waiting" });
});

test("an owner whose directory was moved writes neither there nor in the new one", async () => {
  const url = `disk://${top}/store`;
  const old = await openStore(url, { accessMode: "exclusive" });
  renameSync(path.join(top, "store"), path.join(top, "moved"));
  const fresh = await openStore(url, { accessMode: "exclusive" });
  await fresh.putStream("b/x/1", Readable.from([Buffer.from("x")]));
  await expect(old.deleteStream("b/x/1")).rejects.toMatchObject({ kind: "replaced" });
  await expect(old.apply([put])).rejects.toMatchObject({ kind: "replaced" });
  await old.close();
  expect(existsSync(path.join(top, "store", "journal", "000000000001.seg"))).toBe(true);
  await fresh.close();
});

test.each(["exclusive", "multi-process"] as const)(
  "a store that is moved back works again (%s)",
  async (accessMode) => {
    const here = path.join(top, "store");
    const away = path.join(top, "away");
    const store = await openStore(`disk://${here}`, { accessMode });
    renameSync(here, away);
    await expect(store.apply([put])).rejects.toMatchObject({ kind: "replaced" });
    renameSync(away, here);
    expect(await store.apply([{ ...put, when: { kind: "absent" } }])).toMatchObject({
      kind: "applied",
    });
    await store.close();
  },
);
