/** The order in which real processes get a key or a slot. */
import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { LocalLockd } from "../../src/embedded/local-lockd.ts";
import { openLockd } from "../../src/index.ts";
import { until } from "../support/until.ts";
import { type RunningProcess, Sandbox } from "./sandbox.ts";

function stopAtEnd(process: RunningProcess): void {
  onTestFinished(async () => {
    process.child.kill("SIGKILL");
    await process.ended;
  });
}

/**
 * Notes the owner of a command, or "server", whenever its event loop stands still for half a
 * second. Shorter pauses cannot add up to the 2.5 s after which a waiter counts as frozen.
 */
const noteStalls = `
  const { appendFileSync } = require("node:fs");
  const { argv } = process;
  const name = argv[2] === "serve" ? "server" : argv[argv.indexOf("--owner") + 1];
  let lastMs = performance.now();
  setInterval(() => {
    const nowMs = performance.now();
    if (nowMs - lastMs > 500) appendFileSync(__dirname + "/stalled", name + "\\n");
    lastMs = nowMs;
  }, 50).unref();`;

/** Commands that wait in turn, and write their names to a file when they run. */
function waitingCommands() {
  const sandbox = new Sandbox();
  const lockd = new LocalLockd({ store: sandbox.storeUrl });
  onTestFinished(async () => {
    await lockd.close();
    sandbox.remove();
  });
  const at = (name: string) => path.join(sandbox.directory, name);
  writeFileSync(at("stalls.cjs"), noteStalls);
  sandbox.env.NODE_OPTIONS = `--require "${at("stalls.cjs")}"`;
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
  /** Call before the first turn. Earlier stalls, as at the start of a process, cost no place. */
  const forgetStalls = () => writeFileSync(at("stalled"), "");
  const lines = (name: string) => readFileSync(at(name), "utf8").trim().split("\n");
  /** All have run once, and in this order, except that one who has stalled may have been passed. */
  const expectTurns = (names: readonly string[]): void => {
    const ran = lines("ran");
    const stalled = lines("stalled");
    expect(ran.toSorted()).toEqual(names.toSorted());
    const passed = names.filter((name, place) =>
      names.slice(place + 1).some((later) => ran.indexOf(later) < ran.indexOf(name)),
    );
    // The time for which a server reserves a slot also runs out while the server stalls.
    const wronged = passed.filter((name) => !stalled.includes(name) && !stalled.includes("server"));
    expect(wronged, `passed over in ${ran.join(" ")}`).toEqual([]);
  };
  return { sandbox, lockd, at, hold, start, forgetStalls, expectTurns };
}

test("twenty commands run in the order of their arrival, also when some are killed", async () => {
  const { lockd, hold, start, forgetStalls, expectTurns } = waitingCommands();
  const lease = await hold("k");
  const commands = new Map<string, RunningProcess>();
  for (let at = 1; at <= 20; at += 1) commands.set(`w${at}`, await start(`w${at}`, ["k"], "k"));
  forgetStalls();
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
  expectTurns([...commands.keys()]);
});

test.each([false, true])("slots are served in order (server: %s)", async (hasServer) => {
  const { sandbox, lockd, hold, start, forgetStalls, expectTurns } = waitingCommands();
  if (hasServer) stopAtEnd(await sandbox.serve(["--disable-mtls"]));
  // With the first slot held throughout, the commands run one at a time.
  await hold("pool/1");
  const lease = await hold("pool/2");
  const commands: RunningProcess[] = [];
  for (const name of ["frozen", "killed", "a", "b", "c", "d"]) {
    commands.push(await start(name, ["pool", "--slots", "2"], "pool/1"));
  }
  const [frozen, killed, ...others] = commands;
  forgetStalls();
  frozen?.child.kill("SIGSTOP");
  killed?.child.kill("SIGKILL");
  await lockd.release(lease);
  await Promise.all(others.map(({ ended }) => ended));
  frozen?.child.kill("SIGCONT");
  await frozen?.ended;
  expectTurns(["a", "b", "c", "d", "frozen"]);
});

test.each([undefined, 2])("a program in a loop lets a waiter in (slots: %s)", async (slots) => {
  const { sandbox, at, hold, start, forgetStalls, expectTurns } = waitingCommands();
  await hold("k/1");
  await using program = await openLockd({ store: sandbox.storeUrl });
  const request = { key: "k", owner: "loop", ttlMs: 1_800_000, slots };
  const lease = await program.acquire(request);
  const command = await start(
    "command",
    slots ? ["k", "--slots", "2"] : ["k"],
    slots ? "k/1" : "k",
  );
  forgetStalls();
  await lease.release();
  const again = await program.acquire(request);
  appendFileSync(at("ran"), "loop\n");
  await again.release();
  await command.ended;
  expectTurns(["command", "loop"]);
});
