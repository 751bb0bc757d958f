/** `auth new`: what it issues, where it writes, and what it never loses. */
import { execFileSync, spawn } from "node:child_process";
import { X509Certificate } from "node:crypto";
import {
  appendFileSync,
  copyFileSync,
  existsSync,
  readdirSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { describe, expect, onTestFinished, test } from "vitest";
import { keyTypeOf } from "../../../src/security/bundle.ts";
import { readCa, readClient, readServer } from "../../../src/security/bundle-file.ts";
import { usages } from "../../../src/security/certificate.ts";
import { writeCa, writeClient } from "../../../src/security/issue-bundle.ts";
import { formatPem } from "../../../src/security/pem.ts";
import { isStorageBlock, rootKeysIn } from "../../../src/security/storage-keys.ts";
import {
  at,
  blocksOf,
  inspect,
  issue,
  rewrite,
  run,
  textAt,
  useAuthPlace,
} from "./auth-sandbox.ts";

useAuthPlace();

const labelsOf = (name: string) => blocksOf(name).map(({ label }) => label);
const storage = ["KRYPT-SYSTEM-ROOT-KEY", "KRYPT-DESCRIPTOR"];

describe("what is issued", () => {
  test("a P-256 CA issues P-256 keys, unless another type is asked for", async () => {
    await run("auth:new:ca", "--key-type", "p256");
    await run("auth:new:server");
    await run("auth:new:client", "--key-type", "ed25519");
    const ca = readCa(at("ca.pem"));
    const server = readServer(at("server.pem"));
    const client = readClient(at("client.pem"));
    expect([ca, server, client].map(({ key }) => keyTypeOf(key))).toEqual([
      "p256",
      "p256",
      "ed25519",
    ]);
    expect([server, client].every(({ leaf }) => leaf.verify(ca.certificate.publicKey))).toBe(true);
  });

  test("a storage key file is never replaced, and a rotation keeps its keys", async () => {
    const make = (...more: string[]) => run("auth:new:storage-key", "--out", at("key"), ...more);
    const ids = () => rootKeysIn(blocksOf("key"), "key").map(({ id }) => id);
    expect((await make("--rotate")).code).toBe(2);
    await make();
    const before = ids();
    expect([(await make()).code, ids()]).toEqual([4, before]);
    await make("--rotate");
    expect(ids()).toEqual([expect.any(String), ...before]);
  });

  test("bundles have their blocks in order, are private, and only the CA has its key", async () => {
    const ca = await run("auth:new:ca");
    expect(ca).toEqual({ code: 0, stdout: `ca bundle written to ${at("ca.pem")}\n`, stderr: "" });
    for (const kind of ["server", "client", "tcclient"]) await issue(kind);
    const leaf = ["CERTIFICATE", "CERTIFICATE", "PRIVATE KEY"];
    expect(labelsOf("ca.pem")).toEqual(["CERTIFICATE", "PRIVATE KEY", ...storage]);
    expect(labelsOf("server.pem")).toEqual([...leaf, ...storage]);
    expect([labelsOf("client.pem"), labelsOf("tc-client.pem")]).toEqual([leaf, leaf]);
    expect(blocksOf("server.pem").slice(3)).toEqual(blocksOf("ca.pem").slice(2));
    expect(readServer(at("server.pem")).hasCaKey).toBe(false);
    const names = readdirSync(at("")).sort();
    expect(names).toEqual([".lockd.lock", "ca.pem", "client.pem", "server.pem", "tc-client.pem"]);
    const modes = ["", ...names].map((name) => statSync(at(name)).mode & 0o777);
    expect(modes).toEqual([0o700, 0o600, 0o600, 0o600, 0o600, 0o600]);
  });

  test("a server without hosts is named *, and may serve and call", async () => {
    await issue("ca");
    const { dns, ips, uris } = await issue("server");
    expect([dns, ips]).toEqual([["*"], []]);
    const nodeId = /^spiffe:\/\/lockd\/server\/[0-9a-f]{8}-[0-9a-f]{4}-7/;
    expect(uris).toEqual([expect.stringMatching(nodeId), "lockd://ns/ALL?perm=rw"]);
    expect(readServer(at("server.pem")).leaf.keyUsage).toEqual(Object.values(usages));
  });

  test("hosts become names and addresses", async () => {
    await issue("ca");
    const hosts = [
      "--hosts",
      "10.0.0.5, Locks.example,[::1]",
      "--hosts",
      "bücher.de,::ffff:1.2.3.4",
    ];
    const { dns, ips } = await issue("server", ...hosts);
    expect(dns).toEqual(["locks.example", "xn--bcher-kva.de"]);
    expect(ips).toEqual(["10.0.0.5", "::1", "::ffff:102:304"]);
  });

  test.each([
    [[], ["default?perm=rw"]],
    [
      ["-n", "default=rw,orders=w,stash"],
      ["default?perm=rw", "orders?perm=w", "stash?perm=rw"],
    ],
    [
      ["-n", "Z=R", "-n", "z=w,all=r,a", "--write-all"],
      ["ALL?perm=w", "a?perm=rw", "z?perm=w"],
    ],
    [["--read-all"], ["ALL?perm=r"]],
    [["--read-all", "--write-all"], ["ALL?perm=rw"]],
  ])("a client with %j has the claims %j", async (words, claims) => {
    await issue("ca");
    const { uris } = await issue("client", "--cn", "wörker 1", ...words);
    const expected = claims.map((claim) => `lockd://ns/${claim}`);
    expect(uris).toEqual(["spiffe://lockd/sdk/w%C3%B6rker%201", ...expected]);
  });

  test.each([
    [["-n", "orders=r,orders=w"], ["cannot read in orders"]],
    [["-n", "orders=w", "--read-all"], ["cannot read in orders"]],
    [["-n", "orders=r", "--write-all"], ["cannot write in orders"]],
    [["-n", "all=w", "--read-all"], ["cannot read in ALL"]],
    [["-n", "orders=r", "--rw-all"], []],
    [["-n", "orders=rw", "--read-all"], []],
  ])("rights that do not add up are named: %j", async (words, lost) => {
    await issue("ca");
    const { code, stderr } = await run("auth:new:client", ...words);
    expect([code, stderr.match(/cannot \w+ in \w+/g) ?? []]).toEqual([0, lost]);
  });

  test("the issuer's name has the CA's own bytes, which some programs compare", async () => {
    await issue("ca", "--cn", "team-a");
    const name = (tag: number) => Buffer.from([tag, 6, ...Buffer.from("team-a")]);
    const utf8 = name(0x0c);
    const printable = name(0x13);
    const ca = readCa(at("ca.pem"));
    const der = ca.certificate.raw
      .toString("hex")
      .replaceAll(utf8.toString("hex"), printable.toString("hex"));
    const certificate = new X509Certificate(Buffer.from(der, "hex"));
    const options = { commonName: "x", nowMs: Date.now(), validForMs: 60_000 };
    await writeClient(at("client.pem"), { ...ca, certificate }, options);
    expect(readClient(at("client.pem")).leaf.raw.includes(printable)).toBe(true);
  });

  test.each([
    ["client", ["-n", "orders=x"], '--namespace "orders=x" must be'],
    ["client", ["-n", "a/b"], '--namespace "a/b" must be'],
    ["client", ["-n", " "], "--namespace is empty"],
    ["client", ["--cn", "a\u001b[2J"], "--cn must be"],
    ["client", ["--valid-for", "0"], "--valid-for must be"],
    ["client", ["--out", ""], "is empty"],
    ["server", ["--hosts", "locks:9341"], "without a port"],
    ["server", ["--hosts", "10.1"], "must be a host name"],
    ["server", [], "run 'lockd auth new ca'"],
    ["ca", ["--rotate-storage-key"], "run 'lockd auth new ca'"],
    ["ca", ["--rotate-storage-key", "--cn", "x"], "leave out --cn"],
  ])("%s %j is refused", async (kind, words, message) => {
    const { code, stdout, stderr } = await run(`auth:new:${kind}`, ...words);
    expect([code, stdout, stderr]).toEqual([2, "", expect.stringContaining(message)]);
  });

  test("an expired CA issues nothing, and one that ends first is pointed out", async () => {
    await issue("ca", "--valid-for", "24h");
    expect((await issue("client")).stderr).toContain("when its CA ends");
    await writeCa(at("ca.pem"), { commonName: "old", nowMs: 1e12, validForMs: 1_000 });
    expect(await run("auth:new:client")).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("ended at 2001"),
    });
  });
});

describe("where it is written", () => {
  test("further bundles are numbered; a CA and a named file are not replaced", async () => {
    await issue("ca");
    expect([await issue("client"), await issue("client")]).toMatchObject([
      { path: at("client.pem"), stderr: "" },
      { path: at("client02.pem"), stderr: expect.stringContaining("need --bundle") },
    ]);
    const before = [textAt("ca.pem"), textAt("client.pem")];
    expect((await run("auth:new:ca")).code).toBe(4);
    expect((await run("auth:new:client", "--out", at("client.pem"))).code).toBe(4);
    expect([textAt("ca.pem"), textAt("client.pem")]).toEqual(before);
    expect((await issue("client", "--force")).stderr).toContain("stay valid");
    expect([textAt("client.pem") === before[1], existsSync(at("client03.pem"))]).toEqual([
      false,
      false,
    ]);
  });
});

describe("a bundle that is issued again", () => {
  test("for a server keeps its node id, hosts, denylist and unknown blocks", async () => {
    await issue("ca");
    const first = await issue("server", "--hosts", "locks");
    await run("auth:revoke", "a1");
    const unknown = { label: "SOMETHING NEW", headers: { A: "b" }, bytes: Buffer.from("x") };
    appendFileSync(at("server.pem"), formatPem([unknown]));
    const second = await issue("server", "--force");
    expect(second.serial).not.toBe(first.serial);
    expect([second.uris, second.denylist]).toEqual([first.uris, ["a1"]]);
    expect(blocksOf("server.pem").at(-1)).toEqual(unknown);
    expect(second.dns).toEqual(["locks"]);
    const third = await issue("server", "--force", "--hosts", "*");
    expect(third.stderr).toContain("no longer names locks");
  });

  test("beside others, or elsewhere, has their revocations and its own node id", async () => {
    await issue("ca");
    const first = await issue("server");
    await run("auth:revoke", "a1");
    for (const out of [[], ["--out", at("../elsewhere/locks.pem")]]) {
      const { denylist, uris } = await issue("server", ...out);
      expect(denylist).toEqual(["a1"]);
      expect(uris[0]).not.toBe(first.uris[0]);
    }
  });

  test("for a client says so if its name or rights change", async () => {
    await issue("ca");
    const options = ["--cn", "ann", "-n", "orders=w"];
    await issue("client", ...options);
    expect((await issue("client", "--force", ...options)).stderr).not.toContain("it was for");
    expect((await issue("client", "--force")).stderr).toMatch(
      /it was for --cn ann -n orders=w, and is now for --cn \S+ -n default=rw/,
    );
  });

  const kinds = ["server", "client"];

  test.each(kinds)("a %s trusts the old CA only during a planned change-over", async (kind) => {
    await issue("ca", "--cn", "old");
    await issue(kind);
    await issue("ca", "--cn", "new", "--out", at("next.pem"));
    copyFileSync(at(`${kind}.pem`), at("both.pem"));
    rewrite("both.pem", (blocks) => [...blocks, ...blocksOf("next.pem").slice(0, 1)]);
    const casAfter = async (name: string) => {
      const { cas } = await issue(kind, "--ca-in", at("next.pem"), "--out", at(name), "--force");
      return cas.map(({ subject }) => subject);
    };
    expect(await casAfter(`${kind}.pem`)).toEqual(["CN=new"]);
    expect(await casAfter("both.pem")).toEqual(["CN=new", "CN=old"]);
  });
});

describe("storage keys", () => {
  const keysOf = (info: {
    storage_key?: string | undefined;
    retired_storage_keys?: string[] | undefined;
  }) => [info.storage_key, ...(info.retired_storage_keys ?? [])];

  test("a rotation keeps the CA, and reaches a server with its next bundle", async () => {
    const first = await issue("ca");
    await issue("server");
    const second = await issue("ca", "--rotate-storage-key");
    expect(second.serial).toBe(first.serial);
    expect(second.retired_storage_keys).toEqual([first.storage_key]);
    expect(keysOf(await issue("server", "--force"))).toEqual(keysOf(second));
  });

  test("a new CA keeps the keys of the one it replaces", async () => {
    const first = await issue("ca");
    const second = await issue("ca", "--force");
    expect(second.serial).not.toBe(first.serial);
    expect(second.retired_storage_keys).toEqual([first.storage_key]);
  });

  test("a server bundle keeps its key when it moves to another CA", async () => {
    const own = await issue("ca");
    await issue("server");
    const other = await issue("ca", "--out", at("other.pem"));
    const moved = await issue("server", "--force", "--ca-in", at("other.pem"));
    expect(keysOf(moved)).toEqual([other.storage_key, own.storage_key]);
    expect(keysOf(await inspect("other.pem"))).toEqual(keysOf(moved));
    expect(moved.stderr).toContain(`added the storage key ${own.storage_key}`);
    expect(moved.stderr).toContain(`to ${other.storage_key}: restart the server`);
    expect((await issue("server", "--force", "--ca-in", at("other.pem"))).stderr).toBe(
      "note: a running server loads it by itself\n",
    );
  });

  test("a CA from a pipe cannot take the bundle's key, which is pointed out", async () => {
    const own = await issue("ca");
    await issue("server");
    await issue("ca", "--out", at("other.pem"));
    execFileSync("mkfifo", [at("pipe")]);
    const writer = spawn("cp", [at("other.pem"), at("pipe")]);
    onTestFinished(() => void writer.kill());
    const { stderr } = await issue("server", "--force", "--ca-in", at("pipe"));
    expect(stderr).toContain(`the CA lacks the storage key ${own.storage_key}`);
  });

  test("an outdated copy of the CA does not undo a rotation", async () => {
    await issue("ca");
    copyFileSync(at("ca.pem"), at("copy.pem"));
    const rotated = await issue("ca", "--rotate-storage-key");
    await issue("server");
    const again = await issue("server", "--force", "--ca-in", at("copy.pem"));
    expect(keysOf(again)).toEqual(keysOf(rotated));
    expect(keysOf(await inspect("copy.pem"))).toEqual(keysOf(rotated));
  });

  test("a CA without one gets that of the server bundle, else a new one", async () => {
    await issue("ca");
    const strip = () => rewrite("ca.pem", (blocks) => blocks.filter((one) => !isStorageBlock(one)));
    strip();
    const first = await issue("server");
    expect(keysOf(await inspect("ca.pem"))).toEqual([expect.any(String)]);
    expect(keysOf(first)).toEqual(keysOf(await inspect("ca.pem")));
    strip();
    expect(keysOf(await issue("server", "--force"))).toEqual(keysOf(first));
    expect(keysOf(await inspect("ca.pem"))).toEqual(keysOf(first));
  });

  test("no command overwrites a file with a key that it would not keep", async () => {
    await issue("ca");
    await issue("server");
    await issue("ca", "--out", at("other.pem"));
    await issue("server", "--ca-in", at("other.pem"), "--out", at("foreign.pem"));
    writeFileSync(at("cut.pem"), textAt("foreign.pem").slice(0, -40));
    const names = readdirSync(at("")).sort();
    const before = names.map(textAt);
    for (const [id = "", out = "", ...more] of [
      ["auth:new:client", "server.pem", "--force"],
      ["auth:new:tcclient", "ca.pem", "--force"],
      ["auth:new:server", "ca.pem", "--force"],
      ["auth:new:server", "other.pem", "--force"],
      ["auth:new:server", "cut.pem", "--force"],
      ["auth:new:ca", "cut.pem", "--force"],
      ["auth:revoke", "foreign.pem", "--force", "a1"],
      ["auth:revoke", "ca.pem", "--force", "a1"],
      ["tc:ca-export", "server.pem"],
    ]) {
      const { code, stderr } = await run(id, "--out", at(out), ...more);
      expect([id, out, code, stderr]).toEqual([id, out, 2, expect.stringContaining("key")]);
    }
    expect(readdirSync(at("")).sort().map(textAt)).toEqual(before);
  });
});
