/** When a worker asks for messages, and when it has done enough; over an engine in memory. */
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { failure, LockdTransportError } from "../../../src/api/errors.ts";
import type { DequeueRequest, Queues } from "../../../src/api/queues.ts";
import type { Engine } from "../../../src/engine/engine.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import { RunClock } from "../../../src/runner/fencing/deadlines.ts";
import { Watchdog } from "../../../src/runner/fencing/watchdog.ts";
import { Worker, type WorkerLimits } from "../../../src/runner/work/worker.ts";
import { testEngine } from "../../support/test-engine.ts";
import { until } from "../../support/until.ts";

let directory: string;
let watchdog: Watchdog;
let engine: Engine;
let requests: DequeueRequest[];
let output: string[];
/** What the next requests for a message are refused with. */
let refusals: unknown[];
const clock = new RunClock();

beforeEach(() => {
  directory = mkdtempSync(path.join(tmpdir(), "lockd-worker-"));
  watchdog = new Watchdog(clock);
  ({ engine } = testEngine({ random: systemRandom() }));
  requests = [];
  output = [];
  refusals = [];
});
afterEach(async () => {
  watchdog.close();
  await engine.close();
  rmSync(directory, { recursive: true, force: true });
});

function worker(
  command: readonly string[],
  overrides: Partial<WorkerLimits> = {},
  more = {},
): Worker {
  const dequeue: Queues["dequeue"] = async (request, call) => {
    requests.push(request);
    if (refusals.length > 0) throw refusals.shift();
    return engine.queues.dequeue(request, call);
  };
  const queues = new Proxy<Required<Queues>>(engine.queues, {
    get(target, name: keyof Queues) {
      return name === "dequeue" ? dequeue : target[name].bind(target);
    },
  });
  const limits = {
    concurrency: 1,
    max: Infinity,
    idleExitMs: 0,
    closeTimeoutMs: 200,
    ...overrides,
  };
  return new Worker({
    clock,
    termGraceMs: 200,
    watchdog,
    directory,
    command,
    queues,
    lockd: engine,
    inTransaction: false,
    take: { queue: "in", owner: "w" },
    commandEnvironment: () => process.env,
    linger: { ms: 600_000, graceMs: 200 },
    limits: { ...limits, termGraceMs: 200 },
    nackDelayMs: undefined,
    maxDeliveries: Infinity,
    say: (text) => void output.push(text),
    ...more,
  });
}

async function put(count: number): Promise<void> {
  for (let at = 0; at < count; at += 1) {
    await engine.queues.enqueue({ queue: "in" }, Buffer.from("x"));
  }
}

async function left(): Promise<unknown> {
  return (await engine.queues.list({})).queues;
}

test("drains the queue without waiting for more", async () => {
  await put(3);
  expect(await worker(["true"], { concurrency: 2 }).run()).toEqual({ forced: false });
  expect(await left()).toEqual([]);
  expect(requests.every(({ waitSeconds }) => waitSeconds === -1)).toBe(true);
});

test.for([{}, { inTransaction: true }, { take: { queue: "in", owner: "w", withState: true } }])(
  "only the permanent exit code makes a dead letter at once: %j",
  async (more) => {
    for (const code of ["65", "1"]) await engine.queues.enqueue({ queue: "in" }, Buffer.from(code));
    await worker(["sh", "-c", "exit $(cat)"], {}, { permanentExit: 65, ...more }).run();
    expect(await left()).toMatchObject([{ dead: 1, delayed: 1 }]);
    const lastError = { reason: "permanent_failure", previous: { detail: "exit status 65" } };
    expect((await engine.queues.deadLetters({ queue: "in" })).letters).toMatchObject([
      { lastError },
    ]);
  },
);

test("pauses after a commit with SQL has failed, which returns the message at once", async () => {
  await put(1);
  const ownClock = new RunClock();
  const pauses: (() => void)[] = [];
  const commit = async (): Promise<void> => {
    vi.spyOn(ownClock, "schedule").mockImplementationOnce((_, wake) => {
      pauses.push(wake);
      return { cancel() {} };
    });
    throw failure("invalid_body", "too many unchanged keys");
  };
  const sql = { isBegun: true, finish: async () => undefined, commit };
  const database = { assertUsable: async () => {}, open: () => sql };
  const more = { clock: ownClock, database, inTransaction: true };
  const running = worker(["true"], { max: 2 }, more).run();
  await until(() => pauses.length > 0);
  expect([requests.length, await left()]).toMatchObject([1, [{ ready: 1 }]]);
  pauses[0]?.();
  await running;
  expect(requests).toHaveLength(2);
});

test("takes no more than --max messages", async () => {
  await put(3);
  await worker(["true"], { concurrency: 2, max: 2, idleExitMs: Infinity }).run();
  expect(await left()).toMatchObject([{ ready: 1, inFlight: 0 }]);
});

test("an idle exit mentions failed messages that will be redelivered", async () => {
  await put(2);
  await worker(["false"]).run();
  expect(await left()).toMatchObject([{ delayed: 2, dead: 0 }]);
  expect(output.at(-1)).toBe(
    "2 messages that failed come again later; --nack-delay 0 tries them at once",
  );
});

test.for([false, true])(
  "promises no retry after the TTL; transaction: %s",
  async (inTransaction) => {
    for (const options of [{}, { ttlSeconds: 61 }, { maxAttempts: 1 }]) {
      await engine.queues.enqueue({ queue: "in", ttlSeconds: 60, ...options }, Buffer.from("x"));
    }
    await worker(["false"], {}, { inTransaction, nackDelayMs: 60_000 }).run();
    expect(output.filter((line) => line.includes("its TTL ends before its retry"))).toHaveLength(1);
    expect(output.at(-1)).toMatch(/^1 message that failed comes again later/);
  },
);

describe("requests that fail", () => {
  test("a transient error is retried, and reported once", async () => {
    await put(1);
    refusals = [1, 2].map(() => new LockdTransportError("transport", "no route"));
    await worker(["true"]).run();
    expect(output).toEqual([
      "no messages can be taken: no route; trying again",
      "messages can be taken again",
    ]);
    expect(await left()).toEqual([]);
  });

  test("a worker waits briefly during an outage, so that an empty queue shows its end", async () => {
    await put(2);
    refusals = [new LockdTransportError("transport", "no route")];
    await worker(["true"], { idleExitMs: Infinity, max: 2 }).run();
    expect(requests.map(({ waitSeconds }) => waitSeconds === 1)).toEqual([false, true, false]);
  });

  test("a replaced store is reported, and not taken for a lost message", async () => {
    refusals = [failure("store_replaced", "it was moved")];
    await worker(["true"]).run();
    expect(output).toEqual([
      expect.stringContaining("was moved (restart the worker"),
      "messages can be taken again",
    ]);
  });

  test("a worker that does not wait ends with the error of an outage that lasts", async () => {
    const away = failure("store_unavailable", "access denied");
    refusals = [away, away, away];
    const ownClock = new RunClock();
    vi.spyOn(ownClock, "monotonicMs").mockImplementation(() => (requests.length * 10_000) as never);
    await expect(worker(["true"], {}, { clock: ownClock }).run()).rejects.toBe(away);
    expect(requests).toHaveLength(2);
  });

  test("a permanent error ends the worker", async () => {
    const refused = failure("invalid_queue", "bad");
    refusals = [refused];
    await expect(worker(["true"], { idleExitMs: Infinity }).run()).rejects.toBe(refused);
    expect(requests).toHaveLength(1);
  });
});

test("a command that cannot be run ends the worker with that error alone", async () => {
  await put(2);
  const running = worker(["no-such-command-anywhere"], { idleExitMs: Infinity }).run();
  await expect(running).rejects.toMatchObject({ code: "command_not_started" });
  expect(output).toEqual([expect.stringContaining("no-such-command-anywhere: not found")]);
  expect(await left()).toMatchObject([{ ready: 2, inFlight: 0 }]);
});

describe("asked to stop", () => {
  test("a worker that waits for a message ends at once", async () => {
    const waiting = worker(["true"], { idleExitMs: Infinity });
    const running = waiting.run();
    await until(() => expect(requests).toHaveLength(1));
    waiting.end();
    expect(await running).toEqual({ forced: false });
    expect(output).toEqual([]);
  });

  test("a command that overruns is stopped, and does not count as a failure", async () => {
    await put(1);
    const working = worker(["sleep", "600"], { idleExitMs: Infinity });
    const running = working.run();
    await until(async () => expect(await left()).toMatchObject([{ inFlight: 1 }]));
    working.end();
    expect(await running).toEqual({ forced: true });
    expect(output).toEqual(["ending; 1 command may go on for 0.2s"]);
    const [again] = await engine.queues.dequeue({ queue: "in", owner: "w", waitSeconds: -1 });
    expect(again).toMatchObject({ attempts: 2, failureAttempts: 0 });
  });

  test.for([
    { signals: 1, inTransaction: false },
    { signals: 2, inTransaction: false },
    { signals: 2, inTransaction: true },
  ])("the default linger does not repeat a finished job: %j", async ({ signals, ...more }) => {
    await put(1);
    const mark = path.join(directory, "exited");
    const leftover = `while kill -0 $$; do sleep 0.05; done; touch ${mark}; exec sleep 600`;
    const working = worker(["sh", "-c", `(${leftover}) 2>/dev/null &`], {}, more);
    const running = working.run();
    await until(() => existsSync(mark));
    for (let sent = 0; sent < signals; sent += 1) working.end();
    expect([await running, await left()]).toEqual([{ forced: false }, []]);
    // If `ps` takes over a second, a line about the wait for the killed process follows.
    expect(output.join("\n")).toContain("killed what the command left running");
  });

  test("after a fatal error, running commands still get their grace period", async () => {
    await put(1);
    const refused = failure("invalid_queue", "bad");
    const go = path.join(directory, "go");
    const command = ["sh", "-c", `until [ -e ${go} ]; do sleep 0.05; done`];
    const working = worker(command, { concurrency: 2, closeTimeoutMs: 50_000 });
    const running = expect(working.run()).rejects.toBe(refused);
    await until(async () => expect(await left()).toMatchObject([{ inFlight: 1 }]));
    refusals = [refused];
    await until(() => expect(output).toHaveLength(1));
    working.end();
    writeFileSync(go, "");
    await running;
    expect(output).toEqual(Array(2).fill("ending; 1 command may go on for 50s"));
    expect(await left()).toEqual([]);
  });
});
