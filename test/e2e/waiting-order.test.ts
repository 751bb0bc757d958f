/** The order in which real processes get a key or a slot. */
import { readFileSync } from "node:fs";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { LocalLockd } from "../../src/embedded/local-lockd.ts";
import { createClient, openLockd } from "../../src/index.ts";
import { checkoutOf, releases } from "../support/releases.ts";
import { until } from "../support/until.ts";
import { type RunningProcess, Sandbox } from "./sandbox.ts";

function stopAtEnd(process: RunningProcess): void {
  onTestFinished(async () => {
    process.child.kill("SIGKILL");
    await process.ended;
  });
}

/** Commands that wait in turn, and write their names to a file when they run. */
function waitingCommands() {
  const sandbox = new Sandbox();
  const lockd = new LocalLockd({ store: sandbox.storeUrl });
  onTestFinished(async () => {
    await lockd.close();
    sandbox.remove();
  });
  const hold = (key: string) => lockd.acquire({ key, owner: "holder", ttlSeconds: 1_800 });
  /** Resolves once the command is among the waiters of `listedAs`. */
  const start = async (name: string, words: readonly string[], listedAs: string) => {
    const command = ["--owner", name, "--", "sh", "-c", `echo ${name} >>ran`];
    const started = sandbox.start(["run", ...words, ...command]);
    stopAtEnd(started);
    await until(async () => {
      const { waiting = [] } = await lockd.status({ key: listedAs });
      return waiting.some(({ owner }) => owner === name);
    });
    return started;
  };
  const ran = () => readFileSync(path.join(sandbox.directory, "ran"), "utf8").trim().split("\n");
  return { sandbox, lockd, hold, start, ran };
}

test("twenty commands run in the order of their arrival, also when some are killed", async () => {
  const { lockd, hold, start, ran } = waitingCommands();
  const lease = await hold("k");
  const commands = new Map<string, RunningProcess>();
  for (let at = 1; at <= 20; at += 1) commands.set(`w${at}`, await start(`w${at}`, ["k"], "k"));
  for (const [name, signal] of [
    ["w1", "SIGKILL"],
    ["w2", "SIGSTOP"],
    ["w9", "SIGTERM"],
    ["w10", "SIGKILL"],
  ] as const) {
    commands.get(name)?.child.kill(signal);
    if (signal !== "SIGSTOP") await commands.get(name)?.ended;
    commands.delete(name);
  }
  await lockd.release(lease);
  await Promise.all([...commands.values()].map(({ ended }) => ended));
  expect(ran()).toEqual([...commands.keys()]);
});

test.each([false, true])("slots are served in order (server: %s)", async (hasServer) => {
  const { sandbox, lockd, hold, start, ran } = waitingCommands();
  if (hasServer) stopAtEnd(await sandbox.serve(["--disable-mtls"]));
  // With the first slot held throughout, the commands run one at a time.
  await hold("pool/1");
  const lease = await hold("pool/2");
  const commands: RunningProcess[] = [];
  for (const name of ["frozen", "killed", "a", "b", "c", "d"]) {
    commands.push(await start(name, ["pool", "--slots", "2"], "pool/1"));
  }
  const [frozen, killed, ...others] = commands;
  frozen?.child.kill("SIGSTOP");
  killed?.child.kill("SIGKILL");
  await lockd.release(lease);
  await Promise.all(others.map(({ ended }) => ended));
  frozen?.child.kill("SIGCONT");
  await frozen?.ended;
  expect(ran()).toEqual(["a", "b", "c", "d", "frozen"]);
});

test.each([undefined, 2])("a program in a loop lets a waiter in (slots: %s)", async (slots) => {
  const { sandbox, hold, start, ran } = waitingCommands();
  await hold("k/1");
  await using program = await openLockd({ store: sandbox.storeUrl });
  const request = { key: "k", owner: "loop", ttlMs: 1_800_000, slots };
  const lease = await program.acquire(request);
  await start("command", slots ? ["k", "--slots", "2"] : ["k"], slots ? "k/1" : "k");
  await lease.release();
  await program.acquire(request);
  expect(ran()).toEqual(["command"]);
});

test.each(releases)("a caller waits for a slot at a server of %s", async (release) => {
  const program = [process.execPath, path.join(await checkoutOf(release), "bin/lockd.js")];
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  const flags = ["--store=mem://", "--listen=127.0.0.1:0", "--disable-mtls", "--drain-grace=0s"];
  const server = sandbox.startProgram([...program, "serve", ...flags]);
  stopAtEnd(server);
  await server.waitForStderr('"address":"http:');
  const endpoints = /"address":"(http:[^"]+)"/.exec(server.stderr())?.[1] ?? "";
  for (const wire of ["first", "never"] as const) {
    await using lockd = createClient({ endpoints, wire });
    const request = { key: wire, owner: "me", ttlMs: 600_000, slots: 2 };
    const [, second] = [await lockd.acquire(request), await lockd.acquire(request)];
    const waiting = lockd.acquire(request);
    await second.release();
    expect((await waiting).key).toBe(`${wire}/2`);
  }
});
