/** A damaged transaction in a store on disk: every command that lists names it. */
import path from "node:path";
import Database from "better-sqlite3";
import { afterAll, beforeAll, expect, test } from "vitest";
import { Sandbox } from "./sandbox.ts";

let sandbox: Sandbox;
let whole: string;
let damaged: string;

/** Records two transactions and truncates the record of one. */
beforeAll(async () => {
  sandbox = new Sandbox();
  whole = await recorded("a");
  damaged = await recorded("b");
  const db = new Database(path.join(sandbox.directory, "config", "store", "lockd.db"));
  const { changes } = db
    .prepare("UPDATE objects SET bytes = substr(bytes, 1, 30) WHERE name = ?")
    .run(`t/${damaged}`);
  db.close();
  expect(changes).toBe(1);
});
afterAll(() => sandbox.remove());

async function recorded(key: string): Promise<string> {
  const env = await sandbox.acquire([key, "--ttl", "10m"]);
  const { code } = await sandbox.run(["txn", "prepare", "-p", key], { env });
  expect(code).toBe(0);
  return env.LOCKD_CLIENT_TXN_ID ?? "";
}

async function checkAll(): Promise<void> {
  const text = await sandbox.run(["txn", "list"]);
  expect([text.code, text.stdout]).toEqual([0, expect.stringContaining(whole)]);
  expect(text.stdout).not.toContain(damaged);
  expect(text.stderr).toMatch(new RegExp(`^damaged: ${damaged} cannot be read .*\nnext: .*\n$`));
  const { stdout } = await sandbox.run(["txn", "list", "--json"]);
  const json = JSON.parse(stdout);
  expect(json.transactions).toEqual([expect.objectContaining({ txn_id: whole })]);
  expect(json.damaged).toEqual([{ txn_id: damaged, detail: expect.stringMatching(/^t\//) }]);
  const top = await sandbox.run(["top", "--once"]);
  expect(top.stdout).toContain(`! transactions: store_corrupt: t/${damaged}`);
  const screen = await sandbox.run(["tui", "--once"]);
  expect(screen.stdout).toContain(whole);
  expect(screen.stdout).toContain(`store_corrupt: t/${damaged}`);
  const probe = await sandbox.run(["check", "txn"]);
  expect([probe.code, probe.stdout]).toEqual([2, expect.stringContaining(damaged)]);
}

async function checkStore(): Promise<void> {
  const verified = await sandbox.run(["verify", "store", "--store", sandbox.storeUrl]);
  expect(verified.code).toBe(11);
  expect(verified.stdout).toMatch(new RegExp(`✘ StoredTransactions: t/${damaged}: checksum`));
  const doctor = await sandbox.run(["doctor", "--store", sandbox.storeUrl]);
  expect(doctor.stdout).toContain(`StoredTransactions: t/${damaged}`);
}

test("a damaged transaction is named inline", async () => {
  await checkAll();
  await checkStore();
});

test("a damaged transaction is named through the server that owns the store", async () => {
  const words = ["serve", "--store", sandbox.storeUrl, "--listen", "127.0.0.1:0"];
  const server = sandbox.start([...words, "--disable-mtls", "--disable-storage-encryption"]);
  try {
    await server.waitForStderr("listening");
    await checkAll();
    await checkStore();
  } finally {
    server.child.kill("SIGTERM");
    await server.ended;
  }
});
