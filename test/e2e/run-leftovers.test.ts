/** `lockd run` and `lockd work` with a command whose first process ends before the others. */
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { describe, expect, type TestContext, test } from "vitest";
import { procEntry } from "../../src/runner/process/process-table.ts";
import { needsProgram } from "../support/needs.ts";
import { until, withGrowingTime } from "../support/until.ts";
import { Terminal } from "../tui/support/tmux.ts";
import { Sandbox } from "./sandbox.ts";

/**
 * `tool STEPS` works until the file `go` exists, and then takes those steps. At SIGTERM it needs a
 * moment to save. `later STEPS` takes its steps when lockd has seen the script end.
 */
const functions = `
tool() {
  trap 'sleep 0.3; touch saved; exit' TERM
  touch begun
  while [ ! -e go ]; do sleep 0.05; done
  eval "$*"
}
stubborn() { trap '' INT TERM; exec sh -c 'echo $$ >begun; exec sleep 600'; }
later() { while kill -0 $$; do sleep 0.05; done; sleep 0.3; "$@"; }
exec 2>/dev/null
`;

/** A sandbox whose `job.sh` runs that script. */
function sandboxWith(script: string, context: TestContext) {
  const sandbox = new Sandbox();
  context.onTestFinished(() => sandbox.remove());
  const file = (name: string): string => path.join(sandbox.directory, name);
  writeFileSync(file("job.sh"), `${functions}\n${script}\n`);
  const start = (words: string) => {
    const env = sandbox.pathEnv();
    const running = sandbox.start([...words.split(" "), "--", "sh", "job.sh"], { env });
    context.onTestFinished(() => void running.child.kill("SIGKILL"));
    return running;
  };
  const has = (name: string): boolean => existsSync(file(name));
  return {
    sandbox,
    start,
    has,
    begun: () => until(() => has("begun")),
    go: () => writeFileSync(file("go"), ""),
    state: async () => (await sandbox.run(["get", "k", "--public", "-q"])).stdout.trim(),
    stubbornRuns: () => procEntry(Number(readFileSync(file("begun"), "utf8")))?.zombie === false,
  };
}

describe.concurrent("after a normal end", () => {
  test("a leftover finishes, and the exit code stays", async (context) => {
    const { start, has } = sandboxWith("later touch done & exit 3", context);
    expect(await start("run k").ended).toMatchObject({ code: 3, stderr: "" });
    expect(has("done")).toBe(true);
  });

  test("the key is renewed meanwhile, and the leftover's changes commit", async (context) => {
    const job = sandboxWith("later tool lockd update -d 1 &", context);
    const running = job.start("run k --ttl 12s --linger forever");
    await job.begun();
    const expiry = async () =>
      JSON.parse((await job.sandbox.run(["status", "k", "--json"])).stdout).expires_at_unix;
    const first: number = await expiry();
    await until(async () => (await expiry()) > first);
    job.go();
    expect([(await running.ended).code, await job.state()]).toEqual([0, "1"]);
  });

  test("by default it is killed in the end, with a warning despite --quiet", async (context) => {
    const job = sandboxWith("lockd update -d 1; later tool &", context);
    const { code, stderr } = await job.start("run k --quiet").ended;
    expect(stderr).toMatch(/killed what the command left running: process.* \(sh\).*--linger/);
    expect([code, job.has("saved"), await job.state()]).toEqual([0, false, "1"]);
  });

  test("--linger 0 kills it, and --quiet silences that", async (context) => {
    const job = sandboxWith("stubborn & until [ -s begun ]; do sleep 0.05; done", context);
    expect(await job.start("run k --linger 0 --quiet").ended).toMatchObject({
      code: 0,
      stderr: "",
    });
    expect(job.stubbornRuns()).toBe(false);
  });

  test("when --linger runs out, it gets SIGTERM and the run fails", async (context) => {
    const script = "lockd update -d 1; tool & until [ -e begun ]; do sleep 0.05; done";
    const job = sandboxWith(script, context);
    const { code, stderr } = await job.start("run k --linger 200ms --term-grace 10m -q").ended;
    expect(stderr).toContain("--linger 200ms is over");
    expect([code, job.has("saved"), await job.state()]).toEqual([124, true, "null"]);
  });

  test("--limit ends --linger forever", async (context) => {
    const job = sandboxWith("sleep 600 &", context);
    expect((await job.start("run k --linger forever --limit 2s").ended).code).toBe(124);
  });

  test("a daemon is not waited for", async (context) => {
    const job = sandboxWith("setsid sh -c 'echo $$; exec sleep 600 >/dev/null' &", context);
    const { code, stdout } = await job.start("run k --linger forever").ended;
    expect([code, process.kill(Number(stdout))]).toEqual([0, true]);
  });

  test("a worker stores a leftover's result", async (context) => {
    const job = sandboxWith(`later eval 'echo 7 >"$LOCKD_QUEUE_RESULT_FILE"' &`, context);
    await job.sandbox.run(["queue", "set", "q", "--keep", "1h"]);
    const enqueued = await job.sandbox.run(["enqueue", "q", "-d", "x", "--json"]);
    await job.start("work q --max 1 --linger forever").ended;
    const id: string = JSON.parse(enqueued.stdout).message_id;
    expect((await job.sandbox.run(["queue", "wait", "q", id])).stdout).toBe("7\n");
  });

  test("a worker warns of a leftover that it kills, despite --quiet", async (context) => {
    const job = sandboxWith("sleep 600 &", context);
    await job.sandbox.run(["enqueue", "q", "-d", "x"]);
    expect((await job.start("work q --max 1 --quiet").ended).stderr).toMatch(/killed .*--linger/);
  });
});

describe.concurrent("the default wait of nested runs", () => {
  /** Their waits add up to more than that time, so more time helps only a slow machine. */
  const nestedRuns = (seconds: number) =>
    `touch begun; for n in $(seq ${Math.floor(seconds / 5) + 1}); do
      lockd run inner -- sh -c 'sleep 600 &' || exit
    done`;

  test.for(["run k --limit", "work q --max 1 --limit", "work q --close-timeout"])(
    "does not count for %s",
    async (words, context) => {
      await withGrowingTime(async (factor) => {
        const job = sandboxWith(`${nestedRuns(4 * factor)}; touch done`, context);
        await job.sandbox.run(["enqueue", "q", "-d", "x"]);
        const running = job.start(`${words} ${4 * factor}s`);
        if (words.endsWith("timeout")) await job.begun().then(() => running.child.kill("SIGTERM"));
        return (await running.ended).code === 0 && job.has("done");
      });
    },
  );

  test("does not keep an endless command from its limit", async (context) => {
    const job = sandboxWith(`while :; do ${nestedRuns(0)}; done`, context);
    expect((await job.start("run k --limit 3s").ended).code).toBe(124);
  });

  test("lets their leftovers finish", async (context) => {
    const job = sandboxWith("lockd run inner -- sh -c '(sleep 0.3; touch done) &'", context);
    expect([(await job.start("run k --limit 1h").ended).code, job.has("done")]).toEqual([0, true]);
  });
});

describe.concurrent("after a signal", () => {
  test("a script's tool has time to save, although the script ends at once", async (context) => {
    const job = sandboxWith("(tool); exit 0", context);
    const running = job.start("run k --term-grace 10m --linger 0");
    await job.begun();
    running.child.kill("SIGTERM");
    expect([(await running.ended).code, job.has("saved")]).toEqual([143, true]);
  });

  test("a tool in a process group of its own gets it too", async (context) => {
    const tool = 'trap "touch saved; exit" TERM; touch begun; while :; do sleep 0.05; done';
    const job = sandboxWith(`timeout 600 sh -c '${tool}' & wait`, context);
    const running = job.start("run k --term-grace 2m");
    await job.begun();
    running.child.kill("SIGTERM");
    expect([(await running.ended).code, job.has("saved")]).toEqual([143, true]);
  });

  test("a SIGHUP that the command has outlived does not end --linger", async (context) => {
    const reloading = "trap 'touch go' HUP; tool sleep 0.5; later touch done &";
    const job = sandboxWith(reloading, context);
    const running = job.start("run k --term-grace 100ms --linger forever");
    await job.begun();
    running.child.kill("SIGHUP");
    expect([(await running.ended).code, job.has("done")]).toEqual([0, true]);
  });

  test("during the wait, the leftover gets it too, and nothing commits", async (context) => {
    const job = sandboxWith("lockd update -d 1; later tool &", context);
    const running = job.start("run k --term-grace 10m --linger forever --commit-on any");
    await job.begun();
    running.child.kill("SIGTERM");
    const { code } = await running.ended;
    expect([code, job.has("saved"), await job.state()]).toEqual([143, true, "null"]);
  });

  test("a leftover that ignores it is killed after the grace", async (context) => {
    const job = sandboxWith("trap 'exit 0' TERM; stubborn & wait", context);
    const running = job.start("run k --term-grace 200ms --linger forever");
    await job.begun();
    running.child.kill("SIGTERM");
    const { code, stderr } = await running.ended;
    expect([code, stderr]).toEqual([143, expect.stringContaining("--term-grace")]);
  });

  test("a further signal kills it at once", async (context) => {
    const job = sandboxWith("later stubborn &", context);
    const running = job.start("run k --term-grace 1h --linger forever");
    await job.begun();
    await until(() => !running.child.kill("SIGTERM"));
    expect((await running.ended).stderr).toContain("killed what the command left running");
    expect(job.stubbornRuns()).toBe(false);
  });
});

describe.concurrent("self-fencing during the wait", () => {
  test("a lost lease ends it", async (context) => {
    const job = sandboxWith("later stubborn &", context);
    const running = job.start("run k --ttl 12s --term-grace 1h --linger forever");
    await job.begun();
    await job.sandbox.run(["release", "k", "--force", "--yes"]);
    expect([(await running.ended).code, job.stubbornRuns()]).toEqual([6, false]);
  });

  test("after kill -9 of lockd, the watchdog stops the leftover", async (context) => {
    const job = sandboxWith("later tool &", context);
    const running = job.start("run k --ttl 10m --term-grace 30s --linger forever");
    await job.begun();
    running.child.kill("SIGKILL");
    await until(() => job.has("saved"));
  });
});

describe.concurrent("at a terminal", () => {
  async function lingering(script: string, context: TestContext) {
    needsProgram("tmux", context);
    const job = sandboxWith(`echo $PPID >lockd.pid; ${script}`, context);
    const { directory, command, env } = job.sandbox;
    const run = `${command} run k --linger forever --ttl 10m --term-grace 30s -- sh job.sh`;
    const setUp = `cd ${directory}; export LOCKD_CONFIG_DIR=${env.LOCKD_CONFIG_DIR}; trap : INT`;
    const size = { columns: 120, rows: 24 };
    const terminal = new Terminal(`${setUp}; ${run}; echo "ended with $?"; cat`, size);
    context.onTestFinished(() => terminal.close());
    await terminal.shows("waiting for what the command left running");
    await job.begun();
    const pid = Number(readFileSync(path.join(directory, "lockd.pid"), "utf8"));
    return { ...job, terminal, pid };
  }

  test("Ctrl-C that ends the leftover is no success", async (context) => {
    const { terminal } = await lingering(`exec bash -c ': >(touch begun; sleep 600)'`, context);
    terminal.press("C-c");
    await terminal.shows("ended with 130");
  });

  test.for(["SIGTERM", "SIGKILL"])("%s to lockd lets the leftover save", async (name, context) => {
    const { pid, has } = await lingering("later tool &", context);
    process.kill(pid, name);
    await until(() => has("saved"));
  });
});
