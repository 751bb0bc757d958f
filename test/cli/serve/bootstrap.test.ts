import { existsSync, mkdirSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { hostname } from "node:os";
import { describe, expect, test, vi } from "vitest";
import { loadConfig } from "../../../src/cli/connection/config-file.ts";
import {
  type BootstrapInput,
  bootstrap,
  type ConnectHelp,
  connectHelpFor,
  connectHelpText,
} from "../../../src/cli/serve/bootstrap.ts";
import { unsavedSettings } from "../../../src/cli/serve/bootstrap-config.ts";
import { configConflictsOf } from "../../../src/cli/serve/config-conflicts.ts";
import { serveOptionsOf } from "../../../src/cli/serve/serve-options.ts";
import { readSettings, unknownKeys } from "../../../src/cli/serve/settings.ts";
import { openTelemetry } from "../../../src/platform/telemetry.ts";
import { openStandby, openStore, storeEncryption } from "../../../src/storage/open.ts";
import { at, inspect, issue, run, textAt, useAuthPlace } from "../auth/auth-sandbox.ts";

vi.mock("node:os", async (original) => ({ ...(await original()), hostname: vi.fn(() => "box") }));

useAuthPlace();

const inOrder = [
  "ca.pem",
  "server.pem",
  "client.pem",
  "tc-client.pem",
  "server.denylist",
  "config.yaml",
];
const dayMs = 24 * 3_600_000;

type Flags = Parameters<typeof readSettings>[0]["flags"];

async function boot(more: Partial<BootstrapInput> = {}, flags: Flags = {}) {
  const logs: Record<string, string>[] = [];
  const write = (line: string) => void logs.push(JSON.parse(line));
  const telemetry = openTelemetry({ level: "info", mode: "json", write });
  const none = { path: undefined, values: {} };
  const isFirst = !existsSync(at("config.yaml")) && more.env === undefined;
  const given = isFirst ? { store: "mem://", ...flags } : flags;
  const provided = readSettings({ flags: given, env: {}, config: none });
  const usual = { directory: at(""), config: undefined, provided, nowMs: Date.now() };
  const input = { ...usual, env: {} as NodeJS.ProcessEnv, telemetry, ...more };
  const files = await bootstrap(input);
  const config = await loadConfig(files.config, {});
  const settings = readSettings({ flags: {}, env: {}, config });
  return { files, logs, config, settings, env: input.env };
}

test("a fresh directory gets private files for a server with mTLS on every address", async () => {
  const { logs, config, settings, env } = await boot();
  expect(logs).toMatchObject(inOrder.map((name) => ({ sys: "cli.bootstrap", path: at(name) })));
  expect(inOrder.map((name) => statSync(at(name)).mode & 0o777)).toEqual(inOrder.map(() => 0o600));
  expect([env.LOCKD_CONFIG_DIR, unknownKeys(config)]).toEqual([at(""), []]);
  expect(serveOptionsOf(settings, {})).toMatchObject({
    storeUrl: "mem://",
    listen: { host: "", port: 9341 },
    tls: { bundlePath: at("server.pem"), denylistPath: at("server.denylist") },
  });
  expect(await inspect("server.pem")).toMatchObject({ subject: "CN=lockd-anywhere" });
  expect((await inspect("client.pem")).claims).toEqual({ default: "rw" });
  expect(await run("auth:verify")).toMatchObject({ code: 0, stderr: "" });
});

test.each([
  ["Box.lan", "https://Locks.example.org.:1", ["box.lan", "locks.example.org"], []],
  ["localhost", "https://192.0.2.7", [], ["192.0.2.7"]],
  ["bücher", "https://[2001:db8::7]:1", ["xn--bcher-kva"], ["2001:db8::7"]],
  ["(none)", "https://[::ffff:192.0.2.7]", [], ["::ffff:c000:207"]],
  ["123456789012", "unix:///run/l.sock", [], []],
  ["Ada's Mac", "https://a!b", [], []],
  ["", "", [], []],
])("on the host %j with --self %j, the certificate adds %j %j", async (host, self, dns, ips) => {
  vi.mocked(hostname).mockReturnValueOnce(host);
  await boot({}, { self });
  const first = await inspect("server.pem");
  expect(first.dns).toEqual(["*", "localhost", ...dns]);
  expect(first.ips.toSorted()).toEqual(["127.0.0.1", "::1", ...ips].sort());
  expect(await issue("server", "--force")).toMatchObject({ dns: first.dns, ips: first.ips });
});

test("a mistyped --self makes no certificate; the config file may name the host", async () => {
  await expect(boot({}, { self: "locks:9341" })).rejects.toThrow("self must be a URL");
  writeFileSync(at("config.yaml"), "self: https://locks:9341");
  await boot({}, { store: "mem://" });
  expect((await inspect("server.pem")).dns).toContain("locks");
});

test("a store from a flag goes into the config file; a wrong or missing one makes nothing", async () => {
  await expect(boot({ env: {} })).rejects.toThrow("--store is required");
  await expect(boot({}, { store: "disc:///x" })).rejects.toMatchObject({ code: "invalid_store" });
  expect(existsSync(at(""))).toBe(false);
  expect((await boot({}, { store: "disk:///srv/l" })).settings.store.text).toBe("disk:///srv/l");
});

test.each<[Flags, object]>([
  [{ listen: "127.0.0.1:4711" }, { listen: { host: "127.0.0.1", port: 4711 }, tls: {} }],
  [{ listen: "127.0.0.1:0" }, { listen: { port: 9341 } }],
  [{ listen: "s", "listen-proto": "unix" }, { listen: { path: `${process.cwd()}/s` } }],
  [{ "disable-mtls": "true" }, { listen: { host: "127.0.0.1" }, tls: undefined }],
])("after a first start with %j, one without flags has %j", async (flags, nodeOptions) => {
  expect(serveOptionsOf((await boot({}, flags)).settings, {})).toMatchObject(nodeOptions);
});

test("the config file has the given flags, with absolute paths, and nothing else", async () => {
  const given = {
    store: "disk:///srv/l",
    self: "https://a:9341",
    "metrics-listen": ":9342",
    "otlp-endpoint": "https://traces:4318",
    "connguard-enabled": "false",
  };
  const { config } = await boot({}, { ...given, "tc-trust-dir": "trusted" });
  expect(config.values).toEqual({
    ...given,
    "tc-trust-dir": `${process.cwd()}/trusted`,
    bundle: at("server.pem"),
    "denylist-path": at("server.denylist"),
    "tc-client-bundle": at("tc-client.pem"),
  });
});

test.each<Flags>([
  { "azure-key": "hunter2", "azure-sas-token": "hunter2" },
  { "azure-endpoint": "https://a.example/?sv=1&sig=hunter2" },
  { "tc-witness": "postgres://u:hunter2@db/locks" },
  { "otlp-endpoint": "https://u:hunter2@traces" },
  { "otlp-endpoint": "https://traces/v1/traces?key=hunter2" },
  { "otlp-endpoint": "https://traces/hunter2/v1/traces" },
])("the secret in %j is not saved", async (flags) => {
  await boot({}, flags);
  expect(textAt("config.yaml")).not.toContain("hunter2");
  expect(textAt("config.yaml")).toContain("Secrets are not saved: give LOCKD_");
});

test("a flag that the server refuses is not saved, so the corrected one is", async () => {
  await expect(boot({}, { "max-ttl": "soon" })).rejects.toThrow("max-ttl");
  expect((await boot({}, { "max-ttl": "1h" })).settings["max-ttl"].text).toBe("1h");
});

test("a later run with other flags says that the file was not changed", async () => {
  const first = { self: "https://a:1", "tc-trust-dir": "trusted", listen: "127.0.0.1:0" };
  const { config } = await boot({}, first);
  const unsaved = (flags: Flags) =>
    unsavedSettings(readSettings({ flags, env: {}, config }), config, {});
  expect(unsaved({ ...first, "max-ttl": "30m", "azure-key": "hunter2" })).toEqual([]);
  expect(unsaved({ ...first, self: "https://b:1" })).toEqual([
    {
      problem: expect.stringContaining("config.yaml was not changed"),
      fix: expect.stringMatching(/there self: "https:..b:1"$/),
    },
  ]);
});

test("a second host gets no CA for a plaintext store whose server has one", async () => {
  const store = `disk://${at("../store")}?shared=1`;
  const standby = await openStandby(store, {});
  const taken = await standby.take({ node: "a", endpoints: [], leaseMs: 600_000, cas: ["ca"] });
  const refusal = await boot({}, { store }).catch((error: Error) => error.message);
  if ("store" in taken) await taken.store.close();
  await standby.close();
  expect(refusal).toMatch(/served by a.*lockd auth new server.*copy that file to \S+server.pem/);
  expect(existsSync(at(""))).toBe(false);
});

test("a mistyped address makes nothing", async () => {
  await expect(boot({}, { listen: "4711" })).rejects.toThrow("must be host:port");
  expect(existsSync(at(""))).toBe(false);
});

test("flags that contradict the config file are warned of, with the line to change", async () => {
  const first = { store: "disk:///st1", listen: "127.0.0.1:1", "disable-mtls": "true" };
  const { files, config } = await boot({}, first);
  const textWith = async (flags: Flags) => {
    const settings = readSettings({ flags, env: {}, config });
    return connectHelpFor(
      files,
      settings,
      "http://[::]:1",
      await configConflictsOf(settings, config, {}),
    );
  };
  expect(await textWith({ store: "disk://st1/", listen: first.listen })).not.toContain("Warning");
  expect(await textWith({ store: "disk:///st2" })).toMatch(
    /use disk:\S+st1.*\n.* store: "disk:\S+st2"/,
  );
  expect(await textWith({ listen: ":1" })).toContain("disable-mtls: false");
});

test("an encrypted store gets no new CA; with the old one put back, all is made", async () => {
  const store = `disk://${at("../store")}`;
  await boot({}, { store });
  const encryption = { bundle: at("server.pem") };
  await (await openStore(store, { accessMode: "multi-process", encryption })).close();
  const ca = textAt("ca.pem");
  for (const name of ["ca.pem", "server.pem"]) rmSync(at(name));
  const wanted = new RegExp(`${(await storeEncryption(store))?.keyIds[0]}.* put \\S+ca.pem back`);
  await expect(boot()).rejects.toThrow(wanted);
  await expect(boot({ directory: at("../new") }, { store })).rejects.toThrow(wanted);
  expect([existsSync(at("ca.pem")), existsSync(at("../new"))]).toEqual([false, false]);
  writeFileSync(at("ca.pem"), ca);
  await boot();
  await (await openStore(store, { accessMode: "multi-process", encryption })).close();
});

test("a second run changes nothing, and warns of bundles that are about to expire", async () => {
  await boot();
  const before = inOrder.map(textAt);
  expect((await boot({}, { store: "disk:///other" })).logs).toEqual([]);
  const { logs } = await boot({ nowMs: Date.now() + 340 * dayMs });
  const paths = [at("client.pem"), at("tc-client.pem")];
  expect(logs).toMatchObject(paths.map((path) => ({ lvl: "warn", path })));
  expect(inOrder.map(textAt)).toEqual(before);
});

test.each([1, 2, 3, 4, 5])("a run that was killed after %i files is finished", async (count) => {
  await boot();
  const kept = inOrder.slice(0, count).map(textAt);
  for (const name of inOrder.slice(count)) rmSync(at(name));
  writeFileSync(at("client.pem.tmp-0123abcd"), "half");
  await boot();
  expect(readdirSync(at("")).sort()).toEqual([".lockd.lock", ...inOrder].sort());
  expect(inOrder.slice(0, count).map(textAt)).toEqual(kept);
  expect((await run("auth:verify")).code).toBe(0);
});

test("servers that start together make one CA", async () => {
  const runs = await Promise.all([boot(), boot(), boot()]);
  expect(runs.flatMap(({ logs }) => logs)).toHaveLength(inOrder.length);
  expect((await run("auth:verify")).code).toBe(0);
});

test("a CA that was taken away for safekeeping is not replaced by another", async () => {
  await boot();
  for (const name of ["ca.pem", "client.pem"]) rmSync(at(name));
  const { logs, files, settings } = await boot();
  expect(logs).toEqual([]);
  expect(connectHelpFor(files, settings, "https://[::]:1")).toContain("lockd auth new client");
});

test("a config file that is named is made there, and none in the directory", async () => {
  await boot({ config: at("../etc/lockd.yaml") });
  expect([existsSync(at("../etc/lockd.yaml")), existsSync(at("config.yaml"))]).toEqual([
    true,
    false,
  ]);
});

test("the config file of another config directory stays in effect", async () => {
  mkdirSync(at("../own"));
  writeFileSync(at("../own/config.yaml"), "store: disk:///kept\n");
  const { settings } = await boot({ env: { LOCKD_CONFIG_DIR: at("../own") } });
  expect(settings.store.text).toBe("disk:///kept");
});

describe("the help for connecting", () => {
  const textFor = (provided: Partial<ConnectHelp>): string =>
    connectHelpText({
      endpoint: "https://[::]:4711",
      machine: { name: "locks-1", address: "10.0.0.5" },
      files: { ca: "/d/ca.pem", server: "/d/server.pem", client: "/d/client.pem", config: "/d/c" },
      store: "disk:///l",
      obstacle: undefined,
      conflicts: [],
      ...provided,
    });

  test.each([
    ["https://[::]:4711", "--server https://locks-1:4711 --bundle client.pem\nIf the name"],
    ["https://10.1.1.1:1", "--server https://10.1.1.1:1 --bundle client.pem\n\n"],
    ["https://127.0.0.1:1", "--server https://127.0.0.1:1 --bundle /d/client.pem\n"],
    ["http://0.0.0.0:1", "--server http://locks-1:1\n"],
    ["unix:///run/l.sock", "--server unix:///run/l.sock\n"],
  ])("to %s has a command that fits", (endpoint, command) => {
    expect(textFor({ endpoint })).toContain(`\n  lockd status hello ${command}`);
  });

  test("recommends an invitation if the CA is here", () => {
    const invite = "LOCKD_CONFIG_DIR=/d lockd tc invite --client NAME --self https://locks-1:4711";
    expect(textFor({ canInvite: true })).toContain(`\n  ${invite}\n`);
    expect(textFor({ canInvite: false })).not.toContain("invite");
  });

  test("says when nothing is saved, and otherwise what to back up", () => {
    expect(textFor({ store: "mem://" })).toContain("Nothing is kept");
    expect(textFor({})).toContain("Back up /d/");
  });

  test("says when the server would refuse the client bundle that was there", async () => {
    await issue("ca", "--out", at("../other.pem"));
    await issue("client", "--ca-in", at("../other.pem"));
    const { files, settings } = await boot();
    expect(connectHelpFor(files, settings, "https://[::]:1")).toContain("of another CA");
  });
});
