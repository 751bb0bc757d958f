/** How `lockd mcp` begins and ends, and what becomes of its agent's locks and tasks. */
import { expect, onTestFinished, test } from "vitest";
import { TcpProxy } from "../support/tcp-proxy.ts";
import { until, withGrowingTime } from "../support/until.ts";
import { startAgent, type TestAgent, taskIdOf } from "./mcp-agent.ts";
import { Sandbox } from "./sandbox.ts";

function newSandbox(): Sandbox {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  return sandbox;
}

async function serve(sandbox: Sandbox, ...words: string[]) {
  const server = await sandbox.serve(["--drain-grace", "0s", ...words]);
  const stop = async (): Promise<void> => {
    server.child.kill("SIGKILL");
    await server.ended;
  };
  onTestFinished(stop);
  return { url: server.url, stop };
}

/** Takes the lock `db` and a new task, and returns the id of that. */
async function takeBoth(agent: TestAgent): Promise<string> {
  await agent.ok("lock", { name: "db", why: "migration" });
  await agent.ok("add_task", { text: "first" });
  return taskIdOf(await agent.ok("take_task"));
}

const allFree = /Locks: 0 held\.\nTasks: 1 ready, 0 taken/;

const endings: Readonly<Record<string, (agent: TestAgent) => unknown>> = {
  "the end of its input": ({ child }) => child.stdin?.end(),
  "a client that reads no more": ({ child }) => {
    child.stdout?.destroy();
    child.stdin?.write('{"jsonrpc":"2.0","id":"last","method":"ping"}\n');
  },
  SIGTERM: ({ child }) => child.kill("SIGTERM"),
  SIGHUP: ({ child }) => child.kill("SIGHUP"),
};

test.each(Object.entries(endings))("%s frees locks and tasks, and ends a wait", async (_, end) => {
  const sandbox = newSandbox();
  const [ada, bob] = await Promise.all([startAgent(sandbox), startAgent(sandbox)]);
  await takeBoth(ada);
  await bob.ok("lock", { name: "port", why: "demo" });
  const waiting = ada.call("lock", { name: "port", why: "tests", wait_seconds: 300 }).catch(String);
  await until(async () => expect(await bob.ok("overview")).toContain("1 waiting"));
  end(ada);
  expect(await ada.ended).toMatchObject({ code: 0 });
  expect(await waiting).toContain("Connection closed");
  await bob.ok("unlock", { name: "port" });
  await until(async () => expect(await bob.ok("overview")).toMatch(allFree));
});

test("leases are renewed without any call, and end after kill -9", async () => {
  await withGrowingTime(async (seconds) => {
    const sandbox = newSandbox();
    const [ada, bob] = await Promise.all([
      startAgent(sandbox, ["--ttl", `${3 * seconds}s`]),
      startAgent(sandbox),
    ]);
    await takeBoth(ada);
    const wait = { wait_seconds: Math.min(300, 7 * seconds) };
    const [lock, task] = await Promise.all([
      bob.call("lock", { name: "db", why: "tests", ...wait }),
      bob.ok("take_task", wait),
    ]);
    if (!lock.isError || taskIdOf(task) !== "") return false;
    ada.child.kill("SIGKILL");
    return await until(async () => expect(await bob.ok("overview")).toMatch(allFree));
  });
});

test("an agent that was frozen hears of both losses, and takes nothing from others", async () => {
  const sandbox = newSandbox();
  const [ada, bob] = await Promise.all([startAgent(sandbox, ["--ttl", "3s"]), startAgent(sandbox)]);
  // A process that is frozen inside a write would hold up the others, unless a server writes.
  await serve(sandbox);
  await ada.ok("add_task", { text: "first" });
  const early = [await ada.ok("lock", { name: "db", why: "migration" }), await ada.ok("take_task")];
  ada.child.kill("SIGSTOP");
  await bob.ok("lock", { name: "db", why: "tests", wait_seconds: 300 });
  const id = taskIdOf(await bob.ok("take_task", { wait_seconds: 300 }));
  const finishing = ada.refused("finish_task", { id, outcome: "done" });
  ada.child.kill("SIGCONT");
  const told = [...early, await finishing].join("\n");
  expect(told).toContain('LOST: the lock "db"');
  expect(told).toContain(`LOST: the task ${id}`);
  expect(await bob.ok("overview")).toContain(`\nYou hold the lock "db", the task ${id}.`);
});

test("an agent keeps what it holds while a server takes the store, and then dies", async () => {
  const sandbox = newSandbox();
  const ada = await startAgent(sandbox);
  const id = await takeBoth(ada);
  const server = await serve(sandbox);
  const holdsBoth = RegExp(`^You are .*\nYou hold the lock "db", the task ${id}`);
  expect(await ada.ok("overview")).toMatch(holdsBoth);
  await server.stop();
  expect(await ada.ok("overview")).toMatch(holdsBoth);
  await ada.ok("finish_task", { id, outcome: "done" });
  await ada.ok("unlock", { name: "db" });
});

test("while the server is away, calls fail, and leases count as lost when they end", async () => {
  const sandbox = newSandbox();
  const server = await serve(sandbox);
  const ada = await startAgent(sandbox, ["-s", server.url, "--retries", "0", "--ttl", "3s"]);
  await ada.ok("add_task", { text: "first" });
  let told = (await ada.ok("lock", { name: "db", why: "migration" })) + (await ada.ok("take_task"));
  await server.stop();
  await until(async () => {
    told += await ada.refused("overview");
    return told.includes("LOST: the lock") && told.includes("LOST: the task");
  });
  expect(await ada.refused("overview")).toMatch(/The call failed: .* Call again soon\./);
  ada.child.stdin?.end();
  expect(await ada.ended).toMatchObject({ code: 0 });
});

test("a large task whose download is cut goes back at once", async () => {
  const sandbox = newSandbox();
  const proxy = await TcpProxy.before((await serve(sandbox)).url);
  onTestFinished(() => proxy.close());
  const ada = await startAgent(sandbox, ["-s", proxy.url]);
  await sandbox.run(["enqueue", "tasks", "-f", "-"], { input: "x".repeat(300_000) });
  proxy.decide = (_, chunk, client) => {
    const payloadAt = chunk.indexOf("x".repeat(200));
    if (payloadAt < 0) return undefined;
    client.end(chunk.subarray(0, payloadAt + 100));
    return "stall";
  };
  expect(await ada.refused("take_task")).toMatch(/Call again soon.*You now hold nothing/s);
  proxy.decide = () => undefined;
  expect(await ada.ok("take_task")).toContain("It was taken before");
});

test("the namespace is that of the flag, the environment or the server", async () => {
  const sandbox = newSandbox();
  const { url } = await serve(sandbox, "--default-namespace", "served");
  const agents = await Promise.all([
    startAgent(sandbox, ["-s", url]),
    startAgent(sandbox),
    startAgent(sandbox, [], { env: { LOCKD_CLIENT_NAMESPACE: "blog" } }),
    startAgent(sandbox, ["-n", "Shop"]),
  ]);
  const texts = await Promise.all(agents.map((agent) => agent.ok("overview")));
  const namespaces = texts.map((text) => /in the namespace (\w+)/.exec(text)?.[1]);
  expect(namespaces).toEqual(["served", "served", "blog", "shop"]);
});

test.each(["legacy", { pin: "2026-07-28" }] as const)(
  "with the protocol %j, standard output carries nothing else",
  async (mode) => {
    const env = { LOCKD_CLIENT_LOG_OUTPUT: "stdout" };
    const ada = await startAgent(newSandbox(), ["--verbose"], { env, mode });
    ada.child.stdin?.write('no JSON\n{"no":"request"}\n');
    await ada.ok("lock", { name: "Folded", why: "a warning of the library" });
    ada.child.stdin?.end();
    const { stdout, stderr } = await ada.ended;
    for (const line of stdout.trimEnd().split("\n")) expect(JSON.parse(line).jsonrpc).toBe("2.0");
    expect(stderr).toMatch(/client\.mode.*LOCKD_KEY_FOLDED/s);
  },
);

test("a wrong setting ends the command before the protocol begins", async () => {
  const sandbox = newSandbox();
  for (const [words, exitCode, cause] of [
    [["-n", "a b"], 12, "namespace"],
    [["--ttl", "0"], 2, "--ttl"],
    [["--store", "nowhere://x"], 2, "nowhere"],
  ] as const) {
    const { code, stdout, stderr } = await sandbox.run(["mcp", ...words]);
    expect([code, stdout, stderr]).toEqual([exitCode, "", expect.stringContaining(cause)]);
  }
});
