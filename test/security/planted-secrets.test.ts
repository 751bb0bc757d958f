/**
 * Plants marked secrets, mangled in every usual way, in each flag, variable, option and file that
 * takes a secret or the path of one, and searches all output for them.
 */
import { generateKeyPairSync } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { Socket } from "node:net";
import { tmpdir } from "node:os";
import path from "node:path";
import { inspect } from "node:util";
import { afterAll, afterEach, beforeEach, expect, test, vi } from "vitest";
import { failure, LockdError } from "../../src/api/errors.ts";
import { collectOut } from "../../src/cli/output/output.ts";
import { readManifest } from "../../src/cli/program.ts";
import { createClient, loadBundle, openLockd } from "../../src/index.ts";
import { TestCa } from "../support/certificates.ts";
import { commandClass } from "../support/command-class.ts";

// `serve` reads all its settings and files, and opens its store, but then must end.
vi.mock("../../src/server/server.ts", () => ({
  startServer: () => Promise.reject(failure("listen_failed", "this test starts no server")),
}));

const directory = mkdtempSync(path.join(tmpdir(), "lockd-secrets-"));
afterAll(() => rmSync(directory, { recursive: true }));

function fileWith(content: string, name = "planted"): string {
  writeFileSync(path.join(directory, name), content, { mode: 0o600 });
  return path.join(directory, name);
}

const ca = await TestCa.make();
const { pem: bundle, key } = await ca.server();
const keyPem = String(key.export({ type: "pkcs8", format: "pem" }));
const good = fileWith(bundle, "good");
const base64 = (text: string) => Buffer.from(text).toString("base64");
const mark = "m4rk3d";
const accountKey = `${`${mark}/A`.repeat(11).slice(0, 86)}==`;
const closed = "127.0.0.1:9";

const keyForms = {
  bundle,
  "on one line": bundle.replaceAll("\n", " "),
  "with \\n": bundle.replaceAll("\n", "\\n"),
  "in base64": base64(bundle),
  "in lines of base64": base64(`# a\n${keyPem}`).replace(/.{76}/g, "$&\n"),
  "without BEGIN": keyPem.split("\n")[1] ?? "",
  "account key": accountKey,
  "SAS token": `sv=2024-11-04&sp=rw&sig=${mark}%3D`,
  invitation: `${closed}/c${mark.repeat(22)}`,
  "libpq string": `host=127.0.0.1 port=9 password='${mark} ${mark}'`,
  "ODBC string": `Server=127.0.0.1;Pwd=${mark};`,
  "Azure string": `AccountName=acct;AccountKey=${accountKey};BlobEndpoint=http://${closed}`,
};

const urlForms = Object.fromEntries(
  Object.entries({ "postgres://": "@/#% ", "https://": "@/#,", "s3://": "/", "": "%" }).flatMap(
    ([scheme, characters]) =>
      [...characters].map((character) => [
        `${scheme}user:a${character}b@host`,
        `${scheme}app:${mark}${character}${mark}@${closed}/shop`,
      ]),
  ),
);

Object.assign(urlForms, {
  encoded: encodeURIComponent(`postgres://app:${mark}@${closed}/shop`),
  "without a colon": `postgres//app:${mark}@${closed}/shop`,
  "with & in a parameter": `postgres://app@${closed}/shop?password=a&${mark}`,
});

const keyLines = [...bundle.matchAll(/KEY-----\n(?:.*: .*\n)*\n?(.{40,})/g)].map(([, one]) => one);

/** Pieces of the secrets, also in each alignment of base64. */
const traces = [
  mark,
  ...keyLines.flatMap((line = "") => [
    ...[line.slice(22, 32), line.slice(32, 42)].filter((piece) => !piece.includes("//")),
    ...[30, 31, 32].map((at) => base64(line.slice(at, at + 12))),
  ]),
].map((trace) => trace.toLowerCase());

let leaks: string[];
let stderr: string;

beforeEach(() => {
  leaks = [];
  // Whatever address lockd makes of a secret, nothing is looked up or called.
  vi.spyOn(Socket.prototype, "connect").mockImplementation(function (this: Socket) {
    const refused = Object.assign(new Error("connect ECONNREFUSED"), { code: "ECONNREFUSED" });
    setImmediate(() => this.destroy(refused));
    return Object.assign(this, { connecting: true });
  });
  vi.spyOn(process.stderr, "write").mockImplementation((text) => {
    stderr += Buffer.from(text);
    return true;
  });
});

afterEach(() => vi.restoreAllMocks());

function search(place: string, output: string): void {
  const line = output.split("\n").find((one) => traces.some((t) => one.toLowerCase().includes(t)));
  if (line !== undefined) leaks.push(`${place}: ${line.slice(0, 150)}`);
}

const usualEnv = {
  HOME: directory,
  LOCKD_CONFIG_DIR: directory,
  LOCKD_CLIENT_RETRIES: "0",
  LOCKD_CLIENT_LOG_LEVEL: "debug",
  LOCKD_STORAGE_RETRY_ATTEMPTS: "1",
  LOCKD_S3_ACCESS_KEY_ID: "id",
  LOCKD_S3_SECRET_ACCESS_KEY: "key",
  LOCKD_AZURE_ENDPOINT: `http://${closed}`,
  AZURE_STORAGE_KEY: "a2V5",
  AWS_EC2_METADATA_DISABLED: "true",
};

/** Runs a command in this process, and returns all that it prints. */
async function run([id = "", ...words]: readonly string[], env: object = {}): Promise<string> {
  const Command = (await commandClass(id)) as unknown as new (
    ...args: unknown[]
  ) => { execute(): Promise<void> };
  const ownEnv = process.env;
  const signals = ["SIGINT", "SIGTERM", "SIGHUP", "uncaughtException", "unhandledRejection"];
  const before = signals.map((name) => process.listeners(name as "SIGINT"));
  process.env = { ...usualEnv, ...env };
  stderr = "";
  try {
    const command = new Command(words, { id, version: "0.0.0", longForm: false });
    Object.assign(command, { exitWithin() {} });
    return (await collectOut(() => command.execute())) + stderr;
  } finally {
    process.env = ownEnv;
    process.exitCode = undefined;
    for (const [at, name] of signals.entries()) {
      const added = process.listeners(name as "SIGINT").filter((one) => !before[at]?.includes(one));
      for (const listener of added) process.off(name, listener);
    }
  }
}

const server = `--server=https://${closed}`;
const memory = "--store=mem://";
const azure = "--store=azure://acct/container";
const tls = ["cert", "key", "ca"].map((part) => `--tls-${part}=${good}`);
const out = `--out=${directory}/out`;

/** For each flag that concerns a secret, the command lines that make use of it. */
const uses: Record<string, string[][]> = {
  config: [["get", "k"]],
  server: [["get", "k"], ["config:show"], ["context:add", "c"]],
  store: [["get", "k"], ["config:show"], ["context:add", "c"], ["serve"]],
  bundle: [
    ["get", "k", server],
    ["serve", memory],
    ["context:add", "c", server],
  ],
  "tls-cert": [
    ["get", "k", server, ...tls],
    ["serve", memory, ...tls],
  ],
  "tls-key": [
    ["get", "k", server, ...tls],
    ["serve", memory, ...tls],
  ],
  "tls-ca": [
    ["get", "k", server, ...tls],
    ["serve", memory, ...tls],
  ],
  "storage-key-file": [["serve", `--store=disk://${directory}/store`]],
  "denylist-path": [["serve", memory, ...tls]],
  "rights-file": [["serve", memory, ...tls]],
  "tc-trust-dir": [["serve", memory, ...tls]],
  "tc-client-bundle": [
    ["serve", memory, ...tls, `--self=https://${closed}`, `--join=https://${closed}`],
  ],
  "tc-witness": [["serve", memory, ...tls, `--self=https://${closed}`]],
  witness: [["tc:init", "eu", memory, `--self=https://${closed}`]],
  self: [["serve", memory]],
  join: [["serve", memory, ...tls, `--self=https://${closed}`]],
  "otlp-endpoint": [["serve", memory]],
  "azure-key": [["serve", azure]],
  "azure-endpoint": [["serve", azure]],
  "azure-sas-token": [["serve", azure]],
  "azure-sas-token-file": [["serve", azure]],
  postgres: [["run", "k", memory, "true"]],
  in: [
    ["auth:inspect", "client"],
    ["auth:verify", "server"],
  ],
  "ca-in": [["auth:new:client", out, "--force"]],
  "server-in": [["auth:revoke", "2f1c9a07d3b6e451"]],
  "server-bundle": [["tc:leave", `--endpoint=https://${closed}`]],
  "trust-dir": [["tc:trust:list"]],
  ca: [["tc:trust:add"]],
  endpoint: [["tc:list", `--bundle=${good}`]],
  "storage-key": [["tc:join", "x"]],
};

/** Their descriptions only mention a secret. */
const harmless = ["key-type"];

const { commands } = readManifest(path.join(import.meta.dirname, "../.."));
const allFlags = Object.values(commands).flatMap(({ flags }) => Object.values(flags));
const concernsSecret =
  /bundle|private key|storage key|shared key|SAS|password|\bURL\b|\bCAs?\b|PEM/;

test("every flag that concerns a secret is planted", () => {
  const names = allFlags
    .filter((flag) => flag.type === "option" && concernsSecret.test(flag.description ?? ""))
    .map(({ name }) => name);
  expect([...new Set(names)].filter((name) => !(name in uses))).toEqual(harmless);
  expect(keyLines).toHaveLength(2);
});

const takesUrl = /^(server|store|postgres|self|join|.*witness|.*endpoint)$/;

function formsOf(name: string): [string, string][] {
  // Any word is a collector's host name.
  if (name === "otlp-endpoint") return Object.entries(urlForms);
  return Object.entries(takesUrl.test(name) ? { ...keyForms, ...urlForms } : keyForms);
}

/** lockd waits for the end of a write if the file of a SAS token holds none. */
const isPlantedInFile = (name: string, form: string) =>
  !takesUrl.test(name) && (!/token-?file/i.test(name) || form === "SAS token");

test.for(Object.entries(uses))("--%s", async ([name, lines]) => {
  for (const [form, secret] of formsOf(name)) {
    for (const line of lines) {
      const place = `${line[0]} ${form}`;
      const output = await run([...line, `--${name}=${secret}`]);
      expect(output).not.toMatch(/\(see lockd .* --help\)/);
      search(place, output);
      if (!isPlantedInFile(name, form)) continue;
      search(`${place} in the file`, await run([...line, `--${name}`, fileWith(secret)]));
    }
    const split = secret.split(/\s+/);
    if (split.length === 1) continue;
    search(`${form} unquoted`, await run([...(lines[0] ?? []), "--json", `--${name}`, ...split]));
  }
  expect(leaks).toEqual([]);
});

const isSettable = (name: string) =>
  name === "postgres" || name in { ...commands.serve?.flags, ...commands.get?.flags };

test.for(Object.keys(uses).filter(isSettable))(
  "the variables and config keys of %s",
  async (name) => {
    const upper = name.toUpperCase().replaceAll("-", "_");
    const isGlobal = name in (commands.get?.flags ?? {}) || name === "postgres";
    for (const [form, secret] of formsOf(name)) {
      const value = JSON.stringify(secret);
      const config = `${name}: ${value}\nclient: { ${name.replaceAll("-", "_")}: ${value} }`;
      const sources = [
        { [`LOCKD_${upper}`]: secret },
        ...(isGlobal ? [{ [`LOCKD_CLIENT_${upper}`]: secret }] : []),
        { LOCKD_CONFIG: fileWith(config) },
      ];
      for (const env of sources) {
        const place = `${Object.keys(env)} ${form}`;
        search(`config show ${place}`, await run(["config:show", "--json"], env));
      }
    }
    expect(leaks).toEqual([]);
  },
);

test.for(Object.entries(keyForms))("doctor with %s in the server's files", async ([, secret]) => {
  const names = ["BUNDLE", "CLIENT_BUNDLE", "RIGHTS_FILE", "DENYLIST_PATH", "STORAGE_KEY_FILE"];
  for (const value of [secret, fileWith(secret)]) {
    const env = Object.fromEntries(names.map((name) => [`LOCKD_${name}`, value]));
    search("doctor", await run(["doctor", "--json", server], env));
  }
  expect(leaks).toEqual([]);
});

test.for(["server", "store", "postgres", "config"])("doctor --%s", async (name) => {
  for (const secret of [keyForms["libpq string"], `postgres://app:${mark}# ${mark}@${closed}/a`]) {
    search("doctor", await run(["doctor", `--${name}=${secret}`]));
  }
  expect(leaks).toEqual([]);
});

const s3 = `--store=s3://${closed}/bucket`;
const postgres = `--store=postgres://app@${closed}/shop?sslmode=require`;

test.for<[string, string[], object?]>([
  ["LOCKD_TOKEN", ["connect"]],
  ["LOCKD_S3_SECRET_ACCESS_KEY", ["get", "k", s3]],
  ["LOCKD_S3_SESSION_TOKEN", ["get", "k", s3]],
  ["AWS_CA_BUNDLE", ["get", "k", s3]],
  ["HTTPS_PROXY", ["get", "k", s3]],
  ["HTTP_PROXY", ["get", "k", azure]],
  ["AZURE_STORAGE_KEY", ["get", "k", azure]],
  ["AZURE_STORAGE_SAS_TOKEN", ["get", "k", azure]],
  ["LOCKD_AZURE_SAS_TOKEN_FILE", ["get", "k", azure]],
  ["PGPASSWORD", ["get", "k", postgres]],
  ["PGPASSFILE", ["get", "k", postgres]],
  ["PGSSLKEY", ["get", "k", postgres], { PGSSLCERT: good }],
  ["PGSSLCERT", ["get", "k", postgres]],
  ["OTEL_EXPORTER_OTLP_HEADERS", ["serve", memory, `--otlp-endpoint=http://${closed}`]],
])("the variable %s", async ([name, line, env]) => {
  for (const [form, secret] of Object.entries(name.endsWith("PROXY") ? urlForms : keyForms)) {
    search(form, await run(line, { ...env, [name]: secret }));
  }
  expect(leaks).toEqual([]);
});

test.for(["P-256", "P-384", "P-521"])("a %s key of several lines as an argument", async (curve) => {
  const { privateKey } = generateKeyPairSync("ec", { namedCurve: curve });
  const pem = String(privateKey.export({ type: "pkcs8", format: "pem" }));
  const lines = pem.split("\n").filter((line) => /^[^-]{20}/.test(line));
  for (const words of [
    ["k", pem],
    ["k", lines.join("\n")],
    ["k", `--config=${lines.join("")}`],
  ]) {
    const output = await run(["status", ...words]);
    expect(output).toMatch(/not shown|a secret/);
    expect(lines.filter((line) => output.includes(line))).toEqual([]);
  }
});

test("a config file with an error in the line of a secret", async () => {
  const values = [`"${mark}`, `*${mark}`, `!${mark}!a b`, `|${mark}`, `"\\U${mark}"`, `{${mark}`];
  const lines = [...values, `${mark}: a: b`, `[a] ${mark}`].map((value) => `azure-key: ${value}`);
  for (const line of [...lines, `LOCKD_AZURE_KEY=${mark}`, `%${mark}\n---`, `azure-key:${mark}`]) {
    const env = { LOCKD_CONFIG: fileWith(`${line}\n`) };
    for (const id of ["config:show", "serve"]) search(line, await run([id], env));
  }
  expect(leaks).toEqual([]);
});

test("a file of contexts with an error beside a password", async () => {
  const file = fileWith(`{ "a": ["postgres://app@db/shop?password=${mark}",] }`, "contexts.json");
  const output = await run(["context:list"]).finally(() => rmSync(file));
  expect(output).toContain("holds no contexts");
  expect(output).not.toContain(mark);
});

const endpoints = `https://${closed}`;
const tlsPaths = { tlsCertPath: good, tlsKeyPath: good, tlsCaPath: good };
const disk = `disk://${directory}/library`;
const blobs = { env: usualEnv, retry: { attempts: 1 } };
const once = { failureRetries: 0, blobs };
const inAzure = (more: object) =>
  openLockd({ ...once, store: "azure://acct/container", blobs: { ...blobs, ...more } });

const options: Record<string, (value: string) => unknown> = {
  loadBundle,
  endpoint: (value) => createClient({ endpoints: value, failureRetries: 0 }).get("k"),
  store: (store) => openLockd({ ...once, store }).then((lockd) => lockd.get("k")),
  bundlePem: (bundlePem) => createClient({ endpoints, bundlePem }).close(),
  bundlePath: (bundlePath) => createClient({ endpoints, bundlePath }).close(),
  tlsKeyPath: (tlsKeyPath) => createClient({ endpoints, ...tlsPaths, tlsKeyPath }).close(),
  serverName: (serverName) => createClient({ endpoints, ...tlsPaths, serverName }).close(),
  namespace: (namespace) => createClient({ endpoints, namespace }).close(),
  "bundlePem of a store": (bundlePem) => openLockd({ store: disk, bundlePem }),
  clientBundle: (bundlePath) => openLockd({ store: disk, clientBundle: { bundlePath } }),
  storageKeyPath: (storageKeyPath) => openLockd({ store: disk, storageKeyPath }),
  azureKey: (azureKey) => inAzure({ azureKey }),
  azureSasToken: (azureSasToken) => inAzure({ azureSasToken }),
  azureSasTokenFile: (azureSasTokenFile) => inAzure({ azureSasTokenFile }),
};

test.for(Object.entries(options))("the library's %s", async ([name, use]) => {
  for (const [form, secret] of formsOf(name)) {
    for (const value of isPlantedInFile(name, form) ? [secret, fileWith(secret)] : [secret]) {
      try {
        await ((await use(value)) as { close?(): Promise<void> } | undefined)?.close?.();
      } catch (error) {
        expect(error).toBeInstanceOf(LockdError);
        search(form, inspect(error, { depth: null, maxStringLength: null }));
      }
    }
  }
  expect(leaks).toEqual([]);
});

test.for([
  ["", "it is empty"],
  [keyForms["on one line"], "its line breaks are lost"],
  [keyForms["with \\n"], "its line breaks are written as \\n"],
  [keyForms["in base64"], "in base64; decode it"],
] as const)("the refusal of mangled bundle %# names its cause", async ([content, cause]) => {
  expect(await run(["auth:inspect", "client", "--in", fileWith(content)])).toContain(cause);
  expect(() => createClient({ endpoints, bundlePem: content || " " })).toThrow(cause);
});

test("the refusal of a bundle in place of its path says so", async () => {
  const output = await run(["get", "k", server], {
    LOCKD_CLIENT_BUNDLE: readFileSync(good, "utf8"),
  });
  expect(output).toContain("in place of the path of a file");
});
