/** How a message is settled when its work is over; with a real watchdog and real commands. */
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import {
  afterAll,
  beforeAll,
  beforeEach,
  describe,
  expect,
  onTestFinished,
  test,
  vi,
} from "vitest";
import { failure, LockdTransportError } from "../../../src/api/errors.ts";
import type { BodyOut } from "../../../src/api/lockd.ts";
import type { ExtendRequest, NackRequest } from "../../../src/api/queues.ts";
import type { TransportCall } from "../../../src/api/transport-call.ts";
import { RunClock } from "../../../src/runner/fencing/deadlines.ts";
import { Watchdog } from "../../../src/runner/fencing/watchdog.ts";
import type { Linger } from "../../../src/runner/process/linger.ts";
import { FencedMessage } from "../../../src/runner/work/fenced-message.ts";
import { Interruption } from "../../../src/runner/work/interruption.ts";
import { MessageWork } from "../../../src/runner/work/message-work.ts";
import { until } from "../../support/until.ts";

const clock = new RunClock();
let directory: string;
let watchdog: Watchdog;
let calls: (readonly [string, Partial<NackRequest>])[];
let output: string[];

beforeAll(() => {
  directory = mkdtempSync(path.join(tmpdir(), "lockd-work-test-"));
  watchdog = new Watchdog(clock);
});
afterAll(() => {
  watchdog.close();
  rmSync(directory, { recursive: true, force: true });
});
beforeEach(() => {
  calls = [];
  output = [];
});

interface Scenario {
  readonly command: readonly string[];
  readonly payload?: BodyOut;
  readonly attempts?: number;
  readonly limitMs?: number;
  readonly linger?: Linger;
  readonly visibilitySeconds?: number;
  /** The response to an extension; by default it grants what was requested. */
  readonly extend?: () => never;
  /** Called with each nack, which fails if this throws. */
  readonly onNack?: (call: TransportCall) => void;
  readonly permanentExit?: number;
  readonly onSay?: () => void;
}

async function workOn(scenario: Scenario): Promise<MessageWork> {
  const { visibilitySeconds = 600 } = scenario;
  const queues = {
    extend: async ({ extendBySeconds = 0 }: ExtendRequest) => {
      scenario.extend?.();
      return {
        leaseExpiresAtUnix: Math.floor(Date.now() / 1000) + extendBySeconds,
        visibilityTimeoutSeconds: extendBySeconds,
        metaEtag: "e2",
        stateLeaseExpiresAtUnix: undefined,
        correlationId: "c",
      };
    },
    ack: async () => {
      calls.push(["ack", {}]);
      return { acked: true as const, correlationId: "c" };
    },
    nack: async ({ intent, delaySeconds, lastError }: NackRequest, call = {}) => {
      calls.push(["nack", { intent, delaySeconds, lastError }]);
      scenario.onNack?.(call);
      return { requeued: true as const, metaEtag: "e3", correlationId: "c" };
    },
  };
  const delivery = {
    namespace: "default",
    queue: "jobs",
    messageId: "m",
    correlationId: "c",
    attempts: scenario.attempts ?? 1,
    maxAttempts: 5,
    failureAttempts: 0,
    attributes: {},
    notVisibleUntilUnix: 0,
    visibilityTimeoutSeconds: visibilitySeconds,
    payloadContentType: "text/plain",
    payloadBytes: 0,
    payload: scenario.payload ?? Buffer.from("x"),
    leaseId: `lease${Math.random()}`.replace(".", ""),
    leaseExpiresAtUnix: 0,
    fencingToken: 1,
    txnId: "t",
    metaEtag: "e1",
    state: undefined,
  };
  const timing = { clock, termGraceMs: 200 };
  const held = await FencedMessage.prepare({ queues, ...timing }, delivery, clock.nowMs());
  const deps = {
    command: scenario.command,
    directory,
    clock,
    watchdog,
    commandEnvironment: () => process.env,
    linger: scenario.linger ?? { ms: 100, graceMs: 100 },
    nackDelayMs: 4_000,
    maxDeliveries: 3,
    permanentExit: scenario.permanentExit,
    limit: { ms: scenario.limitMs ?? 600_000, text: "1x", graceMs: 100 },
    say(text: string) {
      output.push(text);
      scenario.onSay?.();
    },
  };
  return new MessageWork(deps, held);
}

const exits = (code: number) => ["sh", "-c", `exit ${code}`];

describe("a command that fails while the server is away", () => {
  /** The server is back for a call that waits for it. */
  const awayWith = (error: Error) => (call: TransportCall) => {
    if (call.isImmediate) throw error;
  };
  const refused = new LockdTransportError("transport", "no connection");

  test.for([refused, failure("node_passive", "a standby")])(
    "costs no attempt: %s",
    async (error) => {
      const work = await workOn({ command: exits(1), onNack: awayWith(error) });
      await work.done;
      const deferral = { intent: "defer", delaySeconds: 4, lastError: undefined };
      expect(calls.slice(1)).toEqual([["nack", deferral]]);
      expect(output.at(-1)).toContain("the server was away, so no failure is counted");
      expect(work.isRedeliveredLater).toBe(true);
    },
  );

  test("still makes a dead letter with the permanent exit code", async () => {
    const scenario = { command: exits(65), permanentExit: 65, onNack: awayWith(refused) };
    await (await workOn(scenario)).done;
    expect(calls.map(([, { intent }]) => intent)).toEqual(["permanent"]);
  });

  test("is not deferred after a refusal of its nack", async () => {
    const onNack = awayWith(failure("queue_message_lease_mismatch", "it is another's"));
    await (await workOn({ command: exits(1), onNack })).done;
    expect(calls).toHaveLength(1);
  });

  test("is in doubt if the first nack may have arrived, and the deferral is refused", async () => {
    const onNack = ({ isImmediate }: TransportCall): never => {
      if (isImmediate)
        throw new LockdTransportError("transport", "reset", { outcomeUnknown: true });
      throw failure("queue_message_lease_mismatch", "it is another's");
    };
    await (await workOn({ command: exits(1), onNack })).done;
    expect(output.at(-1)).toContain("it is unknown whether it is nacked");
  });
});

describe("a command that ends by itself", () => {
  test("exit code 0 acks", async () => {
    expect(await (await workOn({ command: exits(0) })).done).toBeUndefined();
    expect([calls, output]).toEqual([[["ack", {}]], []]);
  });

  test("it is acked although the worker stops while its leftovers are killed", async () => {
    const command = ["sh", "-c", "while :; do sleep 0.05; done &"];
    const work: MessageWork = await workOn({ command, onSay: () => work.stop() });
    await work.done;
    expect(calls).toEqual([["ack", {}]]);
    expect(output.join()).toMatch(/killed what the command left running: process.* \(sh\)/);
  });

  test("exit code 75 defers by the configured delay", async () => {
    await (await workOn({ command: exits(75) })).done;
    expect(calls).toMatchObject([["nack", { intent: "defer", delaySeconds: 4 }]]);
  });

  test("any other exit code nacks with the reason", async () => {
    await (await workOn({ command: exits(3) })).done;
    const lastError = { detail: "exit status 3" };
    expect(calls).toEqual([["nack", { delaySeconds: 4, lastError }]]);
    expect(output).toEqual(["message m: exit status 3 (attempt 1)"]);
  });
});

describe("a command that leaves a process running", () => {
  const forever = { ms: Infinity, text: "forever", graceMs: 600_000 };

  /** Its leftover runs `script` once the first process is gone. */
  const leaving = (script: string, code = 0) => [
    "sh",
    "-c",
    `(while kill -0 $$ 2>/dev/null; do sleep 0.05; done; ${script}) & exit ${code}`,
  ];

  test("is acked when that has finished; it can still read the payload", async () => {
    const copy = path.join(directory, "copy");
    const command = leaving(`sleep 0.3; cat ${directory}/*.bin >${copy}`);
    await (await workOn({ command, linger: forever })).done;
    expect([calls, output, readFileSync(copy, "utf8")]).toEqual([[["ack", {}]], [], "x"]);
  });

  test.for([0, 75])("has failed when --linger runs out, despite exit code %i", async (code) => {
    const linger = { ms: 100, text: "100ms", graceMs: 100 };
    await (await workOn({ command: leaving("sleep 600", code), linger })).done;
    const lastError = { detail: "what it left running took longer than --linger" };
    expect(calls).toEqual([["nack", { delaySeconds: 4, lastError }]]);
  });

  test.for([
    ["stop", 0, { intent: "defer", delaySeconds: undefined }],
    ["kill", 0, { intent: "defer", delaySeconds: undefined }],
    ["stop", 3, { lastError: { detail: "exit status 3" } }],
  ] as const)("--linger: no ack after a %s; exit code %i", async ([how, code, nack]) => {
    const mark = path.join(directory, `lingering-${how}-${code}`);
    const command = leaving(`sleep 0.3; touch ${mark}; exec sleep 600`, code);
    const work = await workOn({ command, linger: forever });
    await until(() => existsSync(mark));
    work[how]();
    await work.done;
    expect(calls).toMatchObject([["nack", nack]]);
  });

  test("is acked although a signal to all processes comes during the default wait", async () => {
    onTestFinished(() => void vi.restoreAllMocks());
    const work = await workOn({
      command: leaving("sleep 600"),
      linger: { ms: 600_000, graceMs: 100 },
    });
    const check = vi.spyOn(Interruption.prototype, "check");
    await until(() => expect(check).toHaveResolved());
    vi.spyOn(watchdog, "signals", "get").mockReturnValue(1);
    work.noteWorkerSignal();
    await work.done;
    expect(calls).toEqual([["ack", {}]]);
  });

  test("is not settled if the lease is lost meanwhile, and the process is killed", async () => {
    const extend = (): never => {
      throw failure("queue_message_lease_mismatch", "somebody else's");
    };
    const command = leaving("trap '' TERM; sleep 600");
    await (await workOn({ command, linger: forever, visibilitySeconds: 9, extend })).done;
    expect([calls, output.join()]).toEqual([[], expect.stringContaining("the lease is lost")]);
  });

  test("lets that process clean up when the worker stops the command", async () => {
    const mark = path.join(directory, "tool");
    const tool = `trap 'sleep 0.3; touch ${mark}.saved; exit' TERM; touch ${mark}`;
    const script = `(${tool}; while :; do sleep 0.05; done) 2>/dev/null; exit 0`;
    const work = await workOn({ command: ["sh", "-c", script] });
    await until(() => existsSync(mark));
    work.stop();
    await work.done;
    expect(existsSync(`${mark}.saved`)).toBe(true);
  });
});

describe("a command that is stopped", () => {
  test.for(["'exit 0'", "''"])("at its limit, it has failed despite trap %s", async (trap) => {
    const command = ["sh", "-c", `trap ${trap} TERM; sleep 600 & wait`];
    await (await workOn({ command, limitMs: 200 })).done;
    const lastError = { detail: "it took longer than its limit of 1x" };
    expect(calls).toEqual([["nack", { delaySeconds: 4, lastError }]]);
  });

  test("after losing its lease, its message is not settled", async () => {
    const extend = (): never => {
      throw failure("queue_message_lease_mismatch", "somebody else's");
    };
    await (await workOn({ command: ["sleep", "600"], visibilitySeconds: 9, extend })).done;
    expect([calls, output.join()]).toEqual([[], expect.stringContaining("the lease is lost")]);
  });

  test("after failed extensions, its message is given back in case it is ours", async () => {
    const extend = (): never => {
      throw new Error("no route");
    };
    await (await workOn({ command: ["sleep", "600"], visibilitySeconds: 9, extend })).done;
    expect(calls).toMatchObject([["nack", { intent: "defer", delaySeconds: undefined }]]);
    expect(output.join("\n")).toMatch(/renewal failed: no route\n.*could not be renewed in time/);
  });

  test("when cancelled, its message is given back at once, whatever the exit code", async () => {
    const mark = path.join(directory, "started");
    // This test sends no SIGKILL, so a long sleep that starts just after SIGTERM would hang it.
    const script = `trap 'exit 0' TERM; touch ${mark}; while :; do sleep 0.05; done 2>/dev/null`;
    const work = await workOn({ command: ["sh", "-c", script] });
    await until(() => existsSync(mark));
    work.stop();
    await work.done;
    expect(calls).toMatchObject([["nack", { intent: "defer", delaySeconds: undefined }]]);
  });
});

describe("a command that is never started", () => {
  test("a missing command gives the message back at once and fails the worker", async () => {
    const work = await workOn({ command: ["no-such-command-anywhere"] });
    expect(await work.done).toMatchObject({ code: "command_not_started" });
    expect(calls).toMatchObject([["nack", { intent: "unseen", delaySeconds: undefined }]]);
  });

  test("a payload that cannot be fetched is not tried again without a pause", async () => {
    async function* broken(): AsyncGenerator<Uint8Array> {
      yield Buffer.from("half of");
      throw new Error("connection lost");
    }
    const payload = Object.assign(broken(), { close: async () => {} });
    expect(await (await workOn({ command: exits(0), payload })).done).toBeUndefined();
    expect(calls).toMatchObject([["nack", { intent: "defer", delaySeconds: 10 }]]);
  });

  test("a message that was delivered too often is nacked", async () => {
    await (await workOn({ command: exits(0), attempts: 4 })).done;
    const lastError = { detail: "delivered more than 3 times" };
    expect(calls).toMatchObject([["nack", { lastError }]]);
  });
});
