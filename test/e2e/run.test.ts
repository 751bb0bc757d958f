/** `lockd run` with real processes: exit codes, signals, and that nobody overlaps. */
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { needsProgram } from "../support/needs.ts";
import { until } from "../support/until.ts";
import { Terminal } from "../tui/support/tmux.ts";
import {
  expectNoOverlap,
  heartbeatsIn,
  installHeartbeat,
  waitForHeartbeats,
} from "./heartbeats.ts";
import { Sandbox } from "./sandbox.ts";

const program = path.join(import.meta.dirname, "../../bin/lockd.js");

let sandbox: Sandbox;
beforeAll(() => {
  sandbox = new Sandbox();
  installHeartbeat(sandbox);
});
afterAll(() => sandbox.remove());

/** For leases whose expiry is awaited: just long enough to be renewed on a busy machine. */
const short = ["--ttl", "12s"];

describe.concurrent("ordinary runs", () => {
  test("exits with the command's code; 0 commits, anything else rolls back", async () => {
    const script = (code: number) =>
      `echo "{\\"code\\":${code}}" | ${lockd()} update; exit ${code}`;
    const failed = await sandbox.run(["run", "codes", "--", "sh", "-c", script(3)]);
    expect(failed.code).toBe(3);
    expect((await sandbox.run(["get", "codes", "--public", "-q"])).stdout).toBe("null\n");
    const any = ["run", "codes", "--commit-on", "0,3", "--", "sh", "-c", script(3)];
    expect((await sandbox.run(any)).code).toBe(3);
    expect((await sandbox.run(["get", "codes", "--public", "-q"])).stdout).toContain('"code": 3');
    expect((await sandbox.run(["run", "codes", "--", "sh", "-c", script(0)])).code).toBe(0);
    expect((await sandbox.run(["get", "codes", "--public", "-q"])).stdout).toContain('"code": 0');
  });

  test("stdout belongs to the command, and its environment names the lease", async () => {
    const script =
      'echo "$LOCKD_KEY|$LOCKD_FENCING_TOKEN|$LOCKD_STORE|$(printf %s $LOCKD_LEASE_ID | wc -c)"';
    const { stdout, stderr } = await sandbox.run(["run", "env", "--", "sh", "-c", script]);
    expect(stdout).toBe(`env|1|${sandbox.storeUrl}|20\n`);
    expect(stderr).toBe("");
  });

  test("a key held by an enclosing run is refused at once, not waited for", async () => {
    const script = `
      for words in "run own -- true" "run other --also own -- true" "run own-too -- true" \
        "run between -- $LOCKD run own-too -- true" "acquire own" "acquire own-too"; do
        code=0; $LOCKD $words >out 2>&1 || code=$?
        echo "$code $(grep -o 'the lockd run around this command holds [^ ]*' out)"
      done
      $LOCKD run free -- true && echo free`;
    const words = ["run", "own", "--also", "own-too", "--", "sh", "-c", script];
    const { code, stdout } = await sandbox.run(words, { env: { LOCKD: lockd() } });
    const refused = (key: string) => `5 the lockd run around this command holds ${key}\n`;
    const held = ["own", "own", "own-too", "own-too", "own", "own-too"];
    expect([code, stdout]).toEqual([0, `${held.map(refused).join("")}free\n`]);
  });

  test("busy 5, no such command 127, not executable 126, ended by signal n 128 + n", async () => {
    const holder = sandbox.start(["run", "busy", "--", "sleep", "60"]);
    await until(async () => {
      expect((await sandbox.run(["status", "busy"])).stdout).toContain("HELD");
    });
    expect((await sandbox.run(["run", "busy", "--no-wait", "--", "true"])).code).toBe(5);
    expect((await sandbox.run(["run", "busy", "--wait", "1s", "--", "true"])).code).toBe(5);
    holder.child.kill("SIGTERM");
    expect((await holder.ended).code).toBe(143);
    const missing = await sandbox.run(["run", "busy", "--no-wait", "--", "no-such-command"]);
    expect([missing.code, missing.stderr]).toEqual([
      127,
      expect.stringContaining("no-such-command"),
    ]);
    const file = path.join(sandbox.directory, "plain");
    writeFileSync(file, "x", { mode: 0o644 });
    expect((await sandbox.run(["run", "busy", "--no-wait", "--", file])).code).toBe(126);
    const killed = ["run", "busy", "--no-wait", "--", "sh", "-c", "kill -9 $$"];
    expect((await sandbox.run(killed)).code).toBe(137);
    expect((await sandbox.run(["status", "busy"])).stdout).toContain("FREE");
  });

  test("slots: busy and waiting name the holders; a waiter gets the one that ends", async () => {
    await sandbox.acquire(["pool/1", "--owner", "ann", "--ttl", "5m"]);
    const env = await sandbox.acquire(["pool/2", "--owner", "bob", "--ttl", "5m"]);
    const pool = ["run", "pool", "--slots", "2"];
    const waiter = sandbox.start([
      ...pool,
      "--",
      "sh",
      "-c",
      "echo $LOCKD_KEY $LOCKD_SLOT; exit 5",
    ]);
    let said = "";
    waiter.child.stderr?.on("data", (text) => {
      said += text;
    });
    const busy = await sandbox.run([...pool, "--no-wait", "-E", "0", "--", "false", "--json"]);
    expect(busy.code).toBe(0);
    expect(busy.stderr).toMatch(/^lockd: busy: all 2 slots of default.pool are held by ann, bob\n/);
    await until(() => said === "lockd run: waiting for a slot of default/pool, held by ann, bob\n");
    await sandbox.run(["release"], { env });
    expect(await waiter.ended).toMatchObject({ code: 5, stdout: "pool/2 2\n" });
  });

  test("slots: a nested run takes another, and never waits for its own parents", async () => {
    const nested = (slots: string, depth: number): string[] => {
      const words = ["run", "nest", "--slots", slots, "--"];
      const inner = Array.from({ length: depth - 1 }, () => [program, ...words]).flat();
      return [...words, ...inner, "sh", "-c", "echo $LOCKD_SLOT"];
    };
    const refused = { code: 5, stderr: expect.stringContaining("already_held") };
    expect(await sandbox.run(nested("1", 2))).toMatchObject(refused);
    expect(await sandbox.run(nested("2", 3))).toMatchObject(refused);
    const env = await sandbox.acquire(["nest/2"]);
    const waiting = sandbox.start(nested("2", 2));
    await waiting.waitForStderr("holds a slot already");
    await sandbox.run(["release"], { env });
    expect(await waiting.ended).toMatchObject({ code: 0, stdout: "2\n" });
  });

  test("--limit kills what ignores SIGTERM and rolls back; that run has happened", async () => {
    const daily = ["run", "slow", "--at-most-once-per", "1d", "--commit-on", "any"];
    const limit = ["--limit", "200ms", "--term-grace", "100ms"];
    const stopped = await sandbox.run([
      ...daily,
      ...limit,
      "--",
      "sh",
      "-c",
      "trap '' TERM; sleep 600",
    ]);
    expect(stopped.code).toBe(124);
    expect(stopped.stderr).toMatch(
      /limit of 200ms.*nothing that it changed in lockd is committed/s,
    );
    const again = await sandbox.run([...daily, "--no-wait", "--", "false"]);
    expect([again.code, again.stderr]).toEqual([0, expect.stringContaining("skipped: ")]);
  });

  test("interrupted while waiting: 130, and nothing is held afterwards", async () => {
    const own = new Sandbox();
    // Only a server knows who waits.
    const server = await own.serve();
    const env = await own.acquire(["queue"]);
    const waiting = own.start(["run", "queue", "--", "true"]);
    const status = async () => (await own.run(["status", "queue", "--json"])).stdout;
    await until(async () => expect(JSON.parse(await status())).toMatchObject({ waiters: 1 }));
    waiting.child.kill("SIGINT");
    expect((await waiting.ended).code).toBe(130);
    await own.run(["release"], { env });
    expect(JSON.parse(await status())).toMatchObject({ held: false });
    server.child.kill("SIGTERM");
    await server.ended;
    own.remove();
  });

  test("Ctrl-C leaves a shell's loop, and the key is released", async (context) => {
    needsProgram("tmux", context);
    const env = `LOCKD_CONFIG_DIR=${path.join(sandbox.directory, "config")}`;
    const run = `${lockd()} run loop -- sh -c "echo round $i; exec sleep 600"`;
    const loop = `${env} bash -c 'for i in 1 2; do ${run}; done'`;
    const command = `trap : INT; ${loop}; echo "ended with $?"; cat`;
    const terminal = new Terminal(command, { columns: 80, rows: 24 });
    context.onTestFinished(() => terminal.close());
    await terminal.shows("round 1");
    terminal.press("C-c");
    expect(await terminal.shows("ended with 130")).not.toContain("round 2");
    const { stdout } = await sandbox.run(["status", "loop", "--json"]);
    expect(JSON.parse(stdout)).toMatchObject({ held: false, fencing_token: 1 });
  });

  test("signals reach the command; what is left of its group is killed", async () => {
    const mark = path.join(sandbox.directory, "signalled");
    const script = `trap 'echo usr1 >>${mark}; exit 7' USR1; sleep 60 & echo $! >${mark}; wait`;
    const running = sandbox.start(["run", "signals", "--linger", "0", "--", "sh", "-c", script]);
    await until(() => expect(readFileSync(mark, "utf8")).toMatch(/\d\n/));
    const grandchild = Number(readFileSync(mark, "utf8"));
    running.child.kill("SIGUSR1");
    expect((await running.ended).code).toBe(7);
    expect(readFileSync(mark, "utf8")).toContain("usr1");
    await until(() => !isAlive(grandchild));
  });

  test("the command inherits the caller's file descriptors, and no others", async () => {
    const listDescriptors = `sh -c 'cat <&9; ls /proc/$$/fd' 9<in`;
    const plain = await sandbox.runScript(`echo data >in\n${listDescriptors}`);
    expect(plain.stdout).toMatch(/^data\n/);
    const { stdout } = await sandbox.runScript(`${program} run opened -- ${listDescriptors}`);
    expect(stdout).toBe(plain.stdout);
  });

  test("nohup: the end of the terminal ends neither the run nor its command", async () => {
    const mark = path.join(sandbox.directory, "nohup");
    const script = `echo begun >${mark}; kill -HUP $$; sleep 2; echo done >>${mark}`;
    const words = ["nohup", program, "run", "nohup", "--", "sh", "-c", script];
    const running = sandbox.startProgram(words);
    await until(() => existsSync(mark));
    running.child.kill("SIGHUP");
    expect((await running.ended).code).toBe(0);
    expect(readFileSync(mark, "utf8")).toBe("begun\ndone\n");
  });
});

describe.concurrent("when things go wrong", () => {
  test("kill -9 of lockd run: the command does not outlive its lease", async () => {
    const file = path.join(sandbox.directory, "killed.log");
    const words = ["run", "killed", ...short, "--", "./beat.sh", file];
    const first = sandbox.start(words);
    await waitForHeartbeats(file);
    first.child.kill("SIGKILL");
    await sandbox.run([...words, "5"]);
    expectNoOverlap(heartbeatsIn(file), 2);
  });

  test("lockd run stopped for longer than its lease: the watchdog ends the command", async () => {
    const file = path.join(sandbox.directory, "stopped.log");
    const words = ["run", "stopped", ...short, "--", "./beat.sh", file];
    const first = sandbox.start(words);
    await waitForHeartbeats(file);
    first.child.kill("SIGSTOP");
    await sandbox.run([...words, "20"]);
    first.child.kill("SIGCONT");
    expect((await first.ended).code).not.toBe(0);
    expectNoOverlap(heartbeatsIn(file), 2);
  });

  test("the server vanishes: the command is asked to stop, then killed, in time", async () => {
    const own = new Sandbox();
    installHeartbeat(own);
    const server = await own.serve();
    const file = path.join(own.directory, "fenced.log");
    const words = ["run", "fenced", ...short, "-s", server.url, "--retries", "-1"];
    const running = own.start([...words, "--", "./beat.sh", file]);
    await waitForHeartbeats(file);
    const from = Date.now();
    server.child.kill("SIGKILL");
    const { code, stderr } = await running.ended;
    expect(code).toBe(6);
    expect(stderr).toContain("could not be renewed in time");
    const last = heartbeatsIn(file).at(-1)?.atMs ?? 0;
    expect(last - from).toBeLessThan(12_000);
    await own.run(["run", "fenced", "--", "./beat.sh", file, "5"]);
    expectNoOverlap(heartbeatsIn(file), 2);
    own.remove();
  });

  test("the store is deleted: the command is stopped, and the cause is named", async () => {
    const store = path.join(sandbox.directory, "doomed");
    const command = ["sh", "-c", 'rm -r "$0"; exec sleep 600', store];
    const words = ["run", "k", "--store", `disk://${store}`, ...short, "--", ...command];
    const { code, stderr } = await sandbox.run(words);
    expect([code, stderr]).toEqual([6, expect.stringMatching(/deleted.*the lease is lost/s)]);
  });

  test("the lease is taken away: the command is stopped, exit 6", async () => {
    const script = `${lockd()} release >/dev/null; exec sleep 600`;
    const words = ["run", "lost", ...short, "--", "sh", "-c", script];
    const { code, stderr } = await sandbox.run(words);
    expect([code, stderr]).toEqual([6, expect.stringContaining("the lease is lost")]);
  });
});

function lockd(): string {
  return `${process.execPath} ${path.join(import.meta.dirname, "../../bin/lockd.js")}`;
}

function isAlive(pid: number): boolean {
  try {
    return !execFileSync("ps", ["-o", "stat=", "-p", String(pid)])
      .toString()
      .startsWith("Z");
  } catch {
    return false;
  }
}
