/** `node bin/lockd.js` under an outdated Node.js: two processes that behave as one. */
import { once } from "node:events";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterEach, beforeEach, expect, test } from "vitest";
import { until } from "../support/until.ts";
import { NodeSandbox } from "./node-sandbox.ts";

let sandbox: NodeSandbox;
let command: readonly string[];
let folders: readonly string[];
beforeEach(() => {
  sandbox = new NodeSandbox();
  const old = sandbox.node("old", "old");
  folders = [old, sandbox.node("new", "new")];
  command = [path.join(old, "node"), sandbox.install("lockd")];
});
afterEach(() => sandbox.remove());

/** Started, and ready for signals; `child` is the process id of lockd itself. */
async function waiting(signals = "") {
  const parent = sandbox.start([...command, "wait", signals], { folders });
  const ready = await until(() => /ready (\d+)\n/.exec(parent.output()) ?? false);
  const lockd = Number(ready[1]);
  expect(lockd).not.toBe(parent.pid);
  const received = (): string => parent.output().replace(/ready \d+\n/, "");
  return { ...parent, lockd, received };
}

function isRunning(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}

test("arguments, variables and the exit code pass through the parent", () => {
  const { words, env } = sandbox.report([...command, "tell", "a b", ""], { folders });
  expect(words).toEqual(["tell", "a b", ""]);
  expect(
    Object.keys(env).filter((name) => /LOCKD_(?!INHERITED|NO_DOWNLOAD)|CHANNEL/.test(name)),
  ).toEqual([]);
  expect(sandbox.run([...command, "exit", "7"], { folders }).status).toBe(7);
});

test("a signal to both arrives once, as Ctrl-C does", async () => {
  const { pid, received } = await waiting("SIGINT");
  process.kill(-pid, "SIGINT");
  // Longer than the parent waits before it passes one on.
  await sleep(1_000);
  expect(received()).toBe("SIGINT\n");
  process.kill(-pid, "SIGINT");
  await until(() => received() === "SIGINT\nSIGINT\n");
});

test("a signal to both, one after the other, arrives once", async () => {
  const { pid, lockd, received } = await waiting("SIGTERM");
  process.kill(pid, "SIGTERM");
  process.kill(lockd, "SIGTERM");
  await sleep(1_000);
  expect(received()).toBe("SIGTERM\n");
});

test("a signal to the parent alone is passed on", async () => {
  const { pid, received } = await waiting("SIGTERM,SIGUSR1");
  process.kill(pid, "SIGTERM");
  process.kill(pid, "SIGUSR1");
  await until(() => received().length === "SIGTERM\nSIGUSR1\n".length);
});

test.each(["SIGTERM", "SIGINT", "SIGHUP"] as const)("%s ends both by that signal", async (name) => {
  const { child, pid, lockd } = await waiting();
  process.kill(pid, name);
  expect(await once(child, "close")).toEqual([null, name]);
  expect(isRunning(lockd)).toBe(false);
});

test("killing either process ends the other", async () => {
  expect(sandbox.run([...command, "die", "SIGKILL"], { folders }).signal).toBe("SIGKILL");
  const { pid, lockd } = await waiting();
  process.kill(pid, "SIGKILL");
  await until(() => !isRunning(lockd));
});

test("without a newer Node.js, lockd fails with a message", () => {
  const { status, stderr } = sandbox.run([...command, "exit", "0"], {
    folders: folders.slice(0, 1),
  });
  expect([status, stderr]).toEqual([
    1,
    expect.stringMatching(/Node\.js 26, this is v20\.20\.2\nnext: /),
  ]);
});
