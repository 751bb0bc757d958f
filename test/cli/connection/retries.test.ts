/** `--retries`, by the requests that a failing server gets. */
import { tmpdir } from "node:os";
import path from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { exitCodes } from "../../../src/api/error-registry.ts";
import type { Delivery } from "../../../src/api/queues.ts";
import { retryOptions } from "../../../src/cli/connection/server-options.ts";
import { note } from "../../../src/cli/output/output.ts";
import { SystemClock } from "../../../src/platform/clock.ts";
import type { Monotonic } from "../../../src/ports/clock.ts";
import { MockProxy } from "../../client/transports/http/mock-proxy.ts";
import { commandClass } from "../../support/command-class.ts";
import { startRealServer } from "../../support/real-server.ts";
import { cut, failed, ScriptedServer, type Step } from "../../support/scripted-server.ts";

vi.mock("../../../src/cli/output/output.ts", async (original) => ({
  ...(await original<object>()),
  note: vi.fn(),
  writeOut: async () => {},
  writeResult: async () => {},
}));

// The commands run in this process, whose signals are not theirs.
vi.mock("../../../src/runner/process/signals.ts", async (original) => ({
  ...(await original<object>()),
  interruption: () => new AbortController().signal,
}));

const id = "c5v9d0sl70b3m3q8ndg0";
const lease = `-k a --lease ${id} --fencing-token 1 --txn-id ${id}`;
const message = `jobs --message m --lease ${id} --meta-etag e --fencing-token 1`;

beforeAll(() => {
  vi.stubEnv("LOCKD_CONFIG_DIR", path.join(tmpdir(), `lockd-none-${process.pid}`));
  // Pauses still end. But a cut that a busy machine delays must not pass for a proxy's timeout.
  vi.spyOn(SystemClock.prototype, "monotonicMs").mockReturnValue(0 as Monotonic);
});

afterAll(() => {
  vi.unstubAllEnvs();
  vi.restoreAllMocks();
  process.exitCode = undefined;
});

async function execute(name: string, words: string[]): Promise<void> {
  const Command = (await commandClass(name)) as unknown as new (
    words: string[],
    context: object,
  ) => { execute(): Promise<void> };
  await new Command(words, { id: name }).execute();
}

/** How often the most frequent request came. */
async function requestsOf(line: string, step: Step): Promise<number> {
  const server = await ScriptedServer.start(() => step);
  try {
    const [name = "", ...words] = line.split(" ");
    await execute(name, [...words, "--json", "-s", server.url]);
    const paths = server.requests.map((request) => request.path);
    return Math.max(...paths.map((one) => paths.filter((other) => other === one).length));
  } finally {
    await server.close();
  }
}

const repeatable = [
  "acquire a --no-wait",
  "acquire a",
  "status a",
  "describe a",
  "get a",
  `keepalive ${lease}`,
  `release ${lease}`,
  `remove ${lease}`,
  `update ${lease} -d 1`,
  `mutate ${lease} /a=1`,
  `attachments:put ${lease} --name n -d x`,
  "attachments:list a",
  "query /a=1",
  "dequeue jobs --no-wait",
  `ack ${message}`,
  `nack ${message}`,
  `extend ${message}`,
  "stats jobs",
  "queue:ls",
  "namespace:get",
  "index:flush",
  `txn:commit ${id}`,
  `txn:explain ${id}`,
];

const draining = failed(503, "shutdown_draining");

test.concurrent.for(repeatable)("%s is repeated as often as it says", async (line, { expect }) => {
  const counts = await Promise.all([
    requestsOf(`${line} --retries 1`, cut),
    requestsOf(`${line} --retries 1`, failed(500, "internal_error")),
    requestsOf(`${line} --retries -1`, draining),
    requestsOf(`${line} --retries 1`, failed(403, "namespace_forbidden")),
  ]);
  expect(counts).toEqual([2, 2, 1, 1]);
});

test.concurrent.for([`mutate ${lease} /n++`, `queue:dlq:redrive jobs ${id}`])(
  "%s is repeated only when it is known not to have happened",
  async (line, { expect }) => {
    const steps = [cut, failed(502, "bad_gateway"), draining, failed(429, "throttled")];
    const counts = await Promise.all(steps.map((step) => requestsOf(`${line} --retries 1`, step)));
    expect(counts).toEqual([1, 1, 2, 2]);
  },
);

test("enqueue, extend, nack and ack end well when a proxy loses their first response", async () => {
  const server = await startRealServer({});
  onTestFinished(() => server.stop());
  const proxy = await MockProxy.before(server.url);
  const { queues } = server.lockd;
  const losing = async (name: string, ...words: string[]) => {
    proxy.loses = { path: `/v1/queue/${name}` };
    process.exitCode = 0;
    await execute(name, ["jobs", ...words, "-s", proxy.url]);
    expect([name, process.exitCode, proxy.loses]).toEqual([name, 0, undefined]);
  };
  await losing("enqueue", "-d", "x");
  for (const name of ["nack", "ack", "extend"]) {
    if (name === "extend") {
      expect((await queues.list({})).queues).toEqual([]);
      await queues.enqueue({ queue: "jobs" }, Buffer.from("y"));
    }
    const [taken] = await queues.dequeue({ queue: "jobs", owner: "w", waitSeconds: -1 });
    await losing(name, ...flagsOf(taken as Delivery));
  }
});

test("a repeated nack or ack fails if the message went to somebody else", async () => {
  const server = await startRealServer({});
  onTestFinished(() => server.stop());
  const proxy = await MockProxy.before(server.url);
  const { queues } = server.lockd;
  const take = async () =>
    (await queues.dequeue({ queue: "jobs", owner: "w", waitSeconds: -1 }))[0] as Delivery;
  await queues.enqueue({ queue: "jobs" }, Buffer.from("x"));
  const ours = await take();
  await queues.nack(ours);
  const theirs = await take();
  const exitCodeOf = async (name: string) => {
    proxy.drops = `/v1/queue/${name}`;
    process.exitCode = 0;
    await execute(name, ["jobs", ...flagsOf(ours), "-s", proxy.url]);
    return process.exitCode;
  };
  expect(await exitCodeOf("nack")).toBe(exitCodes.leaseLost);
  await queues.ack(theirs);
  expect(await exitCodeOf("ack")).toBe(exitCodes.notFound);
});

function flagsOf({ messageId, leaseId, fencingToken, metaEtag }: Delivery): string[] {
  const ids = ["--message", messageId, "--lease", leaseId, "--fencing-token", `${fencingToken}`];
  return [...ids, "--meta-etag", metaEtag];
}

test("a second of pauses is explained once, but not beside JSON", () => {
  const saidAfter = (pausesMs: readonly number[], json = false) => {
    vi.mocked(note).mockClear();
    const typed = new Set(json ? ["json"] : []);
    const input = { flags: {}, typed, env: {}, retryMode: "always" } as const;
    const { commandRetries } = retryOptions(input, { path: undefined, values: {} });
    for (const pauseMs of pausesMs) commandRetries?.onRetry?.(new Error("away"), 1, pauseMs);
    return vi.mocked(note).mock.calls.flat();
  };
  expect(saidAfter([200, 400])).toEqual([]);
  expect(saidAfter([200, 400, 800, 1_600])).toEqual(["trying again (see --retries): away"]);
  expect(saidAfter([5_000], true)).toEqual([]);
});

test("a probe is repeated only for the flag, not for the variable", async () => {
  vi.stubEnv("LOCKD_CLIENT_RETRIES", "1");
  onTestFinished(() => void vi.stubEnv("LOCKD_CLIENT_RETRIES", undefined));
  const lines = ["check:key a", "check:key a --retries 1", "status a"];
  expect(await Promise.all(lines.map((line) => requestsOf(line, draining)))).toEqual([1, 2, 2]);
});
