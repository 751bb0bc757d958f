/** `tc init --no-serve`, `tc invite` and `auth export-storage-key`, which need no server. */
import { existsSync, mkdirSync, readdirSync, statSync, writeFileSync } from "node:fs";
import { hostname } from "node:os";
import { expect, test, vi } from "vitest";
import { loadConfig } from "../../../../../src/cli/connection/config-file.ts";
import { parseToken } from "../../../../../src/features/islands/security/token.ts";
import {
  at,
  blocksOf,
  issue,
  run,
  textAt,
  useAuthPlace,
} from "../../../../cli/auth/auth-sandbox.ts";

useAuthPlace();

const init = (...words: string[]) => run("tc:init", "--no-serve", ...words);
const saved = async () => (await loadConfig(at("config.yaml"), {})).values;
const refusal = (text: string) => ({ code: 2, stderr: expect.stringContaining(text) });

function files(): Record<string, string> {
  const names = readdirSync(at("")).filter((name) => statSync(at(name)).isFile());
  return Object.fromEntries(names.map((name) => [name, textAt(name)]));
}

function writeConfig(text: string): void {
  mkdirSync(at(""), { recursive: true });
  writeFileSync(at("config.yaml"), text);
}

test("init saves a durable store and secure rules, and prints no token to a pipe", async () => {
  const { stdout } = await init("eu", "--invite", "us");
  expect(stdout).toContain("\n  lockd tc invite us\n");
  expect(existsSync(at("invitations"))).toBe(false);
  expect(await saved()).toEqual({
    "island-name": "eu",
    "tc-allow-default-ca": true,
    "tc-require-spiffe": true,
    self: `https://${hostname().toLowerCase()}:9341`,
    listen: ":9341",
    store: `disk://${at("store")}`,
  });
  const before = files();
  expect((await init("eu")).code).toBe(0);
  expect(await init("us")).toMatchObject(refusal("belongs to the island eu"));
  expect(files()).toEqual(before);
});

test("a config file keeps its comments and settings, and gets no secret", async () => {
  writeConfig("# mine\nmax-ttl: 5m # short\nstore: mem://\nclient:\n  namespace: 2024.10\n");
  const { stderr } = await init("eu", "--azure-key", "c2VjcmV0", "--default-ttl", "10s");
  expect(textAt("config.yaml")).toMatch(/^# mine\nmax-ttl: 5m # short\n.*namespace: 2024\.10\n/s);
  expect(await saved()).toMatchObject({ "default-ttl": "10s", store: `disk://${at("store")}` });
  expect(stderr).toContain("azure-key is not saved");
  expect(JSON.stringify(files()) + stderr).not.toContain("c2VjcmV0");
});

test("one flag corrects both addresses, and the former one is forgotten", async () => {
  await init("eu", "--listen", "127.0.0.1:7001");
  expect(await saved()).toMatchObject({ self: "https://127.0.0.1:7001" });
  await init("eu", "--self", "https://eu.example.org:7002");
  expect(await saved()).toMatchObject({ listen: ":7002" });
  expect(textAt("islands.json")).not.toContain("7001");
  await init("eu", "--listen", ":7003");
  expect(await saved()).toMatchObject({ self: "https://eu.example.org:7002", listen: ":7003" });
  await init("eu", "--listen", "127.0.0.1:7004", "--self", "https://127.0.0.1:7014");
  await init("eu", "--listen", "127.0.0.1:7004");
  expect(await saved()).toMatchObject({ self: "https://127.0.0.1:7004" });
});

test.each([
  [["EU"], "must be 1 to 32"],
  [["eu", "--invite", "eu"], "this island itself"],
  [["eu", "--listen", "127.0.0.1:0"], "fixed port"],
  [["eu", "--witness", "/plain/path"], "write disk:///plain/path"],
  [["eu", "--self", "http://eu:1"], "must be https://"],
  [["eu", "--store", "dsk:///x"], "dsk"],
  [["eu", "--max-ttl", "soon"], "max-ttl"],
  [["eu", "--disable-mtls"], "mutual TLS"],
  [["eu", "--join", "https://us:1"], "by hand"],
  [["eu", "--witness", "mem://"], "must outlive"],
  [["eu", "--witness", "disk:///dev/null/witness"], "ENOTDIR"],
])("init %j is refused, and writes nothing", async (words, text) => {
  expect(await init(...words)).toMatchObject(refusal(text));
  expect(existsSync(at(""))).toBe(false);
});

test("init refuses a bundle of another CA, and a witness in its own store", async () => {
  const store = `disk://${at("../../../../cli/store")}`;
  expect(await init("eu", "--store", store, "--witness", store)).toMatchObject(refusal("third"));
  await issue("ca", "--out", at("../other.pem"));
  await issue("server", "--ca-in", at("../other.pem"));
  const before = files();
  expect(await init("eu")).toMatchObject(refusal("server.pem belongs to another CA"));
  expect(files()).toEqual(before);
});

test("invite prints one command, and refuses what cannot work", async () => {
  expect(await run("tc:invite", "us")).toMatchObject(refusal("lockd tc init"));
  await init("eu", "--self", "https://eu.example.org:9341");
  const { stdout } = await run("tc:invite", "--client", "worker-1", "-n", "orders=rw");
  const [, token = ""] = /^lockd connect (\S+)\n$/.exec(stdout) ?? [];
  expect(parseToken(token)).toMatchObject({ kind: "client", address: "eu.example.org:9341" });
  expect(await run("tc:invite", "eu")).toMatchObject(refusal("already"));
  expect(await run("tc:invite", "us", "--coordinator")).toMatchObject(refusal("needs --client"));
  vi.stubEnv("LOCKD_TOKEN", token);
  expect(await run("tc:join")).toMatchObject(refusal("use lockd connect"));
  const other = ["--endpoint", "https://eu.example.org:9341", "--no-serve"];
  expect(await run("tc:join", ...other)).toMatchObject(refusal("--no-serve needs a token"));
});

test("export-storage-key writes only the storage key, and never over a bundle", async () => {
  await init("eu");
  const exported = (name: string, ...words: string[]) =>
    run("auth:export-storage-key", "--out", at(name), ...words);
  expect((await exported("eu.key")).code).toBe(0);
  const ofStorage = blocksOf("server.pem").filter(({ label }) => label.startsWith("KRYPT"));
  expect(blocksOf("eu.key")).toEqual(ofStorage);
  expect(statSync(at("eu.key")).mode & 0o777).toBe(0o600);
  expect((await exported("eu.key")).code).toBe(4);
  expect(await exported("server.pem", "--force")).toMatchObject(refusal("is a bundle"));
});

test("the password of a collector is not saved", async () => {
  const { stderr } = await init("eu", "--otlp-endpoint", "http://ann:hush@127.0.0.1:4318");
  expect(stderr).toContain("otlp-endpoint is not saved");
  expect(JSON.stringify(files()) + stderr).not.toContain("hush");
});

test.each([
  ["server", "eu.pem"],
  ["tcclient", "tc-client.pem"],
])("a %s bundle from a cluster by hand keeps init from making a second", async (kind, name) => {
  await issue("ca");
  await issue(kind, "--out", at(name));
  const before = files();
  expect(await run("tc:invite", "ap")).toMatchObject(refusal("write `island-name: NAME`"));
  expect(await init("eu")).toMatchObject(refusal(`${name} belongs to a server that was set up`));
  expect(files()).toEqual(before);
  await issue("server");
  expect((await init("eu")).stderr).toContain("is a new store; if this server has data");
  expect(textAt(name)).toBe(before[name]);
});

test("the URL that is advised for a witness's directory can be pasted", async () => {
  const refused = await init("eu", "--witness", "/mnt/r&d #1");
  expect(refused).toMatchObject(refusal("write 'disk:///mnt/r&d%20%231'"));
});
