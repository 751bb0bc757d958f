/** `lockd run` with real processes: a command's changes commit or roll back together. */
import { mkdtempSync, readdirSync } from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { ConnectedSandbox, transports } from "./connected-sandbox.ts";
import type { ProcessResult } from "./sandbox.ts";

/** A renewal would stop a command that has released its key, and a busy machine would reach one. */
const unrenewed = ["--ttl", "30m"];

describe.concurrent.each(transports)("%s", (transport) => {
  let sandbox: ConnectedSandbox;
  beforeAll(async () => {
    sandbox = await ConnectedSandbox.open(transport);
  });
  afterAll(() => sandbox.close());

  const lockd = (...words: string[]) => sandbox.lockd(...words);
  const drained = (queue: string) => sandbox.drainQueue(queue);

  async function run(key: string, script: string): Promise<ProcessResult> {
    const TMPDIR = mkdtempSync(path.join(sandbox.directory, "tmp-"));
    const command = ["--", "sh", "-c", `set -e\n${script}`];
    const words = ["run", key, ...unrenewed, ...sandbox.storeFlags, ...command];
    const ended = await sandbox.run(words, { env: { ...sandbox.pathEnv(), TMPDIR } });
    expect(readdirSync(TMPDIR)).toEqual([]);
    return ended;
  }

  async function stateOf(key: string): Promise<unknown> {
    return JSON.parse(await lockd("get", key, "--public", "-q"));
  }

  async function isHeld(key: string): Promise<boolean> {
    return (JSON.parse(await lockd("status", key, "--json")) as { held: boolean }).held;
  }

  /** Sends, takes a message, and changes this key and two others, one of them not at all. */
  const everything = (name: string) => `
    lockd enqueue ${name}-out -d sent --txn-id "$LOCKD_TXN_ID" >/dev/null
    lockd dequeue ${name}-in --block nowait --txn-id "$LOCKD_TXN_ID" -o "$TMPDIR/in" >/dev/null
    rm "$TMPDIR/in"
    echo '{"n":1}' | lockd update >/dev/null
    lockd acquire ${name}-read >/dev/null
    other=$(lockd acquire ${name}-other); eval "$other"
    echo '{"n":2}' | lockd update >/dev/null
    echo text | lockd attachments put --name note --file - >/dev/null`;

  test.each([
    ["below-file", "/dev/null/tmp", "true"],
    ["below-proc", "/proc/none", "lockd release"],
  ])("a change is committed although TMPDIR is unusable: %s", async (key, TMPDIR, last) => {
    const command = ["--", "sh", "-ec", `lockd update -d '{"n":1}'; ${last}`];
    const words = ["run", key, ...unrenewed, ...sandbox.storeFlags, ...command];
    const { code, stderr } = await sandbox.run(words, { env: { ...sandbox.pathEnv(), TMPDIR } });
    expect(code, stderr).toBe(0);
    expect([await stateOf(key), await isHeld(key)]).toEqual([{ n: 1 }, false]);
  });

  test("exit code 0 commits everything in the transaction", async () => {
    await lockd("enqueue", "done-in", "-d", "taken");
    const { code, stderr } = await run("done", everything("done"));
    expect([code, stderr]).toEqual([0, ""]);
    expect([await drained("done-out"), await drained("done-in")]).toEqual([["sent"], []]);
    expect([await stateOf("done"), await stateOf("done-other")]).toEqual([{ n: 1 }, { n: 2 }]);
    const note = ["attachments", "get", "done-other", "--name", "note", "--public", "-o", "-"];
    expect(await lockd(...note)).toBe("text\n");
    const keys = ["done", "done-other", "done-read"];
    expect(await Promise.all(keys.map(isHeld))).toEqual([false, false, false]);
  });

  test("another code rolls everything back", async () => {
    await lockd("enqueue", "undone-in", "-d", "taken");
    const { code, stderr } = await run("undone", `${everything("undone")}\nexit 3`);
    expect([code, stderr]).toEqual([3, ""]);
    expect([await drained("undone-out"), await drained("undone-in")]).toEqual([[], ["taken"]]);
    expect([await stateOf("undone"), await stateOf("undone-other")]).toEqual([null, null]);
    const keys = ["undone", "undone-other", "undone-read"];
    expect(await Promise.all(keys.map(isHeld))).toEqual([false, false, false]);
  });

  test("a sent message commits or rolls back even if the key is unchanged", async () => {
    const send = 'lockd enqueue alone -d sent --txn-id "$LOCKD_TXN_ID" >/dev/null';
    expect((await run("plain", send)).code).toBe(0);
    expect((await run("plain", `${send}; exit 1`)).code).toBe(1);
    expect(await drained("alone")).toEqual(["sent"]);
  });

  test("a command may release by itself, its key or others", async () => {
    const change = `echo '{"n":1}' | lockd update >/dev/null`;
    const other =
      'lease=$(lockd acquire released-other); (eval "$lease"; lockd release >/dev/null)';
    expect(await run("released", `${other}; ${change}`)).toMatchObject({ code: 0, stderr: "" });
    expect(await stateOf("released")).toEqual({ n: 1 });
    const early = await run("early", `${change}; lockd release >/dev/null`);
    expect([early.code, early.stderr, await stateOf("early")]).toEqual([0, "", { n: 1 }]);
    const failed = await run("failed", `${change}; lockd release >/dev/null; exit 3`);
    expect([failed.code, await stateOf("failed")]).toEqual([3, { n: 1 }]);
    expect(failed.stderr).toMatch(/ended with 3, but it had committed transaction \S+ itself/);
    const undone = await run("back", `${change}; lockd release --rollback >/dev/null`);
    expect([undone.code, undone.stderr, await stateOf("back")]).toEqual([0, "", null]);
  });

  test("a rollback that the run was not notified of makes it fail", async () => {
    const script = `echo '{"n":1}' | lockd update >/dev/null
      env -u LOCKD_RUN_KEYS lockd txn rollback >/dev/null`;
    const { code, stderr } = await run("behind", script);
    expect(code).not.toBe(0);
    expect(stderr).toMatch(/ended with 0, but nothing that it changed in lockd is committed/);
  });
});
