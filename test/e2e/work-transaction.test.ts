/** `lockd work --transaction` with real processes: a message commits with its command's changes. */
import { existsSync, mkdtempSync, readFileSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { until } from "../support/until.ts";
import { ConnectedSandbox, transports } from "./connected-sandbox.ts";
import type { RunningProcess } from "./sandbox.ts";

function linesOf(file: string): string[] {
  if (!existsSync(file)) return [];
  return readFileSync(file, "utf8").split("\n").slice(0, -1);
}

/** Acquires $1, counts it up, and stages that. */
const count = `
count() {
  lease=$(lockd acquire "$1" --ttl 12s --block 5m) || exit 9
  eval "$lease"
  lockd mutate /n++ >/dev/null || exit 8
}`;

describe.concurrent.each(transports)("%s", (transport) => {
  let sandbox: ConnectedSandbox;
  beforeAll(async () => {
    sandbox = await ConnectedSandbox.open(transport);
  });
  afterAll(() => sandbox.close());

  const lockd = (...words: string[]) => sandbox.lockd(...words);
  const drained = (queue: string) => sandbox.drainQueue(queue);

  function work(queue: string, script: string, flags: readonly string[] = []): RunningProcess {
    const words = ["work", queue, "--transaction", ...flags, ...sandbox.storeFlags];
    // A directory of its own, as a worker reports the leftovers of killed workers it removes.
    const TMPDIR = mkdtempSync(path.join(sandbox.directory, "tmp-"));
    const command = ["--", "sh", "-c", `set -e\n${count}\n${script}`];
    return sandbox.start([...words, ...command], { env: { ...sandbox.pathEnv(), TMPDIR } });
  }

  const only = ["--max", "1"];

  async function numberOf(key: string): Promise<number> {
    const text = (await lockd("get", key, "--public", "-q")).trim();
    return text === "" || text === "null" ? 0 : (JSON.parse(text) as { n: number }).n;
  }

  // Comes first, because it waits for one lease after another while the other tests run.
  test("two queues in a chain: each message once, over several kills", async () => {
    // The second queue has messages of its own, so that both are worked on from the start.
    const early = ["one", "two", "three"];
    const late = ["four", "five"];
    for (const name of early) await lockd("enqueue", "chain-a", "-d", name);
    for (const name of late) await lockd("enqueue", "chain-b", "-d", name);
    const names = [...early, ...late];
    const stage = (from: string, to: string) => `
      echo start >>${path.join(sandbox.directory, from)}
      count ${from}-count
      lockd enqueue ${to} -d "$(cat)" >/dev/null
      echo sent >>${path.join(sandbox.directory, from)}
      sleep 0.2`;
    const flags = ["--visibility", "12s"];
    async function passOn(from: string, to: string, messages: number): Promise<void> {
      // Once in the middle, once when all is done but the commit, or just afterwards.
      for (const word of ["start", "sent"]) {
        const file = path.join(sandbox.directory, from);
        const before = linesOf(file).filter((line) => line === word).length;
        const worker = work(from, stage(from, to), flags);
        await until(() => {
          const now = linesOf(file).filter((line) => line === word).length;
          expect(now).toBeGreaterThan(before);
        });
        await sleep(150);
        worker.child.kill("SIGKILL");
        await worker.ended;
      }
      const rest = work(from, stage(from, to), flags);
      await until(async () => expect(await numberOf(`${from}-count`)).toBe(messages));
      rest.child.kill("SIGTERM");
      expect((await rest.ended).code).toBe(0);
    }
    await Promise.all([
      passOn("chain-a", "chain-b", early.length),
      passOn("chain-b", "chain-c", names.length),
    ]);
    expect(await drained("chain-c")).toEqual([...names].sort());
    expect([await drained("chain-a"), await drained("chain-b")]).toEqual([[], []]);
  });

  test("the message is gone, what it sent is there once, keys are committed", async () => {
    await lockd("enqueue", "done", "-d", "tea");
    const script = `
      lockd enqueue done-next -d "$(cat), wrapped"
      echo '{"payload": "a line"}' | lockd enqueue done-next --jsonl - >/dev/null
      count done-count
      echo text | lockd attachments put --name note --file - >/dev/null
      lockd acquire --ttl 10m done-unchanged >/dev/null`;
    expect((await work("done", script, only).ended).code).toBe(0);
    expect([await drained("done"), await drained("done-next")]).toEqual([
      [],
      ["a line", "tea, wrapped"],
    ]);
    expect(await numberOf("done-count")).toBe(1);
    const note = ["attachments", "get", "done-count", "--name", "note", "--public", "-o", "-"];
    expect(await lockd(...note)).toBe("text\n");
    for (const key of ["done-count", "done-unchanged"]) {
      expect(JSON.parse(await lockd("status", key, "--json"))).toMatchObject({ held: false });
    }
  });

  test.each([
    [1, 1],
    [75, 0],
  ])("exit code %i rolls back and redelivers; failures counted: %i", async (code, failed) => {
    const queue = `undone-${code}`;
    await lockd("enqueue", queue, "-d", "tea");
    const script = `
      lockd enqueue ${queue}-next -d x >/dev/null
      echo '{"payload": "y"}' | lockd enqueue ${queue}-next --jsonl - >/dev/null
      count ${queue}-count
      lockd acquire --ttl 10m ${queue}-unchanged >/dev/null
      exit ${code}`;
    expect((await work(queue, script, [...only, "--nack-delay", "0"]).ended).code).toBe(0);
    expect([await drained(`${queue}-next`), await numberOf(`${queue}-count`)]).toEqual([[], 0]);
    for (const key of [`${queue}-count`, `${queue}-unchanged`]) {
      expect(JSON.parse(await lockd("status", key, "--json"))).toMatchObject({ held: false });
    }
    const again = work(queue, 'echo "$LOCKD_QUEUE_ATTEMPTS $LOCKD_QUEUE_FAILURE_ATTEMPTS"', only);
    expect((await again.ended).stdout).toBe(`2 ${failed}\n`);
  });

  test("the command cannot decide the transaction, nor leave it by mistake", async () => {
    await lockd("enqueue", "own", "-d", "tea");
    const script = `
      count own-count
      for words in "release" "txn commit" "txn rollback" "ack" "nack"; do
        lockd $words 2>&1 | grep -o 'decided by lockd work'
      done
      test "$LOCKD_CLIENT_TXN_ID" = "$LOCKD_WORK_TXN_ID"
      unset LOCKD_CLIENT_TXN_ID
      lease=$(lockd acquire --ttl 10m own-other); eval "$lease"
      test "$LOCKD_CLIENT_TXN_ID" = "$LOCKD_WORK_TXN_ID"`;
    const { code, stdout } = await work("own", script, only).ended;
    expect([code, stdout]).toEqual([0, "decided by lockd work\n".repeat(5)]);
    expect([await drained("own"), await numberOf("own-count")]).toEqual([[], 1]);
  });

  test("a dry run in it reports, decides nothing, and is not refused", async () => {
    await lockd("enqueue", "dry", "-d", "tea");
    const script = `
      count dry-count
      for words in "release" "txn commit" "txn rollback"; do
        lockd $words --dry-run >dry-told || echo "$words: $?"
        cat dry-told >&2
      done
      count_again=$(lockd acquire --ttl 10m dry-count --block nowait)
      lockd mutate /n++ >/dev/null`;
    const { code, stdout, stderr } = await work("dry", script, only).ended;
    expect([code, stdout]).toEqual([0, ""]);
    expect(stderr).toMatch(/dry[-_ ]run|would/);
    expect([await drained("dry"), await numberOf("dry-count")]).toEqual([[], 2]);
  });

  test("a key acquired twice is the transaction's one lease, not a wait for itself", async () => {
    await lockd("enqueue", "twice", "-d", "tea");
    const script = `
      count twice-count
      token=$LOCKD_CLIENT_FENCING_TOKEN
      lease=$(lockd acquire --ttl 10m -k /Twice-Count --block nowait); eval "$lease"
      lockd mutate /n++ >/dev/null
      test "$LOCKD_CLIENT_FENCING_TOKEN" = "$token"
      lockd acquire twice-count --json | grep -c '"version": 1'
      other=$(lockd txn begin --json | grep -o '[0-9a-v]\\{19\\}[0g]')
      for words in "run twice-count -- true" "acquire twice-count --txn-id $other"; do
        code=0; lockd $words >/dev/null 2>error || code=$?
        echo "$code $(grep -o 'already_held: the lockd work around this command' error)"
      done`;
    const { code, stdout, stderr } = await work("twice", script, only).ended;
    const refused = "5 already_held: the lockd work around this command\n";
    expect([code, stdout, stderr]).toEqual([0, `1\n${refused}${refused}`, ""]);
    expect([await drained("twice"), await numberOf("twice-count")]).toEqual([[], 2]);
  });

  test("keys are kept for longer than their leases, also those that were not changed", async () => {
    await lockd("enqueue", "long", "-d", "tea");
    const script = `
      lease=$(lockd acquire long-read --ttl 12s)
      lease=$(lockd acquire long-count --ttl 12s); eval "$lease"
      lockd mutate /n++ >/dev/null
      sleep 15
      for key in long-read long-count; do
        lockd acquire $key --txn-id "$(lockd txn begin --json | grep -o '[0-9a-v]\\{19\\}[0g]')" \\
          --block nowait >/dev/null 2>&1 || echo "held $?"
      done`;
    const { code, stdout } = await work("long", script, only).ended;
    expect([code, stdout]).toEqual([0, "held 5\nheld 5\n"]);
    expect([await drained("long"), await numberOf("long-count")]).toEqual([[], 1]);
  });

  test("kill -9 of lockd work commits nothing, and the message is redelivered", async () => {
    const mark = path.join(sandbox.directory, "killed");
    await lockd("enqueue", "killed", "-d", "tea");
    const script = `
      lockd enqueue killed-next -d "$(cat)" >/dev/null
      count killed-count
      echo ready >>${mark}
      test "$(wc -l <${mark})" -gt 1 || sleep 600`;
    const flags = [...only, "--visibility", "12s"];
    const first = work("killed", script, flags);
    await until(() => expect(linesOf(mark)).toHaveLength(1));
    first.child.kill("SIGKILL");
    await first.ended;
    expect([await drained("killed-next"), await numberOf("killed-count")]).toEqual([[], 0]);
    expect((await work("killed", script, flags).ended).code).toBe(0);
    expect([await drained("killed-next"), await numberOf("killed-count")]).toEqual([["tea"], 1]);
    expect(await drained("killed")).toEqual([]);
  });
});
