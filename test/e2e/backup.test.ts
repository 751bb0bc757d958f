/** `lockd backup` and `lockd restore`, end to end. */
import {
  createReadStream,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import path from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { HttpLockd } from "../../src/client/transports/http/http-lockd.ts";
import { restoreBackup } from "../../src/features/backup/engine/restore-backup.ts";
import { SystemClock } from "../../src/platform/clock.ts";
import { systemRandom } from "../../src/platform/random.ts";
import { MemoryStore } from "../../src/storage/memory/memory-store.ts";
import { openStore } from "../../src/storage/open.ts";
import { stage } from "../features/islands/engine/consensus/steps.ts";
import { Islands } from "../support/islands.ts";
import { TcpProxy } from "../support/tcp-proxy.ts";
import { testEngine } from "../support/test-engine.ts";
import { until } from "../support/until.ts";
import { Sandbox } from "./sandbox.ts";

const owner = "e2e";
let sandbox: Sandbox;

beforeEach(() => {
  sandbox = new Sandbox();
});
afterEach(() => sandbox.remove());

const serveMemory = "serve --store mem:// --listen 127.0.0.1:0 --drain-grace 0s".split(" ");

const fileIn = (name: string): string => path.join(sandbox.directory, name);

async function setOrders(): Promise<void> {
  const { code } = await sandbox.runScript("lockd run orders -- lockd set '/n=1'");
  expect(code).toBe(0);
}

async function set(lockd: HttpLockd, key: string, value: unknown): Promise<void> {
  const lease = await lockd.acquire({ key, owner });
  const body = Buffer.from(JSON.stringify(value));
  await lockd.update({ ...lease, release: "commit" }, body);
}

/** Moves money between accounts, one transaction per transfer, until `isOver` returns true. */
async function trade(lockd: HttpLockd, accounts: readonly string[], isOver: () => boolean) {
  const random = systemRandom();
  for (let round = 0; !isOver(); round += 1) {
    const txnId = random.xid();
    const from = accounts[round % accounts.length];
    const to = accounts[(round + 1 + (round % 3)) % accounts.length];
    for (const [key, change] of [
      [from, "/money--"],
      [to, "/money++"],
    ] as const) {
      const lease = await lockd.acquire({ key, owner, txnId });
      await lockd.mutate({ ...lease, mutations: [change] });
    }
    await lockd.transactions.decide({ txnId, state: "commit" });
  }
}

test("every backup of a busy server is a consistent snapshot, and restores to it", async () => {
  const server = await sandbox.serve();
  const lockd = new HttpLockd({ endpoints: server.url });
  const accounts = ["a", "b", "c", "d", "e"];
  for (const key of accounts) await set(lockd, key, { money: 100 });
  let isOver = false;
  const trading = trade(lockd, accounts, () => isOver);
  const moments = new Set<string>();
  for (let count = 0; count < 4; count += 1) {
    const { code, stderr } = await sandbox.run(["backup", `${count}.backup`]);
    expect([code, stderr]).toEqual([0, ""]);
    const store = new MemoryStore();
    const ports = { store, clock: new SystemClock(), random: systemRandom() };
    await restoreBackup(ports, createReadStream(fileIn(`${count}.backup`)));
    const { engine } = testEngine({ store: store as never });
    await engine.transactions.recovery.started;
    const money: number[] = [];
    for (const key of accounts) {
      const { body } = await engine.get({ key, public: true });
      money.push(
        (JSON.parse(Buffer.from(body as Uint8Array).toString()) as { money: number }).money,
      );
    }
    expect(money.reduce((sum, one) => sum + one, 0)).toBe(500);
    moments.add(money.join());
  }
  isOver = true;
  await trading;
  await lockd.close();
  expect(moments.size).toBeGreaterThan(1);
  server.child.kill("SIGTERM");
  await server.ended;
});

test("a disk store's backup can be piped into an in-memory server", async () => {
  await setOrders();
  await sandbox.run(["enqueue", "jobs", "--data", "hello"]);
  const made = await sandbox.runScript("lockd backup - > copy.backup");
  expect(made).toMatchObject({ code: 0, stdout: "", stderr: "-: 1 key, 1 message\n" });
  expect(statSync(fileIn("copy.backup")).size).toBeGreaterThan(500);
  const server = sandbox.start(serveMemory);
  await server.waitForStderr('"listening"');
  const url = /"address":"(http:[^"]+)"/.exec(server.stderr())?.[1] ?? "";
  const restored = await sandbox.runScript(`cat copy.backup | lockd restore - -s ${url}`);
  expect(restored.stdout).toMatch(/^restored 1 key, 1 message, as of 20.*Z\n$/);
  const state = await sandbox.run(["get", "orders", "--public", "-s", url]);
  expect(JSON.parse(state.stdout)).toEqual({ n: 1 });
  const token = await sandbox.run(["acquire", "orders", "--json", "-s", url]);
  expect(JSON.parse(token.stdout).fencing_token).toBeGreaterThan(1_000_001);
  const message = await sandbox.run(["dequeue", "jobs", "-s", url, "--output", "json"]);
  expect(message.code).toBe(0);
  const again = await sandbox.run(["restore", "copy.backup", "-s", url]);
  expect([again.code, again.stderr]).toEqual([4, expect.stringContaining("store_not_empty")]);
  server.child.kill("SIGTERM");
  await server.ended;
});

test("an existing file is kept, and a failed backup leaves no file", async () => {
  await setOrders();
  expect((await sandbox.run(["backup", "one"])).code).toBe(0);
  const before = readFileSync(fileIn("one"));
  expect((await sandbox.run(["backup", "one"])).code).toBe(4);
  expect(readFileSync(fileIn("one")).equals(before)).toBe(true);
  const forced = await sandbox.run(["backup", "one", "--force", "--json"]);
  expect(forced.code).toBe(0);
  expect(JSON.parse(forced.stdout)).toMatchObject({ target: "one", keys: 1, dead_letters: 0 });
  const misspelled = await sandbox.run(["backup", "two", "-n", "odrers"]);
  expect([misspelled.code, misspelled.stderr]).toEqual([3, expect.stringContaining("odrers")]);
  const left = readdirSync(sandbox.directory).filter((name) => /^(one|two)/.test(name));
  expect(left).toEqual(["one"]);
});

test("a connection that breaks leaves no file, and the command says so", async () => {
  const server = await sandbox.serve();
  const lease = await sandbox.acquire(["big"]);
  const file = fileIn("big.bin");
  await sandbox.runScript(`head -c 100000000 /dev/zero > ${file}`);
  const put = ["attachments", "put", "big", "--name", "big", "--file", file];
  expect((await sandbox.run(put, { env: lease })).code).toBe(0);
  expect((await sandbox.run(["release", "big"], { env: lease })).code).toBe(0);
  // The backup is proxied through this process, so that it cannot finish before it is cut.
  const way = await TcpProxy.before(server.url);
  const backup = sandbox.start(["backup", "lost.backup", "-s", way.url]);
  await until(() => {
    const [written] = readdirSync(sandbox.directory).filter((name) => name.startsWith("lost"));
    return written !== undefined && statSync(fileIn(written)).size > 1_000_000;
  });
  await way.close();
  const { code, stderr } = await backup.ended;
  expect([code, stderr]).toEqual([8, expect.stringContaining("truncated")]);
  expect(readdirSync(sandbox.directory).filter((name) => name.startsWith("lost"))).toEqual([]);
  server.child.kill("SIGTERM");
  await server.ended;
});

test("of two restores at once one fills the store, and the other is refused", async () => {
  await setOrders();
  expect((await sandbox.run(["backup", "copy"])).code).toBe(0);
  const server = sandbox.start(serveMemory);
  await server.waitForStderr('"listening"');
  const url = /"address":"(http:[^"]+)"/.exec(server.stderr())?.[1] ?? "";
  const paused = "head -c -9 copy; until [ -e go ]; do sleep 0.1; done; tail -c 9 copy";
  const slow = sandbox.runScript(`{ ${paused}; } | lockd restore - -s ${url}`);
  const readOrders = () => sandbox.run(["get", "orders", "--public", "-s", url]);
  await until(async () => (await readOrders()).stderr.includes("restore_unfinished"));
  const second = await sandbox.run(["restore", "copy", "-s", url]);
  writeFileSync(fileIn("go"), "");
  expect([second.code, second.stderr]).toEqual([8, expect.stringContaining("being restored")]);
  expect((await slow).code).toBe(0);
  expect(JSON.parse((await readOrders()).stdout)).toEqual({ n: 1 });
  server.child.kill("SIGTERM");
  await server.ended;
});

test("a backup that lacks a body says so, and so does its restore from a pipe", async () => {
  await setOrders();
  writeFileSync(fileIn("large.json"), JSON.stringify({ text: "x".repeat(200_000) }));
  await sandbox.runScript("lockd run report -- lockd update large.json");
  rmSync(fileIn("config/store/content"), { recursive: true });
  const damaged = [expect.stringContaining("report")];
  const saved = await sandbox.run(["backup", "copy", "--json"]);
  expect([saved.code, JSON.parse(saved.stdout).damaged]).toEqual([1, damaged]);
  const store = `--store disk://${fileIn("again")}`;
  const piped = await sandbox.runScript(`lockd backup - 2>/dev/null | lockd restore - ${store}`);
  expect(piped.code).toBe(1);
  expect(piped.stderr).toMatch(/can be used, but the backup lacked: .*report/);
  expect((await sandbox.runScript(`lockd get orders --public ${store}`)).stdout).toContain(
    '"n": 1',
  );
});

test("an interrupted restore can be rerun; until then the store is refused", async () => {
  await setOrders();
  const store = `--store disk://${fileIn("again")}`;
  const cut = await sandbox.runScript(
    `lockd backup copy; head -c -9 copy | lockd restore - ${store}`,
  );
  expect([cut.code, cut.stderr]).toEqual([12, expect.stringContaining("backup_damaged")]);
  const readOrders = `lockd get orders --public ${store}`;
  const half = await sandbox.runScript(readOrders);
  expect([half.code, half.stdout]).toEqual([8, ""]);
  expect(half.stderr).toContain("restore_unfinished");
  const whole = await sandbox.runScript(`lockd restore copy ${store}; ${readOrders}`);
  expect(whole.code).toBe(0);
  expect(whole.stdout).toContain('"n": 1');
});

test("a store that does not exist is neither saved nor created", async () => {
  mkdirSync(fileIn("unmounted"));
  const stores = ["typo", "typo?shared=1", "unmounted"].map((name) => `disk://${fileIn(name)}`);
  const commands = [
    ["backup", "copy"],
    ["backup", "copy", "--store", "mem://"],
    ...stores.map((store) => ["backup", "copy", "--store", store]),
    ["index", "rebuild", "--all", "--store", `disk://${fileIn("typo")}`],
  ];
  for (const words of commands) {
    const ended = await sandbox.run(words);
    expect(ended).toMatchObject({ code: 3, stderr: expect.stringMatching(/no store|memory/) });
  }
  expect(readdirSync(sandbox.directory, { recursive: true })).toEqual(["unmounted"]);
});

test("an empty backup gets a warning when it is saved and when it is restored", async () => {
  const server = await sandbox.serve();
  const commands = [
    ["backup", "copy"],
    ["backup", "copy", "--force", "--json", "--server", server.url],
    ["restore", "copy", "--store", `disk://${fileIn("again")}`],
  ];
  for (const words of commands) {
    const stderr = expect.stringContaining("warning: the backup is empty");
    expect(await sandbox.run(words)).toMatchObject({ code: 0, stderr });
  }
  server.child.kill("SIGTERM");
  await server.ended;
});

test("backup and restore name a transaction that other islands may commit", async () => {
  const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"] });
  const txnId = fixture.txnId();
  await stage(fixture, "b1", txnId);
  const store = await openStore(sandbox.storeUrl, { accessMode: "multi-process" });
  for (const [name, { bytes }] of fixture.store("b1").objects) {
    await store.apply([{ kind: "put", name, bytes, when: { kind: "any" } }]);
  }
  await store.close();
  const again = ["--store", `disk://${fileIn("again")}`];
  for (const words of [
    ["backup", "copy"],
    ["restore", "copy", ...again],
  ]) {
    const { code, stdout, stderr } = await sandbox.run([...words, "--json"]);
    expect([code, JSON.parse(stdout).undecided]).toEqual([0, [txnId]]);
    expect(stderr).toMatch(new RegExp(`^warning: .* may commit them:\n  ${txnId}\n`));
  }
});

test("without a server, a backup that pauses keeps its process alive", async () => {
  const script = [
    'seq 5000 | sed \'s/.*/{"payload":"&"}/\' | lockd enqueue jobs --jsonl -',
    `lockd backup ${fileIn("long")}`,
  ];
  expect(await sandbox.runScript(script.join(" && "))).toMatchObject({ code: 0 });
  expect(statSync(fileIn("long")).size).toBeGreaterThan(100_000);
});
