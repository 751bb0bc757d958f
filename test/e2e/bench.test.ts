/** The bench measures and leaves nothing behind, also when it is interrupted. */
import { once } from "node:events";
import { readdirSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { until, withGrowingTime } from "../support/until.ts";
import { type RunningProcess, Sandbox } from "./sandbox.ts";

/** States, held keys and messages that are left in the bench's namespace. */
async function leftIn(sandbox: Sandbox, words: readonly string[] = []) {
  const query = await sandbox.run([
    "query",
    "",
    "-n",
    "lockd-bench",
    "--refresh",
    "wait_for",
    ...words,
  ]);
  const top = await sandbox.run(["top", "--once", "--json", "-n", "lockd-bench", ...words]);
  const queues = await sandbox.run(["queue", "ls", "--json", "-n", "lockd-bench", ...words]);
  const { counts } = JSON.parse(top.stdout) as { counts: { keys_held: number } };
  return [query.stdout, counts.keys_held, queues.stdout];
}

/** Resolves once a benchmark holds its lease, or is over. */
async function begun(sandbox: Sandbox, { child }: RunningProcess): Promise<void> {
  await until(async () => {
    if (child.exitCode !== null) return;
    const { stdout } = await sandbox.run(["top", "--once", "--json", "-n", "lockd-bench"]);
    expect(stdout).toContain("lockd bench");
  });
}

const nothing = ["[]\n", 0, "[]\n"];

test("inline: every measurement is compared with raw synced writes", async () => {
  const sandbox = new Sandbox();
  try {
    const words = ["bench", "--seconds", "0.2", "--clients", "2", "--json"];
    const { code, stdout, stderr } = await sandbox.run(words);
    expect([code, stderr]).toEqual([0, ""]);
    const report = JSON.parse(stdout);
    expect(report).toMatchObject({ clients: 2, seconds: 0.2, place: sandbox.storeUrl });
    expect(report.yardsticks.map((one: { name: string }) => one.name)).toEqual(["synced_write"]);
    expect(report.measures.map((one: { name: string }) => one.name)).toEqual([
      "lease",
      "update",
      "queue",
      "txn",
    ]);
    for (const measure of report.measures) {
      expect(measure.count).toBeGreaterThan(0);
      expect(measure.p50_ms).toBeLessThanOrEqual(measure.p99_ms);
      const ratio =
        (measure.per_second * measure.calls_per_cycle) / report.yardsticks[0].per_second;
      expect(measure.ratios.synced_write).toBeCloseTo(ratio, 1);
    }
    expect(await leftIn(sandbox)).toEqual(nothing);
    const store = readdirSync(path.join(sandbox.directory, "config", "store"));
    expect(store.filter((name) => name.startsWith("."))).toEqual([]);
  } finally {
    sandbox.remove();
  }
});

test("a server: compared with bare HTTP; Ctrl-C cleans up; one bench at a time", async () => {
  const sandbox = new Sandbox();
  try {
    const server = await sandbox.serve();
    const words = ["bench", "-s", server.url, "--clients", "3"];
    const short = await sandbox.run([...words, "--seconds", "0.2", "--only", "lease"]);
    expect(short.stdout).toMatch(/PER SECOND +P50 ms.*x BARE HTTP\nbare HTTP .*\nlease: acquire/);
    const long = sandbox.start([...words, "--seconds", "60", "--only", "queue", "--only", "txn"]);
    await begun(sandbox, long);
    const other = await sandbox.run([...words, "--seconds", "0.1"]);
    expect([other.code, other.stderr]).toEqual([5, expect.stringContaining("waiting")]);
    // The interrupt may hit the baseline or the queue measurement.
    await new Promise((resolve) => setTimeout(resolve, 1_000));
    long.child.kill("SIGINT");
    const { code, stdout } = await long.ended;
    expect([code, stdout]).toEqual([130, ""]);
    expect(await leftIn(sandbox)).toEqual(nothing);
    server.child.kill("SIGTERM");
    await server.ended;
  } finally {
    sandbox.remove();
  }
});

test("an interrupt during messages and transactions leaves nothing behind", async () => {
  const sandbox = new Sandbox();
  try {
    for (const only of ["queue", "txn"]) {
      const { code } = await withGrowingTime(async (seconds) => {
        const words = ["bench", "--seconds", `${2 * seconds}`, "--clients", "4", "--only", only];
        const running = sandbox.start(words);
        await begun(sandbox, running);
        // Wait out the baseline, which takes as long as a measurement.
        await sleep(2_000 * seconds + 200);
        running.child.kill("SIGTERM");
        const ended = await running.ended;
        // If it printed a report, the benchmark had finished before the signal.
        return ended.stdout === "" && ended;
      });
      expect(code).toBe(143);
      expect(await leftIn(sandbox)).toEqual(nothing);
    }
  } finally {
    sandbox.remove();
  }
});

test("a remote server needs --yes", async () => {
  const sandbox = new Sandbox();
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  // This is no loopback address, yet a bench that went ahead would reach only the test's listener.
  const url = `http://0.0.0.0:${(server.address() as AddressInfo).port}`;
  const { code, stderr } = await sandbox.run(["bench", "-s", url]);
  server.close();
  expect([code, stderr]).toEqual([2, expect.stringContaining("say --yes if that is meant")]);
  sandbox.remove();
});
