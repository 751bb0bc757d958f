import { chownSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { beforeEach, expect, test } from "vitest";
import { recordEnrolled } from "../../../src/features/islands/security/enrolled-clients.ts";
import { changeBundlesIn } from "../../../src/platform/files/file-lock.ts";
import { readServer } from "../../../src/security/bundle-file.ts";
import { revoke } from "../../../src/security/revoke.ts";
import { openStore } from "../../../src/storage/open.ts";
import { at, blocksOf, issue, rewrite, run, textAt, useAuthPlace } from "./auth-sandbox.ts";

useAuthPlace();
beforeEach(async () => {
  for (const kind of ["ca", "server", "server"]) await issue(kind);
});

const lists = () => ["server.pem", "server02.pem"].map((name) => readServer(at(name)).denylist);

test("a serial is stored plainly, in every server bundle of the directory", async () => {
  const before = blocksOf("server.pem");
  const { code, stdout } = await run("auth:revoke", "client", "0A:0B");
  const spread = "denylist propagated to 1 server bundle(s)";
  expect([code, stdout]).toEqual([0, `bundle updated: ${at("server.pem")}\n${spread}\n`]);
  expect(lists()).toEqual([["a0b"], ["a0b"]]);
  const block = { label: "LOCKD DENYLIST", headers: {}, bytes: Buffer.from("a0b") };
  expect(blocksOf("server.pem")).toEqual(before.toSpliced(3, 0, block));
});

test("--propagate=false changes only the named one, whose entries are kept later", async () => {
  await run("auth:revoke", "0xFF", "--propagate=false", "--server-in", at("server02.pem"));
  expect(lists()).toEqual([[], ["ff"]]);
  await run("auth:revoke", "b", "a", "00a");
  expect(lists()).toEqual([
    ["a", "b", "ff"],
    ["a", "b", "ff"],
  ]);
});

test("the server bundle of the configuration is the default; --bundle names another", async () => {
  writeFileSync(at("config.yaml"), `bundle: ${at("server02.pem")}\n`);
  await run("auth:revoke", "a", "--no-propagate");
  expect(lists()).toEqual([[], ["a"]]);
  await run("auth:revoke", "b", "--no-propagate", "--bundle", at("server.pem"));
  expect(lists()).toEqual([["b"], ["a"]]);
});

test("revocations at the same time are all kept", async () => {
  const file = at("server.pem");
  const rest = { source: file, target: { file, ifExists: "replace" }, propagates: true } as const;
  const serials = [..."123456"];
  await Promise.all(
    serials.map((serial) => revoke({ ...rest, serials: [serial] }, changeBundlesIn)),
  );
  expect(lists()).toEqual([serials, serials]);
});

test("a damaged bundle is named, and does not hold up the others", async () => {
  writeFileSync(at("server01.pem"), "nothing");
  const { code, stderr } = await run("auth:revoke", "a");
  expect([code, stderr]).toEqual([
    1,
    expect.stringContaining(`not changed: ${at("server01.pem")}`),
  ]);
  expect(lists()).toEqual([["a"], ["a"]]);
});

test("bad serials, a client bundle and an existing --out change nothing", async () => {
  const before = textAt("server.pem");
  const { path } = await issue("client");
  for (const words of [[], ["client"], ["a", "worker-1"], ["a", "--server-in", path]]) {
    expect((await run("auth:revoke", ...words)).code).toBe(2);
  }
  expect((await run("auth:revoke", "a", "--out", at("server02.pem"))).code).toBe(4);
  expect(textAt("server.pem")).toBe(before);
});

test("the server's own CA cannot be revoked", async () => {
  const { code, stderr } = await run(
    "auth:revoke",
    readServer(at("server.pem")).cas[0].serialNumber,
  );
  expect([code, stderr, lists()]).toEqual([2, expect.stringContaining("own CA"), [[], []]]);
});

test("the CA's key leaves an older bundle, unless that holds its only copy", async () => {
  const caKey = blocksOf("ca.pem").slice(1, 2);
  const hasKeyAfterRevoking = async () => {
    rewrite("server.pem", (blocks) => [...caKey, ...blocks]);
    await run("auth:revoke", "a");
    return readServer(at("server.pem")).hasCaKey;
  };
  expect(await hasKeyAfterRevoking()).toBe(false);
  rmSync(at("ca.pem"));
  expect(await hasKeyAfterRevoking()).toBe(true);
});

test("a bundle keeps its owner, so that the server can still read it", async () => {
  const { uid, gid } = statSync(at("server.pem"));
  // Only root can give a file away.
  const owner = uid === 0 ? 4711 : uid;
  chownSync(at("server.pem"), owner, gid);
  await run("auth:revoke", "a");
  expect(statSync(at("server.pem")).uid).toBe(owner);
});

test("the beginning of a serial is noted, with the whole one; a pasted owner works", async () => {
  const { serial } = await issue("client", "--out", at("worker.pem"));
  const short = await run("auth:revoke", serial.slice(0, 6), "a0b");
  expect(short.code).toBe(0);
  expect(short.stderr).toContain(`${at("worker.pem")}, run: lockd auth revoke ${serial}\n`);
  expect(short.stderr).toContain("a0b matches no bundle");
  const other = "1d956cf1f7e56e24";
  const pasted = await run("auth:revoke", `vm/CN=cr#${serial}`, `serial=${other.toUpperCase()}`);
  expect(pasted.stderr).not.toContain("matches no bundle");
  expect(lists()[0]).toEqual(expect.arrayContaining([serial, other]));
});

test("a name stands for its bundles and for the clients enrolled under it", async () => {
  const { serial } = await issue("client", "--cn", "web-2");
  await issue("client", "--cn", "web-20");
  const first = { sequence: 1, renewals: 0 };
  await recordEnrolled(at(""), { ...first, name: "web-2", serial: "f".repeat(16) });
  await recordEnrolled(at(""), { ...first, name: "web-20", serial: "e".repeat(16) });
  expect((await run("auth:revoke", "web-2")).stdout).toContain(`web-2 has the serial ${serial}\n`);
  expect(lists()[0]).toEqual([serial, "f".repeat(16)]);
});

test("the server's store gets the denylist, unless flags name only a file", async () => {
  const store = `disk://${at("store")}`;
  writeFileSync(at("config.yaml"), `store: ${store}\nclient:\n  server: http://127.0.0.1:1\n`);
  expect((await run("auth:revoke", "a")).stderr).toContain("no store was changed");
  await run("acquire", "k", "--inline");
  expect((await run("auth:revoke", "b")).stdout).toContain(`saved in the store: ${store}\n`);
  await run("auth:revoke", "c", "--no-propagate");
  await run("auth:revoke", "d", "--server-in", at("server02.pem"));
  await run("auth:revoke", "e", "--out", at("copy.pem"));
  const listed = JSON.parse((await run("auth:revoke", "--list", "--json")).stdout);
  const inStore = listed.filter((one: { in: string[] }) => one.in.includes(store));
  expect(inStore).toEqual(["a", "b"].map((serial) => ({ serial, in: [at("server.pem"), store] })));
});

test("a store that cannot be reached fails the command, after the bundles changed", async () => {
  const { code, stderr } = await run("auth:revoke", "a", "--store", `disk://${at("none")}`);
  expect([code, lists()[0]]).toEqual([3, ["a"]]);
  expect(stderr).toContain("the store was not reached");
});

test("--list with a client's bundle names --server-in", async () => {
  const { stderr } = await run("auth:revoke", "--list", "--bundle", (await issue("client")).path);
  expect(stderr).toContain("--server-in");
});

test("with separate files only the store changes, and --repair replaces its list", async () => {
  const { leaf, key, cas } = readServer(at("server.pem"));
  const pems = {
    cert: `${leaf}`,
    key: key.export({ type: "pkcs8", format: "pem" }),
    ca: `${cas[0]}`,
  };
  for (const [name, pem] of Object.entries(pems)) writeFileSync(at(name), pem);
  for (const name of ["server.pem", "server02.pem", "ca.pem"]) rmSync(at(name));
  const { stderr } = await run("auth:revoke", "a");
  expect([stderr.includes("--tls-cert"), stderr.includes("auth new")]).toEqual([true, false]);
  const flags = Object.keys(pems).flatMap((name) => [`--tls-${name}`, at(name)]);
  const before = readdirSync(at(""));
  expect((await run("auth:revoke", "a", ...flags)).stderr).toContain("--server URL");
  expect(readdirSync(at(""))).toEqual(before);
  const store = `disk://${at("store")}`;
  await run("acquire", "k", "--store", store);
  const revoking = (...words: string[]) => run("auth:revoke", ...words, ...flags, "--store", store);
  expect((await revoking("a")).stdout).toMatch(/^saved in the store/);
  const opened = await openStore(store, { accessMode: "multi-process" });
  const step = { name: ".lockd/revoked", bytes: Buffer.from("x"), when: { kind: "any" } } as const;
  await opened.apply([{ kind: "put", ...step }]).finally(() => opened.close());
  expect((await revoking("b")).stderr).toContain("lockd auth revoke --repair");
  expect((await revoking("--repair")).stdout).toContain("are lost");
  expect((await revoking("b")).code).toBe(0);
});
