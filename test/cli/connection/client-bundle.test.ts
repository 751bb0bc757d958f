/** Which bundle a command presents, and what it hands on to the commands that follow. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterAll, beforeEach, expect, test, vi } from "vitest";
import { connect, connectEach } from "../../../src/cli/connection/connect.ts";
import type { ConnectFlags } from "../../../src/cli/connection/mode.ts";
import { shellLines } from "../../../src/cli/output/eval-output.ts";
import { failureReport } from "../../../src/cli/output/failure-report.ts";
import { note } from "../../../src/cli/output/output.ts";
import { Shell } from "../../../src/cli/shell/shell.ts";
import { emptyState, encodeState, stateVariable } from "../../../src/cli/shell/shell-state.ts";
import { releaseVariables } from "../../../src/cli/shell/shell-variables.ts";
import { TestCa } from "../../support/certificates.ts";

vi.mock("../../../src/cli/output/output.ts", { spy: true });
vi.mocked(note).mockImplementation(() => {});

const ca = await TestCa.make();
const [user, tc, server, bare] = await Promise.all([
  ca.client(),
  ca.tcClient(),
  ca.server(),
  ca.leaf({}),
]);
const root = mkdtempSync(path.join(tmpdir(), "lockd-bundles-"));
afterAll(() => rmSync(root, { recursive: true }));

let directory = "";
let made = 0;
beforeEach(() => {
  directory = path.join(root, String(made++));
  mkdirSync(directory);
});

const at = (name: string) => path.join(directory, name);

function put(files: Record<string, string | { pem: string }>): void {
  for (const [name, file] of Object.entries(files)) {
    writeFileSync(at(name), typeof file === "string" ? file : file.pem);
  }
}

async function connected(flags: ConnectFlags, env = {}, takesTcBundle = false) {
  const typed = new Set(Object.keys(flags));
  const all = { LOCKD_CONFIG_DIR: directory, ...env };
  const connection = await connect({ flags, typed, env: all, takesTcBundle });
  await connection.lockd.close();
  return connection;
}

async function used(...given: Parameters<typeof connected>): Promise<string | undefined> {
  const { credentials } = await connected(...given);
  return credentials && path.basename(credentials.source);
}

const refusal = (flags: ConnectFlags, takesTcBundle = false) =>
  connected(flags, {}, takesTcBundle).then(() => undefined, failureReport);

const host = { server: "host" };

test("discovery takes the one user's bundle, and one without URIs only in its place", async () => {
  expect(await used(host)).toBeUndefined();
  put({ "client-old.pem": bare, "client-tc.pem": tc, "client-x.pem": "junk", "mine.pem": user });
  expect(await used(host)).toBe("client-old.pem");
  put({ "client.pem": user });
  expect(await used(host)).toBe("client.pem");
});

test("of two bundles none is chosen, and both are listed", async () => {
  put({ "client.pem": user, "client02.pem": user });
  expect(await refusal(host)).toMatchObject({
    exitCode: 2,
    text: expect.stringContaining(`${at("client.pem")}, ${at("client02.pem")}`),
  });
});

test("transaction commands prefer a TC bundle, which all others refuse", async () => {
  put({ "client.pem": user });
  expect(await used(host, {}, true)).toBe("client.pem");
  put({ "tc-client.pem": tc });
  expect([await used(host, {}, true), await used(host)]).toEqual(["tc-client.pem", "client.pem"]);
  const named = { ...host, bundle: at("tc-client.pem") };
  expect(await used(named, {}, true)).toBe("tc-client.pem");
  expect(await refusal(named)).toMatchObject({ exitCode: 7, json: { error: "no_client_bundle" } });
});

test("to read all namespaces, a TC bundle replaces only a client bundle that cannot", async () => {
  const presented = async (env = {}) => {
    const input = { flags: host, typed: new Set(["server"]), readsAllNamespaces: true };
    const { lockd, credentials } = await connect({
      ...input,
      env: { LOCKD_CONFIG_DIR: directory, ...env },
    });
    await lockd.close();
    return path.basename(credentials?.source ?? "");
  };
  put({ "client.pem": user, "tc-client.pem": tc });
  expect(await presented()).toBe("tc-client.pem");
  expect(await presented({ LOCKD_CLIENT_BUNDLE: at("client.pem") })).toBe("tc-client.pem");
  put({ "client.pem": await ca.client({ ALL: "r" }) });
  expect(await presented()).toBe("client.pem");
});

test("a server bundle is no client bundle, and a missing one is a usage error", async () => {
  put({ "server.pem": server, "client.pem": user });
  expect(await refusal({ ...host, bundle: at("server.pem") }, true)).toMatchObject({
    exitCode: 7,
    text: expect.stringContaining("is a server bundle"),
  });
  expect(await refusal({ ...host, bundle: at("gone.pem") })).toMatchObject({ exitCode: 2 });
});

test("flag, environment, config file; a context or island brings its own", async () => {
  const names = ["flag", "env", "file", "context", "eu", "eu-tc", "client"];
  put(Object.fromEntries(names.map((name) => [`${name}.pem`, user])));
  put({
    "config.yaml": `client:
      bundle: file.pem
      islands:
        eu: {server: e, bundle: $LOCKD_CONFIG_DIR/eu.pem, tc-bundle: eu-tc.pem}
        us: {server: u}
        lab: {server: l, disable-mtls: true}`,
    "contexts.json": JSON.stringify({
      contexts: { c: { server: "c", bundle: at("context.pem") } },
    }),
  });
  const env = { LOCKD_CLIENT_BUNDLE: at("env.pem") };
  expect(await used(host)).toBe("file.pem");
  expect(await used(host, env)).toBe("env.pem");
  expect(await used({ island: "eu", bundle: at("flag.pem") }, env)).toBe("flag.pem");
  expect(await used({}, { ...env, LOCKD_CONTEXT: "c" })).toBe("context.pem");
  expect(await used(host, { ...env, LOCKD_CONTEXT: "c" })).toBe("env.pem");
  expect(await used({ island: "eu" }, env)).toBe("eu.pem");
  expect(await used({ island: "eu" }, env, true)).toBe("eu-tc.pem");
  expect(await used({ island: "us" }, env)).toBe("env.pem");
  const ofEu = (await connected({ island: "eu" })).mode.variables;
  expect(await used({ island: "us" }, ofEu)).toBe("file.pem");
  expect(await connected({ island: "lab" })).toMatchObject({
    credentials: undefined,
    mode: { endpoints: "http://l:9341" },
  });
});

test("without mutual TLS no bundle is looked at", async () => {
  const env = { LOCKD_CLIENT_BUNDLE: at("gone.pem") };
  const plain = [{ server: "http://h" }, { server: "unix:///x" }, { store: "mem://" }];
  for (const flags of plain) expect((await connected(flags, env)).mode.variables ?? {}).toEqual({});
  const proxied = await connected({ server: "https://h", "disable-mtls": true }, env);
  expect(proxied.mode.variables).toMatchObject({ LOCKD_CLIENT_DISABLE_MTLS: "1" });
});

test("the bundle is exported by its absolute path; release unsets only our own", async () => {
  put({ "a$b.pem": user });
  const relative = path.relative(".", at("a$b.pem"));
  const ours = (await connected({ ...host, bundle: relative })).mode.variables ?? {};
  expect(ours.LOCKD_CLIENT_BUNDLE).toBe(at("a$b.pem"));
  expect(await used(host, ours)).toBe("a$b.pem");
  const releaseLines = (exported: Record<string, string>, replaced = {}) => {
    const state = encodeState({ ...emptyState, exported, replaced });
    const shell = new Shell({ ...exported, [stateVariable]: state });
    return shellLines(releaseVariables(shell, { key: "k" }));
  };
  expect(releaseLines(ours)).toContain("unset LOCKD_CLIENT_BUNDLE\n");
  const users = (await connected(host, { LOCKD_CLIENT_BUNDLE: relative })).mode.variables ?? {};
  expect(users).toEqual({ LOCKD_CLIENT_BUNDLE: at("a$b.pem") });
  expect(releaseLines(users, users)).not.toContain("unset LOCKD_CLIENT_BUNDLE");
});

test("inline, a server bundle names the store's key; a client bundle is ignored", async () => {
  put({ "server.pem": server, "client.pem": user });
  const handed = async (flags: ConnectFlags, env = {}) =>
    (await connected({ store: "mem://", ...flags }, env)).mode.variables?.LOCKD_BUNDLE;
  const bundle = path.relative(".", at("server.pem"));
  expect(await handed({})).toBeUndefined();
  expect(await handed({ bundle })).toBe(at("server.pem"));
  expect(await handed({ bundle, "disable-storage-encryption": true })).toBeUndefined();
  expect(await handed({ bundle: at("client.pem") })).toBeUndefined();
  const env = { LOCKD_BUNDLE: bundle };
  expect(await handed({ bundle: at("client.pem") }, env)).toBe(at("server.pem"));
});

test("only the server's memory store in the config file is warned of", async () => {
  put({ "config.yaml": "store: mem://" });
  vi.mocked(note).mockClear();
  await connected({ store: "mem://" });
  await connected(host);
  expect(note).not.toHaveBeenCalled();
  await connected({});
  expect(note).toHaveBeenCalledExactlyOnceWith(expect.stringContaining("excludes nobody"));
});

test("a typed client bundle needs a server; with a chosen store it is noted", async () => {
  put({ "client.pem": user, "server.pem": server, "config.yaml": "store: mem://" });
  const bundle = at("client.pem");
  expect(await refusal({ bundle })).toMatchObject({
    exitCode: 2,
    text: expect.stringContaining("--server"),
  });
  const env = { LOCKD_CONFIG_DIR: directory };
  const input = { flags: { bundle }, typed: new Set(["bundle"]), env };
  const each = connectEach(input, { each: false, allIslands: false, max: 1 });
  await expect(each).rejects.toThrow("--server");
  const isNoted = async (...given: Parameters<typeof connected>) => {
    vi.mocked(note).mockClear();
    await connected(...given);
    return vi.mocked(note).mock.calls.join().includes("is ignored");
  };
  expect(await isNoted({ bundle, store: "mem://" })).toBe(true);
  expect(await isNoted({ bundle, inline: true })).toBe(true);
  expect(await isNoted({ bundle }, { LOCKD_STORE: "mem://" })).toBe(true);
  expect(await isNoted({}, { LOCKD_CLIENT_BUNDLE: bundle })).toBe(false);
  expect(await isNoted({ bundle: at("server.pem") })).toBe(false);
});

test("what acquire exported for one server is not presented to another", async () => {
  put({
    "client.pem": user,
    "a.pem": user,
    "config.yaml": "client: {islands: {a: {server: a, bundle: a.pem}, b: {server: b}}}",
    "contexts.json": JSON.stringify({ contexts: { c: { server: "c" } } }),
  });
  const exported = { LOCKD_CLIENT_SERVER: "a", LOCKD_CLIENT_BUNDLE: at("a.pem") };
  expect(await used({}, exported)).toBe("a.pem");
  for (const flags of [{ island: "b" }, { island: "c" }, { context: "c" }]) {
    const { credentials, mode } = await connected(flags, exported);
    expect(credentials?.source).toBe(at("client.pem"));
    expect(mode).toMatchObject({ endpoints: flags.island ?? flags.context });
  }
});

test("an exported bundle gives way to the TC client bundle of its own CA only", async () => {
  const exported = { LOCKD_CLIENT_BUNDLE: at("x.pem"), LOCKD_CLIENT_ADDED: "LOCKD_CLIENT_BUNDLE" };
  put({ "x.pem": user, "tc-client-far.pem": await (await TestCa.make()).tcClient() });
  expect(await used(host, exported, true)).toBe("x.pem");
  put({ "tc-client.pem": tc });
  expect(await used(host, exported, true)).toBe("tc-client.pem");
  expect(await used(host, { LOCKD_CLIENT_BUNDLE: at("x.pem") }, true)).toBe("x.pem");
});
