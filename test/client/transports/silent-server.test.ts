/** Every operation of the table ends on a silent server, or is listed here as an exception. */
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { LockdError } from "../../../src/api/errors.ts";
import type { Lockd, LockdCall } from "../../../src/api/lockd.ts";
import { attachmentCalls } from "../../../src/api/operations/attachments.ts";
import { backupCalls } from "../../../src/api/operations/backups.ts";
import { clusterCalls } from "../../../src/api/operations/cluster.ts";
import { islandCalls } from "../../../src/api/operations/islands.ts";
import { keyCalls } from "../../../src/api/operations/keys.ts";
import { observationCalls } from "../../../src/api/operations/observation.ts";
import type { Operation } from "../../../src/api/operations/operation.ts";
import { queryCalls } from "../../../src/api/operations/queries.ts";
import { queueCalls } from "../../../src/api/operations/queues.ts";
import { revocationCalls } from "../../../src/api/operations/revocations.ts";
import { scheduleCalls } from "../../../src/api/operations/schedules.ts";
import { txnCalls } from "../../../src/api/operations/transactions.ts";
import { clientOver } from "../../../src/client/client.ts";
import { HttpLockd } from "../../../src/client/transports/http/http-lockd.ts";
import type { HttpLockdOptions } from "../../../src/client/transports/http/http-options.ts";
import { LocalLockd } from "../../../src/embedded/local-lockd.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { everyRoute } from "../../support/routes.ts";
import { type Reply, ScriptedNetwork } from "../retry/scripted-network.ts";

/** Their work grows with the queue, and they cannot be repeated. */
const unlimited = [
  "queues.purge",
  "queues.purgeMessages",
  "queues.purgeOutcomes",
  "queues.redrive",
];

/** They go on for as long as the server responds. */
const waiting = ["acquire", "awaitSlot", "queues.dequeue", "queues.subscribe"];
waiting.push("queues.dequeueWithState", "queues.subscribeWithState");

const tables = {
  "": keyCalls,
  queues: queueCalls,
  attachments: attachmentCalls,
  transactions: txnCalls,
  cluster: clusterCalls,
  islands: islandCalls,
  observation: observationCalls,
  queries: queryCalls,
  backups: backupCalls,
  revocations: revocationCalls,
  schedules: scheduleCalls,
};

type Method = (...args: unknown[]) => Promise<unknown>;

const operations = Object.entries(tables).flatMap(([part, table]) =>
  Object.entries<Pick<Operation<never, never>, "path" | "changes" | "repeatable">>(table).map(
    ([name, operation]) => {
      const run = (lockd: Lockd, call: LockdCall): Promise<unknown> => {
        const methods: Record<string, Method> = part === "" ? lockd : Reflect.get(lockd, part);
        const withState = name.endsWith("WithState");
        const request = { key: "k", slots: 2, queue: "q", mutations: ["/n=1"], withState };
        const method = methods[name.replace("WithState", "")];
        if (method === undefined) return (methods.apply as Method)(name, request, call);
        const hasBody = ["update", "enqueue", "attach", "restore"].includes(name);
        return method.call(methods, request, ...(hasBody ? [Buffer.from("{}")] : []), call);
      };
      return { title: part === "" ? name : `${part}.${name}`, operation, run };
    },
  ),
);

/** No call gets a response, but probes do if `isAlive` is set. */
class SilentNetwork extends ScriptedNetwork {
  isAlive = false;

  override replyTo(_server: string, request: string): Reply {
    const isProbe = request === "probe";
    return { kind: isProbe && this.isAlive ? "ok" : "silent", hintSeconds: undefined, delayMs: 0 };
  }
}

function silence(hasWebSocket = false) {
  const clock = new ManualClock();
  const network = new SilentNetwork(clock, () => {});
  onTestFinished(network.install(() => hasWebSocket));
  const connect = (options: HttpLockdOptions = {}) =>
    new HttpLockd({ clock, endpoints: "a", disableMtls: true, ...options });
  return { clock, network, connect };
}

/** Makes all calls at once. @returns those that still run after `ms` */
async function runningAfter(
  ms: number,
  lockd: Lockd,
  clock: ManualClock,
  { call = {} as LockdCall, isProbed = false } = {},
) {
  const ends = new Map<string, unknown>();
  for (const { title, run } of operations) {
    const end = (result: unknown) => ends.set(title, result);
    run(lockd, call).then(end, end);
  }
  await clock.advance(ms);
  for (const { title, operation } of operations.filter(({ title }) => ends.has(title))) {
    expect(ends.get(title), title).toBeInstanceOf(LockdError);
    const { code, outcomeUnknown } = ends.get(title) as LockdError;
    expect(code, title).toBe("timeout");
    // With several endpoints, a call that cannot be repeated ends at its probe, unsent.
    const mayBeUnsent = isProbed && operation.repeatable !== undefined;
    if (!mayBeUnsent) expect(outcomeUnknown, title).toBe(operation.changes);
  }
  return operations.flatMap(({ title }) => (ends.has(title) ? [] : [title])).sort();
}

test("the calls below are those that a server serves", () => {
  const tested = new Set(operations.map(({ operation }) => operation.path));
  const others = everyRoute.map(({ operation }) => operation.path).filter((p) => !tested.has(p));
  // The enrolment makes a connection of its own, with a fixed timeout.
  expect(others.sort()).toEqual([
    "/healthz",
    "/openapi.json",
    "/readyz",
    "/v1/tc/enroll",
    "/v1/x/version",
  ]);
});

test.each<[string, number, HttpLockdOptions]>([
  ["a program", 55_000, {}],
  ["a command", 55_000, { commandRetries: { isAsked: false } }],
  ["a program with httpTimeoutMs", 26_000, { httpTimeoutMs: 2_000 }],
])("the calls of %s end within %d ms", async (_who, ms, options) => {
  const { clock, connect } = silence();
  expect(await runningAfter(ms, connect(options), clock)).toEqual(unlimited);
});

test("calls end if all of several servers are silent", async () => {
  const { clock, connect } = silence();
  const running = await runningAfter(110_000, connect({ endpoints: "a,b" }), clock, {
    isProbed: true,
  });
  // The exceptions are not sent to a server that misses its probe.
  expect(running).toEqual([]);
});

test("over the WebSocket only calls that wait are left to its pings", async () => {
  const { clock, connect } = silence(true);
  const running = await runningAfter(35_000, connect(), clock);
  expect(running.filter((title) => !unlimited.includes(title))).toEqual(waiting.toSorted());
});

test("calls that do not wait end although the server responds to probes", async () => {
  const { clock, network, connect } = silence();
  network.isAlive = true;
  const running = await runningAfter(620_000, connect(), clock);
  expect(running.filter((title) => !waiting.includes(title))).toEqual(unlimited);
});

test.each(["a", "a,b"])("timeoutMs ends every call and its probes, at %s", async (endpoints) => {
  const { clock, connect } = silence();
  const lockd = connect({ endpoints, commandRetries: { isAsked: true } });
  const options = { call: { timeoutMs: 2_000 }, isProbed: endpoints !== "a" };
  expect(await runningAfter(2_000, lockd, clock, options)).toEqual([]);
});

test("calls end that go to the owner of their store", async () => {
  const { clock } = silence();
  const directory = mkdtempSync(join(tmpdir(), "lockd-silent-"));
  const socket = createServer().listen(join(directory, "lockd.sock"));
  onTestFinished(() => void socket.close(() => rmSync(directory, { recursive: true })));
  await once(socket, "listening");
  const lockd = new LocalLockd({ store: `disk://${directory}`, clock });
  await lockd.open();
  // Loads the code that a mutate needs, which the manual clock would not wait for.
  await import("../../../src/features/query/lql/mutation/repeatable.ts");
  expect(await runningAfter(55_000, lockd, clock)).toEqual(unlimited);
});

test("the library's describe has the ordinary timeout", async () => {
  const { clock, connect } = silence();
  let error: unknown;
  const client = clientOver(() => connect(), { clock });
  client.describe("k").catch((failure: unknown) => (error = failure));
  await clock.advance(15_000);
  expect(error).toMatchObject({ code: "timeout" });
});
