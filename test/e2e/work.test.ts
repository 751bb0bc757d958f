/** `lockd work` with real processes: how messages end, signals, and that nobody overlaps. */
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { until } from "../support/until.ts";
import {
  expectNoOverlap,
  heartbeatsIn,
  installHeartbeat,
  waitForHeartbeats,
} from "./heartbeats.ts";
import { Sandbox } from "./sandbox.ts";

let sandbox: Sandbox;
beforeAll(() => {
  sandbox = new Sandbox();
  installHeartbeat(sandbox);
});
afterAll(() => sandbox.remove());

/** For leases whose expiry is awaited: just long enough to be renewed on a busy machine. */
const short = ["--visibility", "12s"];

async function enqueue(queue: string, ...payloads: string[]): Promise<void> {
  for (const payload of payloads) await sandbox.run(["enqueue", queue, "-d", payload]);
}

interface Counts {
  readonly queue: string;
  readonly ready: number;
  readonly delayed: number;
  readonly in_flight: number;
  readonly dead: number;
}

async function countsOf(queue: string, words: readonly string[] = []): Promise<Counts> {
  const { stdout } = await sandbox.run(["queue", "ls", "--json", ...words]);
  const found = (JSON.parse(stdout) as Counts[]).find((one) => one.queue === queue);
  const nothing = { queue, ready: 0, delayed: 0, in_flight: 0, dead: 0 };
  return { ...nothing, ...found };
}

/** Ready or delayed: on a busy machine the default delay may be over before it is looked at. */
async function waitingIn(queue: string): Promise<number> {
  const { ready, delayed } = await countsOf(queue);
  return ready + delayed;
}

describe.concurrent("ordinary work", () => {
  test("the payload is standard input; 0, 75 and others end a message differently", async () => {
    await enqueue("ends", "done", "later", "broken");
    const script =
      'read -r line; echo "$line $LOCKD_QUEUE_NAME $LOCKD_QUEUE_ATTEMPTS"; ' +
      "case $line in done) exit 0;; later) exit 75;; *) exit 4;; esac";
    const words = ["work", "ends", "--max", "3", "--nack-delay", "1h", "--", "sh", "-c", script];
    const { code, stdout, stderr } = await sandbox.run(words);
    expect([code, stdout]).toEqual([0, "done ends 1\nlater ends 1\nbroken ends 1\n"]);
    expect(stderr).toMatch(/exit status 4 \(attempt 1\)/);
    expect(await countsOf("ends")).toMatchObject({ ready: 0, delayed: 2, in_flight: 0, dead: 0 });
  });

  test("a failing message becomes a dead letter with its reason, a deferred one not", async () => {
    await sandbox.run(["enqueue", "dead", "-d", "x", "--max-attempts", "2"]);
    const ends = ["--idle-exit", "0", "--nack-delay", "0", "--", "sh", "-c", "exit 3"];
    expect((await sandbox.run(["work", "dead", ...ends])).code).toBe(0);
    const { stdout } = await sandbox.run(["queue", "dlq", "ls", "dead", "--json"]);
    expect(JSON.parse(stdout)).toMatchObject([
      { attempts: 2, failure_attempts: 2, last_error: { previous: { detail: "exit status 3" } } },
    ]);
    await sandbox.run(["enqueue", "put-off", "-d", "x", "--max-attempts", "1"]);
    const later = ["--max", "1", "--nack-delay", "1h", "--", "sh", "-c", "exit 75"];
    await sandbox.run(["work", "put-off", ...later]);
    expect(await countsOf("put-off")).toMatchObject({ delayed: 1, dead: 0 });
  });

  test("an outage of the command's API makes no dead letters", async () => {
    await enqueue("outage", "x", "y");
    const words = ["work", "outage", "--idle-exit", "0", "--", "false"];
    const { code, stderr } = await sandbox.run(words);
    expect([code, stderr]).toEqual([0, expect.stringContaining("2 messages that failed come")]);
    expect(await waitingIn("outage")).toBe(2);
  });

  test("a large payload comes whole, and its file is gone afterwards", async () => {
    const payload = Buffer.alloc(3_000_000, "0123456789abcdef").toString();
    await sandbox.run(["enqueue", "large", "-f", "-"], { input: payload });
    const script = 'wc -c; wc -c <"$LOCKD_QUEUE_PAYLOAD_PATH"; echo "$LOCKD_QUEUE_PAYLOAD_PATH"';
    const { stdout } = await sandbox.run(["work", "large", "--max", "1", "--", "sh", "-c", script]);
    const [read, size, file = ""] = stdout.trim().split("\n");
    expect([Number(read), Number(size)]).toEqual([3_000_000, 3_000_000]);
    expect(existsSync(path.dirname(file))).toBe(false);
  });

  test("with --stateful lockd get and update work on the message's state", async () => {
    await enqueue("steps", "x");
    const script = `${lockd()} get -q; echo '{"step":1}' | ${lockd()} update >/dev/null; exit 9`;
    const often = ["--max", "2", "--nack-delay", "0"];
    const words = ["work", "steps", "--stateful", ...often, "--", "sh", "-c", script];
    const { stdout } = await sandbox.run(words);
    expect(stdout).toBe('null\n{\n  "step": 1\n}\n');
  });

  test("--concurrency runs so many at once, and each message once", async () => {
    await enqueue("many", ...Array.from({ length: 8 }, (_, at) => String(at)));
    const script = `
      n=$(cat); echo "start $n"; touch many-$n
      until [ "$(ls many-* | wc -l)" -ge 4 ]; do sleep 0.05; done
      sleep 0.2; echo end`;
    const started = ["work", "many", "--concurrency", "4", "--max", "8", "--", "sh", "-c", script];
    const { code, stdout } = await sandbox.run(started);
    const lines = stdout.trim().split("\n");
    expect(code).toBe(0);
    expect(lines.filter((line) => line.startsWith("start")).sort()).toEqual(
      Array.from({ length: 8 }, (_, at) => `start ${at}`),
    );
    const busiest = lines.reduce(
      ({ now, most }, line) => {
        const running = line === "end" ? now - 1 : now + 1;
        return { now: running, most: Math.max(most, running) };
      },
      { now: 0, most: 0 },
    );
    expect(busiest.most).toBe(4);
  });

  test("a command that cannot be run ends the worker and harms no message", async () => {
    await enqueue("typo", "x");
    const { code, stderr } = await sandbox.run(["work", "typo", "--", "no-such-command"]);
    expect([code, stderr]).toEqual([127, expect.stringContaining("no-such-command: not found")]);
    expect(await countsOf("typo")).toMatchObject({ ready: 1, in_flight: 0 });
  });

  test("delivered more often than --max-deliveries: fails without its command", async () => {
    await enqueue("poison", "x");
    const later = ["--max", "2", "--nack-delay", "0", "--", "sh", "-c", "exit 75"];
    await sandbox.run(["work", "poison", ...later]);
    const words = ["work", "poison", "--max-deliveries", "2", "--max", "1", "--", "echo", "ran"];
    const { stdout, stderr } = await sandbox.run(words);
    expect([stdout, stderr]).toEqual(["", expect.stringContaining("delivered more than 2 times")]);
  });

  test("a memory store, no command and a wrong number are refused", async () => {
    expect((await sandbox.run(["work", "q", "--store", "mem://", "--", "true"])).code).toBe(2);
    expect((await sandbox.run(["work", "q"])).code).toBe(2);
    expect((await sandbox.run(["work", "q", "--concurrency", "0", "--", "true"])).code).toBe(2);
  });

  test("subscribe --exec runs a shell command per message; 75 is no failure", async () => {
    await enqueue("shell", "a", "b");
    const words = ["subscribe", "-q", "shell", "--max", "2", "--exec", "cat; echo; exit 0"];
    expect((await sandbox.run(words)).stdout).toBe("a\nb\n");
    await sandbox.run(["enqueue", "shell", "-d", "x", "--max-attempts", "1"]);
    const later = ["subscribe", "-q", "shell", "--max", "1", "--exec", "exit 75"];
    expect((await sandbox.run(later)).code).toBe(0);
    expect(await waitingIn("shell")).toBe(1);
  });
});

describe.concurrent("when signalled to stop", () => {
  test("SIGTERM: nothing more is taken, the command may end, its message is acked; 0", async () => {
    const mark = path.join(sandbox.directory, "drained");
    await enqueue("drain", "a", "b");
    const go = path.join(sandbox.directory, "drained-go");
    const wait = `while [ ! -e ${go} ]; do sleep 0.1; done`;
    const script = `echo started >>${mark}; ${wait}; echo ended >>${mark}`;
    const words = ["work", "drain", "--close-timeout", "10m", "--", "sh", "-c", script];
    const working = sandbox.start(words);
    await until(() => existsSync(mark));
    working.child.kill("SIGTERM");
    await working.waitForStderr("may go on");
    writeFileSync(go, "");
    expect((await working.ended).code).toBe(0);
    expect(readFileSync(mark, "utf8")).toBe("started\nended\n");
    expect(await countsOf("drain")).toMatchObject({ ready: 1, in_flight: 0 });
  });

  test("a command that outlasts --close-timeout is killed and deferred; exit 143", async () => {
    const file = path.join(sandbox.directory, "stubborn.log");
    await sandbox.run(["enqueue", "stubborn", "-d", "x", "--max-attempts", "1"]);
    const limits = ["--close-timeout", "500ms", "--term-grace", "300ms"];
    const working = sandbox.start(["work", "stubborn", ...limits, "--", "./beat.sh", file]);
    await waitForHeartbeats(file);
    working.child.kill("SIGTERM");
    const { code, stderr } = await working.ended;
    expect(code, stderr).toBe(143);
    expect(await countsOf("stubborn"), stderr).toMatchObject({ ready: 1, dead: 0, in_flight: 0 });
    const seen = heartbeatsIn(file).length;
    await sleep(300);
    expect(heartbeatsIn(file).length).toBe(seen);
  });

  test("a second signal kills at once", async () => {
    const file = path.join(sandbox.directory, "twice.log");
    await enqueue("twice", "x");
    const working = sandbox.start([
      "work",
      "twice",
      "--close-timeout",
      "10m",
      "--",
      "./beat.sh",
      file,
    ]);
    await waitForHeartbeats(file);
    working.child.kill("SIGINT");
    await working.waitForStderr("may go on");
    // Two signals in quick succession would count as one.
    await sleep(200);
    working.child.kill("SIGINT");
    expect((await working.ended).code).toBe(130);
    expect(await countsOf("twice")).toMatchObject({ ready: 1 });
  });

  test("a worker that waits for a message ends at once, and holds none", async () => {
    const mark = path.join(sandbox.directory, "none");
    await enqueue("none", "x");
    const working = sandbox.start(["work", "none", "--", "touch", mark]);
    await until(() => existsSync(mark));
    const nothing = { queue: "none", ready: 0, delayed: 0, in_flight: 0, dead: 0 };
    await until(async () => expect(await countsOf("none")).toEqual(nothing));
    working.child.kill("SIGTERM");
    expect((await working.ended).code).toBe(0);
    expect(await countsOf("none")).toMatchObject({ ready: 0, in_flight: 0 });
  });
});

describe.concurrent("when things go wrong", () => {
  test("kill -9 of lockd work: the command does not outlive its message", async () => {
    const file = path.join(sandbox.directory, "killed.log");
    await enqueue("killed", "x");
    const words = ["work", "killed", ...short, "--max", "1", "--", "./beat.sh", file];
    const first = sandbox.start(words);
    await waitForHeartbeats(file);
    first.child.kill("SIGKILL");
    await sandbox.run([...words, "5"]);
    expectNoOverlap(heartbeatsIn(file), 2);
  });

  test("the payloads of a worker killed with -9 are removed by the next one", async () => {
    const mark = path.join(sandbox.directory, "left-behind");
    const payloads = path.join(sandbox.directory, "payloads");
    mkdirSync(payloads);
    await enqueue("left", "x");
    const words = ["work", "left", ...short, "--payload-dir", payloads];
    const first = sandbox.start([...words, "--", "sh", "-c", `touch ${mark}; exec sleep 600`]);
    await until(() => existsSync(mark));
    first.child.kill("SIGKILL");
    await first.ended;
    const [left = ""] = readdirSync(payloads);
    expect(left).toMatch(/^lockd-work-/);
    // The watchdog stops its command; until then the payload may be in use.
    await until(async () => {
      await sandbox.run([...words, "--idle-exit", "0", "--", "true"]);
      expect(readdirSync(payloads)).toEqual([]);
    });
  });

  test("a worker goes on after a cleaner has removed its directory", async () => {
    const payloads = path.join(sandbox.directory, "cleaned");
    mkdirSync(payloads);
    const words = ["work", "cleaned", "--max", "1", "--payload-dir", payloads, "--", "cat"];
    const worker = sandbox.start(words);
    await until(() => readdirSync(payloads, { recursive: true }).join().includes(".lock"));
    rmSync(payloads, { recursive: true, maxRetries: 10 });
    await enqueue("cleaned", "february");
    expect(await worker.ended).toEqual({ code: 0, stdout: "february", stderr: "" });
  });

  test("kill -9 with several commands: none outlives its message", async () => {
    const names = ["several-a", "several-b", "several-c"];
    const files = names.map((name) => path.join(sandbox.directory, name));
    await enqueue("several", ...files);
    const words = ["work", "several", ...short, "--max", "3", "--concurrency", "3"];
    const first = sandbox.start([...words, "--", "sh", "-c", 'exec ./beat.sh "$(cat)"']);
    for (const file of files) await waitForHeartbeats(file);
    first.child.kill("SIGKILL");
    await sandbox.run([...words, "--", "sh", "-c", 'exec ./beat.sh "$(cat)" 5']);
    for (const file of files) expectNoOverlap(heartbeatsIn(file), 2);
  });

  test("the server is back in time: the command goes on, and its message is acked", async () => {
    const own = new Sandbox();
    try {
      const listen = ["serve", "--store", own.storeUrl, "--listen", "127.0.0.1:0"];
      const first = await own.serve();
      await own.run(["enqueue", "jobs", "-d", "x", "-s", first.url]);
      const words = ["work", "jobs", "--visibility", "45s", "--max", "1", "-s", first.url];
      const mark = path.join(own.directory, "started");
      const script = `touch ${mark}; sleep 17; echo finished`;
      const working = own.start([...words, "--", "sh", "-c", script]);
      await until(() => existsSync(mark));
      first.child.kill("SIGKILL");
      await first.ended;
      const second = own.start([...listen.slice(0, -1), new URL(first.url).host]);
      await second.waitForStderr('"network":"unix"');
      const { code, stdout } = await working.ended;
      expect([code, stdout]).toEqual([0, "finished\n"]);
      const { stdout: list } = await own.run(["queue", "ls", "--json"]);
      expect(list).toBe("[]\n");
      second.child.kill("SIGTERM");
      await second.ended;
    } finally {
      own.remove();
    }
  });

  test("lockd work stopped for longer than the lease: the watchdog ends the command", async () => {
    const file = path.join(sandbox.directory, "stopped.log");
    await enqueue("stopped", "x");
    const words = ["work", "stopped", ...short, "--max", "1", "--", "./beat.sh", file];
    const first = sandbox.start(words);
    await waitForHeartbeats(file);
    first.child.kill("SIGSTOP");
    await sandbox.run([...words, "5"]);
    first.child.kill("SIGCONT");
    const { stderr } = await first.ended;
    expectNoOverlap(heartbeatsIn(file), 2);
    expect(stderr).not.toContain("attempt 1");
  });

  test("the server vanishes: the command is dead before the message can pass on", async () => {
    const own = new Sandbox();
    try {
      installHeartbeat(own);
      const file = path.join(own.directory, "vanished.log");
      const server = await own.serve();
      await own.run(["enqueue", "jobs", "-d", "x", "-s", server.url]);
      const words = ["work", "jobs", ...short, "--max", "1"];
      const first = own.start([...words, "-s", server.url, "--", "./beat.sh", file]);
      await waitForHeartbeats(file);
      server.child.kill("SIGKILL");
      await server.ended;
      await own.run([...words, "--", "./beat.sh", file, "5"]);
      expectNoOverlap(heartbeatsIn(file), 2);
      const { stderr } = await first.ended;
      expect(stderr).toContain("could not be renewed in time");
    } finally {
      own.remove();
    }
  });

  test("a command that takes several times its lease is run once", async () => {
    await enqueue("long", "x");
    const mark = path.join(sandbox.directory, "long");
    const script = `echo run; touch ${mark}; sleep 25`;
    const words = ["work", "long", ...short, "--max", "1"];
    const long = sandbox.start([...words, "--", "sh", "-c", script]);
    await until(() => existsSync(mark));
    const other = await sandbox.run(["work", "long", "--idle-exit", "15s", "--", "echo", "again"]);
    expect(other.stdout).toBe("");
    expect((await long.ended).stdout).toBe("run\n");
    expect(await countsOf("long")).toMatchObject({ ready: 0, in_flight: 0 });
  });
});

function lockd(): string {
  return `${process.execPath} ${path.join(import.meta.dirname, "../../bin/lockd.js")}`;
}
