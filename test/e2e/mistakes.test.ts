/** Plausible mistakes get the right exit code and a message that says what to type. */
import { chmodSync, mkdirSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import path from "node:path";
import { afterAll, expect, test } from "vitest";
import { needsProgram } from "../support/needs.ts";
import { Sandbox } from "./sandbox.ts";

const sandbox = new Sandbox();
afterAll(() => sandbox.remove());

async function failureOf(words: readonly string[], env: object = {}): Promise<string> {
  const { code, stdout, stderr } = await sandbox.run(words, { env });
  // Drops the `(exit N)` line that is printed for `eval`.
  return `${code} ${stdout.replace(/^\(exit \d+\)\n/, "")}${stderr}`.trimEnd();
}

test.each([
  [["acquire", ""], "2 lockd: usage: the key is empty"],
  [["run", "", "--", "true"], "2 lockd: usage: the key is empty"],
  [["release", "-k", " "], "2 lockd: usage: the key is empty"],
  [["--timeout", "5", "status", "a"], '2 lockd: usage: --timeout "5" is not a duration; write for'],
  [
    ["work", "mail"],
    "2 lockd: usage: there is no command to run; .* lockd work mail -- ./backup.sh",
  ],
  [["run", "-w", "5", "k", "--", "true"], "2 lockd: usage: unknown flag -w; did you mean --wait"],
  [["run"], "2 lockd: usage: there is no command to run; .* lockd run KEY -- ./backup.sh --all"],
  [
    ["mutate", "jobs/nightly", "/n++"],
    '2 lockd: usage: "jobs/nightly" is not a mutation .* named with -k',
  ],
  [["queue", "xyzzy"], '2 lockd: usage: there is no command "queue xyzzy" .see lockd queue --help'],
  [
    ["txn", "comit"],
    '2 lockd: usage: there is no command "txn comit"; did you mean "lockd txn commit"',
  ],
  [
    ["serve", "--store", "mem://", "--listen", "unix:///x.sock"],
    '2 lockd: usage: listen "unix:///x.sock" must be host:port, .* --listen-proto unix --listen /',
  ],
  [
    ["serve", "--store", "mem://", "--log-level", "loud"],
    '2 lockd: usage: log-level "loud" must be trace, debug, info',
  ],
  [["-s", "http:/h:1", "status", "a"], '2 lockd: invalid_option: endpoint "http:/h:1" is not an'],
  [
    ["-s", "http//h", "status", "a"],
    '2 lockd: invalid_option: endpoint "http//h" is not an address',
  ],
  [["update", '{"a":1}'], `2 lockd: usage: JSON is given in place of .* write -d '{"a":1}'$`],
  [["enqueue", "q", "-f", "[1, 2]"], "2 lockd: usage: JSON is given in place of .* write -d '"],
  [["mutate", '{"a":1}'], `2 lockd: usage: JSON is not a mutation .* lockd update -d '{"a":1}'$`],
  [["tc", "join", "https://eu:9341"], "2 lockd: usage: that is an address, .* --server-bundle"],
  [
    ["tc", "leave", "--endpoint", "https://127.0.0.1:1"],
    "2 lockd: invalid_bundle: .* name its bundle with --server-bundle$",
  ],
])("%j", async (words, text) => {
  // The shell holds another key; an empty key must not fall back to it.
  const failure = await failureOf(words, { LOCKD_CLIENT_KEY: "other" });
  expect(failure.replace(/\n.*/s, "")).toMatch(new RegExp(`^${text}`));
});

test("the one-step command that a write without a lease suggests works as printed", async () => {
  const state = JSON.stringify({ text: "it's $HOME; `id` \\" });
  const failure = await failureOf(["update", "-k", "orders", "-n", "shop", "-d", state]);
  const command = failure.split("in one step: ")[1];
  const { stdout } = await sandbox.runScript(`${command} >&2; lockd get orders -n shop --type raw`);
  expect(stdout).toBe(`${state}\n`);
});

test("verify store without a store names the one in use", async () => {
  const [, flag] = (await failureOf(["verify", "store"])).split(", add ");
  expect(flag).toBe(`--store ${sandbox.storeUrl}`);
});

test("enqueue warns of input that it does not read", async () => {
  const { stderr } = await sandbox.runScript(`
    echo hi | lockd enqueue unread --group 'a b'
    lockd enqueue unread -d @script.sh
    echo '{}' | lockd enqueue unread --jsonl -`);
  expect(stderr).toContain("standard input: lockd enqueue unread --group='a b' -\n");
  expect(stderr).toContain("to read that file, write -f script.sh\n");
  expect(stderr).toContain("warning: no payload in 1 line (first: line 1)");
});

test.for([
  ["--ttl 2h", []],
  ["--ttl 1h", ["warning: line 1: the ttl"]],
  ["--ttl 1h --delay 1h", ["warning: --ttl"]],
] as const)("--jsonl warns at most once of delays beyond the TTL: %s", async ([flags, starts]) => {
  const { stderr } = await sandbox.runScript(`
    printf '{"payload":%s,"delay":"1h"}\\n' 1 2 3 | lockd enqueue late ${flags} --jsonl -`);
  expect(stderr.match(/warning: .*?ttl/g) ?? []).toEqual(starts);
});

test("nack warns of a delay beyond the TTL", async () => {
  const { stderr } = await sandbox.runScript(`
    lockd enqueue brief x --ttl 1h
    eval "$(lockd dequeue brief)"
    lockd nack --delay 2h`);
  expect(stderr).toContain("warning: the message expires before its next attempt");
});

test("settings that fail to name the store or server cause a warning", async () => {
  const { stderr } = await sandbox.runScript(`
    unset LOCKD_CLIENT_STORE LOCKD_STORE
    mkdir project && cd project && echo LOCKD_CLIENT_SERVER=locks >.env
    lockd status a --server-name locks
    lockd status a --inline`);
  expect(stderr.match(/sets LOCKD_CLIENT_SERVER, but lockd reads no .env file/g)).toHaveLength(1);
  expect(stderr).toContain("--server-name is ignored, because no server is named");
});

test("flock's -n in front of the key is explained", async () => {
  const failure = await failureOf(["run", "-n", "nightly", "--", "true"], {});
  expect(failure).toMatch(/^2 lockd: usage: there is no key: -n names a namespace; .* --no-wait$/);
});

test("TLS to a plain HTTP server suggests the right address", async () => {
  const server = createServer((_, response) => response.end("{}"));
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const { port } = server.address() as AddressInfo;
  try {
    expect(
      await failureOf(["-s", `127.0.0.1:${port}`, "status", "a", "--timeout", "20s"]),
    ).toContain(`does not use TLS; for plain HTTP write http://127.0.0.1:${port})\nnext: `);
  } finally {
    server.close();
  }
});

test("a store path that is a file or does not exist is explained", async () => {
  const file = path.join(sandbox.directory, "file");
  writeFileSync(file, "");
  const refused = `8 lockd: store_unusable: ${file} cannot be used: ${file}: not a directory\n`;
  expect(await failureOf(["acquire", "a", "--store", `disk://${file}`])).toContain(refused);
  const missing = path.join(sandbox.directory, "missing");
  const checks = await failureOf(["verify", "store", "--store", `disk://${missing}`]);
  expect(checks).toContain(`RootExists: ${missing} is not there; the first command that uses it`);
  expect(checks).toContain("ConcurrentMetaCAS: not tried, as RootExists failed");
  expect(checks).not.toContain(".lockd-verify");
});

test("missing read permission is reported", async (context) => {
  // Root can read everything unless it drops its capabilities.
  const isRoot = process.getuid?.() === 0;
  if (isRoot) needsProgram("setpriv", context);
  const asUser = isRoot ? ["setpriv", "--bounding-set", "-dac_override,-dac_read_search"] : [];
  const refusalOf = async (words: string, env: object = {}): Promise<string> => {
    const all = [...asUser, ...sandbox.command.split(" "), ...words.split(" ")];
    const { code, stderr } = await sandbox.runProgram(all, { env });
    return `${code} ${stderr}`;
  };
  const config = path.join(sandbox.directory, "closed");
  mkdirSync(config);
  const file = path.join(config, "config.yaml");
  writeFileSync(file, "client: {server: 'http://127.0.0.1:1'}\n", { mode: 0o000 });
  const unreadable = `2 lockd: usage: the config file ${file} cannot be read: EACCES`;
  expect(await refusalOf("status a", { LOCKD_CONFIG_DIR: config })).toContain(unreadable);
  const store = path.join(sandbox.directory, "others");
  await sandbox.run(["acquire", "a", "--store", `disk://${store}`]);
  chmodSync(store, 0o000);
  const denied = await refusalOf(`status a --store disk://${store}`);
  chmodSync(store, 0o700);
  expect(denied).toContain(`8 lockd: store_unusable: ${store} cannot be used: `);
});

test("shell variables that override the chosen context cause a warning", async () => {
  const env = { LOCKD_CLIENT_STORE: "disk:///tmp/elsewhere" };
  const words = ["context", "add", "there", "--server", "http://there:9341", "--use"];
  const note = "LOCKD_CLIENT_STORE is set in this shell and goes before the context";
  expect(await failureOf(words, env)).toContain(note);
  expect(await failureOf(["context", "use", "there"], env)).toContain(note);
  expect(await failureOf(["context", "use", "there"], { LOCKD_CONTEXT: "there" })).toBe(
    "0 using context there",
  );
  await sandbox.run(["context", "use", "--none"]);
});

test("work exits 127 for a missing command, and does not say that it may still run", async () => {
  await sandbox.run(["enqueue", "mail", "-d", "x"]);
  const failure = await failureOf(["work", "mail", "--", "./nosuch"]);
  expect(failure).toMatch(/^127 .*command_not_started: \.\/nosuch: not found/s);
  expect(failure).not.toContain("may go on");
});
