/**
 * Several processes write to one directory without a server, while one after another is killed and
 * replaced. The baseline is a single writer that is left alone. A run fails if an acknowledged
 * commit is lost, or a count or fencing token is given out twice.
 *
 * node bench/directory-writers.ts [SECONDS] [WRITERS]
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import path from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { openLockd } from "../src/index.ts";
import { owned, scratchDirectory } from "./support/children.ts";

const [seconds = 12, writersAtOnce = 4] = process.argv.slice(2).map(Number);
const program = path.join(import.meta.dirname, "support/counting-writer.ts");
process.setMaxListeners(writersAtOnce + 10);
const killEveryMs = 3_000;
/** The key of a killed holder is free again after this time. */
const ttlMs = 2_000;
const scratch = scratchDirectory();
process.env.LOCKD_CACHE_DIR = path.join(scratch, "cache");

interface Commit {
  readonly key: string;
  readonly count: number;
  readonly token: number;
  readonly atMs: number;
}

interface Run {
  /** The key of each writer. */
  readonly keys: readonly string[];
  readonly kills: boolean;
}

function startWriter(store: string, key: string, commits: Commit[]) {
  const words = ["--no-warnings", program, store, key, String(ttlMs)];
  const child = owned(spawn(process.execPath, words, { stdio: ["ignore", "pipe", "inherit"] }));
  const closed = once(child, "close");
  const lines = createInterface(child.stdout).on("line", (line) => {
    const [count = 0, token = 0] = line.split(" ").map(Number);
    commits.push({ key, count, token, atMs: performance.now() });
  });
  const kill = async (): Promise<void> => {
    child.kill("SIGKILL");
    assert.deepEqual(await closed, [null, "SIGKILL"], "a writer ended by itself");
  };
  return { key, kill, isWriting: Promise.race([once(lines, "line"), closed]) };
}

/** Each killed writer may have made one commit whose acknowledgement it never printed. */
async function verify(store: string, commits: readonly Commit[], killed: string[]): Promise<void> {
  await using lockd = await openLockd({ store });
  for (const [key, ofKey] of Map.groupBy(commits, (commit) => commit.key)) {
    const { count } = await lockd.load<{ count: number }>(key);
    const unacknowledged = count - ofKey.length;
    assert.ok(unacknowledged >= 0, `${key}: ${-unacknowledged} acknowledged commits are lost`);
    assert.ok(unacknowledged <= killed.filter((one) => one === key).length, `${key}: too high`);
    ofKey
      .toSorted((one, other) => one.count - other.count)
      .reduce((before, next) => {
        assert.ok(next.count > before.count && next.token > before.token, `${key}: two holders`);
        return next;
      });
  }
}

async function measure(options: string, { keys, kills }: Run) {
  const store = `disk://${scratch}/${randomUUID()}${options}`;
  const commits: Commit[] = [];
  const killed: string[] = [];
  const writers = keys.map((key) => startWriter(store, key, commits));
  await Promise.all(writers.map(({ isWriting }) => isWriting));
  const fromMs = performance.now();
  const untilMs = fromMs + seconds * 1_000;
  while (kills && performance.now() + killEveryMs < untilMs) {
    await sleep(killEveryMs);
    for (const { key, kill } of writers.splice(0, 1)) {
      await kill();
      killed.push(key);
      writers.push(startWriter(store, key, commits));
    }
  }
  await sleep(untilMs - performance.now());
  await Promise.all(writers.map(({ kill }) => kill()));
  await verify(store, commits, [...killed, ...keys]);
  const times = commits.map(({ atMs }) => atMs).filter((ms) => ms > fromMs && ms < untilMs);
  const pauseMs = [...times, untilMs].reduce(
    (longest, ms, at) => Math.max(longest, ms - (times[at - 1] ?? fromMs)),
    0,
  );
  return { perSecond: times.length / seconds, pauseMs, killCount: killed.length };
}

const ownKeys = Array.from({ length: writersAtOnce }, (_, at) => `counter/${at}`);
const oneKey = ownKeys.map(() => "counter");
const runs: Record<string, Run> = {
  "1 writer": { keys: ["counter"], kills: false },
  [`${writersAtOnce} writers, a key each`]: { keys: ownKeys, kills: false },
  [`${writersAtOnce} writers, a key each, with crashes`]: { keys: ownKeys, kills: true },
  [`${writersAtOnce} writers, one key`]: { keys: oneKey, kills: false },
  [`${writersAtOnce} writers, one key, with crashes`]: { keys: oneKey, kills: true },
};

for (const [title, options] of Object.entries({ SQLite: "", "shared log": "?shared=1" })) {
  console.log(title);
  let baseline: number | undefined;
  for (const [name, run] of Object.entries(runs)) {
    const { perSecond, pauseMs, killCount } = await measure(options, run);
    baseline ??= perSecond;
    const rate = `${perSecond.toFixed(0)} commits a second, ${(perSecond / baseline).toFixed(2)} x`;
    console.log(`  ${name}: ${rate}; longest pause ${pauseMs.toFixed(0)} ms; ${killCount} killed`);
  }
}
