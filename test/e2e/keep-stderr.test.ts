/** `lockd work --keep-stderr` with real processes, and how commands show what it has stored. */
import { once } from "node:events";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { until } from "../support/until.ts";
import { Sandbox } from "./sandbox.ts";

/** A sandbox with one job in the queue `q`, which may fail once. */
async function oneJob() {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  const enqueue = ["enqueue", "q", "-d", "x", "--max-attempts", "1", "--json"];
  const id: string = JSON.parse((await sandbox.run(enqueue)).stdout).message_id;
  const work = (script: string, more = ["--keep-stderr"]) =>
    sandbox.start(["work", "q", "--no-wait", "--quiet", ...more, "--", "sh", "-c", script]);
  const show = (...more: string[]) => sandbox.run(["queue", "dlq", "show", "q", id, ...more]);
  const stored = async () => JSON.parse((await show()).stdout).last_error.previous;
  return {
    sandbox,
    id,
    work,
    show,
    stored,
    file: (name: string) => path.join(sandbox.directory, name),
  };
}

test.each([
  [[], "exit 3", "exit status 3"],
  [["--transaction"], "exit 3", "exit status 3"],
  [["--permanent-exit", "65"], "exit 65", "exit status 65"],
  [["--limit", "3s"], "exec sleep 600", "it took longer than its limit of 3s"],
])("with %j, stderr is passed on and stored", async (flags, end, detail) => {
  const { work, stored } = await oneJob();
  const script = `echo no redis://a:b@c >&2; echo again >/dev/stderr; echo out; ${end}`;
  const ended = await work(script, ["--keep-stderr", ...flags]).ended;
  expect(ended).toEqual({ code: 0, stdout: "out\n", stderr: "no redis://a:b@c\nagain\n" });
  expect(await stored()).toEqual({ detail, stderr: "no redis://***@c\nagain\n" });
});

test("without the flag, or without output, nothing is added", async () => {
  for (const flags of [[], ["--keep-stderr"]]) {
    const { work, stored, show } = await oneJob();
    await work(flags.length === 0 ? "echo no >&2; exit 3" : "exit 3", flags).ended;
    expect(await stored()).toEqual({ detail: "exit status 3" });
    expect((await show()).stderr).toBe("");
  }
});

test("commands print it as text on stderr, and keep their JSON", async () => {
  const { sandbox, id, work, show } = await oneJob();
  await work(String.raw`printf 'a\033[2J\377\nb\n' >&2; exit 3`).ended;
  const text = "last error:\n  detail: exit status 3\n  stderr:\n    a\\u001b[2J\ufffd\n    b\n";
  expect((await show()).stderr).toBe(text);
  expect((await sandbox.run(["queue", "show", "q", id, "--finished"])).stderr).toBe(text);
  expect((await show("--json")).stderr).toBe("");
  expect((await sandbox.run(["queue", "dlq", "ls", "q"])).stdout).toMatch(/exit status 3: b\n$/);
  expect(JSON.parse((await show("-o", "-")).stderr)).toHaveProperty("last_error.previous.stderr");

  const again = await sandbox.run(["enqueue", "q", "-d", "x", "--json"]);
  await work("echo later >&2; exit 3").ended;
  const shown = await sandbox.run(["queue", "show", "q", JSON.parse(again.stdout).message_id]);
  expect(shown.stderr).toContain("  stderr: later\n");
});

const flood = "yes 123456789 | head -c 5000000 >&2; touch written; echo end >&2; exit 3";

test("the worker keeps renewing while its terminal is paused", async () => {
  const { sandbox, id, file } = await oneJob();
  writeFileSync(file("job.sh"), `touch started; ${flood}`);
  const work = `${sandbox.command} work q --no-wait --keep-stderr -- sh job.sh`;
  const terminal = sandbox.startProgram(["script", "-qec", work, "/dev/null"]);
  terminal.child.stdout?.pause();
  onTestFinished(async () => {
    terminal.child.stdout?.resume();
    await terminal.ended;
  });
  await until(() => existsSync(file("started")));
  const endOfLease = async (): Promise<number> =>
    JSON.parse((await sandbox.run(["queue", "show", "q", id])).stdout).not_visible_until_unix;
  const first = await endOfLease();
  await until(async () => (await endOfLease()) > first);
  expect(existsSync(file("written"))).toBe(false);
});

test("the command waits for a slow reader, who then gets every byte", async () => {
  const { sandbox, work, stored, file } = await oneJob();
  const worker = work(`touch started; ${flood}`);
  worker.child.stderr?.pause();
  await until(() => existsSync(file("started")));
  const listed = await sandbox.run(["queue", "ls", "--json"]);
  expect(JSON.parse(listed.stdout)).toMatchObject([{ in_flight: 1 }]);
  expect(existsSync(file("written"))).toBe(false);
  worker.child.stderr?.resume();
  expect((await worker.ended).stderr).toHaveLength(5_000_004);
  expect((await stored()).stderr).toBe(`${"123456789\n".repeat(410)}end\n`.slice(-4_096));
});

test("a worker whose stderr nobody reads can be stopped", async () => {
  const { work, file } = await oneJob();
  const worker = work(`touch started; ${flood}`, ["--keep-stderr", "--close-timeout", "1s"]);
  worker.child.stderr?.pause();
  await until(() => existsSync(file("started")));
  worker.child.kill("SIGTERM");
  const [code, signal] = await once(worker.child, "exit");
  expect(signal ?? code).toBeOneOf([143, "SIGTERM"]);
  worker.child.stderr?.resume();
});

test("a closed stderr ends neither the worker nor the command", async () => {
  const { work, stored } = await oneJob();
  const worker = work(flood);
  worker.child.stderr?.destroy();
  expect((await worker.ended).code).toBe(0);
  expect(await stored()).toEqual({
    detail: "exit status 3",
    stderr: expect.stringMatching(/end\n$/),
  });
});

test("a daemon that holds the pipe does not hold the worker", async () => {
  const { work, stored, file } = await oneJob();
  const options = '{ detached: true, env: {}, stdio: ["ignore", "ignore", 2] }';
  const daemon = `d = child_process.spawn("/bin/sleep", ["600"], ${options}); d.unref(); d.pid`;
  const worker = work(`"${process.execPath}" -p '${daemon}.toString()' >pid; echo no >&2; exit 3`);
  expect((await worker.ended).code).toBe(0);
  // This throws if the daemon has not outlived the worker.
  process.kill(Number(readFileSync(file("pid"), "utf8")));
  expect((await stored()).stderr).toBe("no\n");
});
