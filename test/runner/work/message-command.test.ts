/** One message's command, with real processes: when it is started, and when not. */
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { BodyOut } from "../../../src/api/lockd.ts";
import { RunClock } from "../../../src/runner/fencing/deadlines.ts";
import { FencedMessage } from "../../../src/runner/work/fenced-message.ts";
import { MessageCommand } from "../../../src/runner/work/message-command.ts";

let directory: string;
beforeAll(() => {
  directory = mkdtempSync(path.join(tmpdir(), "lockd-message-"));
});
afterAll(() => rmSync(directory, { recursive: true, force: true }));

const clock = new RunClock();
const never = (): never => {
  throw new Error("not to be called here");
};

const cleanup = {
  waits: () => false,
  onSurvivors: never,
  onDaemons: never,
  say: never,
  warn: never,
};

/** A message that came `ageMs` ago, for half a minute. */
async function commandOf(
  payload: BodyOut,
  command: readonly string[],
  overrides: { readonly ageMs?: number } = {},
): Promise<{ command: MessageCommand; pids: number[] }> {
  const delivery = {
    namespace: "default",
    queue: "jobs",
    messageId: "m",
    correlationId: "c",
    attempts: 1,
    maxAttempts: 5,
    failureAttempts: 0,
    attributes: {},
    notVisibleUntilUnix: 0,
    visibilityTimeoutSeconds: 30,
    payloadContentType: "text/plain",
    payloadBytes: 0,
    payload,
    leaseId: `lease-${Math.random()}`,
    leaseExpiresAtUnix: 0,
    fencingToken: 1,
    txnId: "t",
    metaEtag: "e1",
    state: undefined,
  };
  let sentAt = clock.nowMs();
  const stale = new RunClock({ steadyMs: () => sentAt, bootMs: undefined });
  const deps = {
    queues: { extend: never, ack: never, nack: never },
    clock: stale,
    termGraceMs: undefined,
  };
  sentAt -= overrides.ageMs ?? 0;
  const held = await FencedMessage.prepare(deps, delivery, sentAt);
  const pids: number[] = [];
  const linger = { ms: 0, graceMs: 0 };
  const setup = { linger, command, clock, directory, commandEnvironment: () => process.env };
  return { command: new MessageCommand(setup, held, (pid) => void pids.push(pid)), pids };
}

function streamed(...chunks: readonly (string | Error)[]): BodyOut {
  async function* read() {
    for (const chunk of chunks) {
      if (chunk instanceof Error) throw chunk;
      yield Buffer.from(chunk);
    }
  }
  return Object.assign(read(), { close: async () => {} });
}

test("the command reads the payload, returns its exit code, and leaves no file", async () => {
  const file = path.join(directory, "read");
  const script = `cat >${file}; exit 7`;
  const { command, pids } = await commandOf(streamed("one ", "two"), ["sh", "-c", script]);
  expect([await command.exitCode, pids.length]).toEqual([7, 1]);
  expect(readFileSync(file, "utf8")).toBe("one two");
  await command.cleanUp(cleanup);
  expect(readdirSync(directory).filter((name) => name.endsWith(".bin"))).toEqual([]);
});

test("a payload that breaks off is never shown to the command", async () => {
  const mark = path.join(directory, "shown");
  const broken = streamed("half of", new Error("connection lost"));
  const { command, pids } = await commandOf(broken, ["touch", mark]);
  expect([await command.exitCode, pids]).toEqual([undefined, []]);
  expect(command.failure?.error).toMatchObject({ message: "connection lost" });
  await command.cleanUp(cleanup);
  expect(existsSync(mark)).toBe(false);
});

test("cancelled during the download, the command neither starts nor fails", async () => {
  let go = (): void => {};
  const held = new Promise<void>((resolve) => {
    go = resolve;
  });
  async function* slow() {
    await held;
    yield Buffer.from("late");
  }
  const payload = Object.assign(slow(), { close: async () => go() });
  const { command, pids } = await commandOf(payload, ["true"]);
  command.terminate();
  expect([await command.exitCode, pids, command.failure]).toEqual([undefined, [], undefined]);
  await command.cleanUp(cleanup);
});

test("the command is not started when the lease is about to expire", async () => {
  const { command, pids } = await commandOf(streamed("x"), ["true"], { ageMs: 28_000 });
  expect([await command.exitCode, pids]).toEqual([undefined, []]);
  await command.cleanUp(cleanup);
});

test("a missing command is reported as not started", async () => {
  const { command } = await commandOf(streamed("x"), ["no-such-command-anywhere"]);
  expect(await command.exitCode).toBeUndefined();
  expect(command.failure?.error).toMatchObject({ code: "command_not_started" });
  await command.cleanUp(cleanup);
});

test("terminate stops a running command", async () => {
  const { command } = await commandOf(streamed("x"), ["sleep", "60"]);
  for (;;) {
    command.terminate();
    const ended = await Promise.race([
      command.exitCode,
      new Promise((resolve) => setTimeout(resolve, 20, "running")),
    ]);
    if (ended !== "running") break;
  }
  expect([143, undefined]).toContain(await command.exitCode);
  await command.cleanUp(cleanup);
});
