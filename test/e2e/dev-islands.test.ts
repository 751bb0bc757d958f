/** `lockd dev --islands` with real processes. */
import { existsSync, mkdirSync, readdirSync, writeFileSync } from "node:fs";
import path from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { needsProgram } from "../support/needs.ts";
import { until } from "../support/until.ts";
import { Terminal } from "../tui/support/tmux.ts";
import { type RunningProcess, Sandbox } from "./sandbox.ts";

const anyPorts = ["--listen", "127.0.0.1:0"];
const testMs = 240_000;

let sandbox: Sandbox;
let dev: RunningProcess | undefined;
let terminal: Terminal | undefined;

beforeEach(() => {
  sandbox = new Sandbox();
});
afterEach(async () => {
  terminal?.close();
  dev?.child.kill("SIGTERM");
  await dev?.ended;
  sandbox.remove();
});

function isRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
}

/** Starts a cluster without the dashboard, and reads what it prints. */
async function started(words: readonly string[], env: object = {}) {
  const running = sandbox.start(["dev", "--no-tui", ...anyPorts, ...words], { env });
  dev = running;
  await until(() => expect(running.stdout(), running.stderr()).toContain("lockd tc list"));
  const [table = "", script = ""] = running.stdout().split("try in another shell:\n");
  const pids = [...table.matchAll(/ (\d+)$/gm)].map(([, pid]) => Number(pid));
  const client = /LOCKD_CONFIG_DIR=(.*)/.exec(script)?.[1] ?? "";
  return { running, pids, script, client, directory: path.dirname(client) };
}

test(
  "transfers survive the kill of an island, and nothing survives that of the parent",
  async () => {
    // The user's own settings all point to something unusable.
    const own = sandbox.env.LOCKD_CONFIG_DIR ?? "";
    mkdirSync(own);
    writeFileSync(path.join(own, "config.yaml"), "store: nowhere://\n");
    const contexts = {
      current: "mine",
      contexts: { mine: { store: "nowhere://", namespace: "x" } },
    };
    writeFileSync(path.join(own, "contexts.json"), JSON.stringify(contexts));
    const env = { LOCKD_STORE: "nowhere://", LOCKD_CLIENT_SERVER: "unix:///nowhere" };
    const words = ["--islands", "3", "--samples", "--refresh", "250ms"];
    const { running, pids, script, client, directory } = await started(words, env);
    const printsNext = async (pattern: RegExp): Promise<string[]> => {
      const from = running.stderr().length;
      await until(() => expect(running.stderr().slice(from)).toMatch(pattern));
      return pattern.exec(running.stderr().slice(from)) ?? [];
    };
    expect(pids).toHaveLength(3);

    const exports = Object.entries(env).map(([name, value]) => `export ${name}=${value}\n`);
    const pasted = await sandbox.runScript(exports.join("") + script);
    expect(pasted).toMatchObject({ code: 0, stdout: expect.stringMatching(/"balance": ?10\b/) });

    const [, before] = await printsNext(/(\d+) transfers?, sum 300 = /);
    process.kill(pids[0] ?? Number.NaN, "SIGKILL");
    const [, pid] = await printsNext(/eu runs again, with pid (\d+)/);
    await until(async () => {
      const [, after] = await printsNext(/(\d+) transfers, sum 300 = /);
      return Number(after) > Number(before) + 2;
    });
    expect(new Set(running.stderr().match(/sum \d+/g))).toEqual(new Set(["sum 300"]));

    // A frozen island is the one that could not notice the end of its parent by itself.
    process.kill(pids[1] ?? Number.NaN, "SIGSTOP");
    const once = await sandbox.run(["tui", "--once"], { env: { LOCKD_CONFIG_DIR: client } });
    expect(once.stdout).toMatch(/us +not reachable.*island \[. eu\]/s);
    running.child.kill("SIGKILL");
    await until(() => expect([...pids, Number(pid)].filter(isRunning)).toEqual([]));
    await until(() => expect(existsSync(directory)).toBe(false));
    expect(readdirSync(own).sort()).toEqual(["config.yaml", "contexts.json"]);
  },
  testMs,
);

test(
  "two islands have a witness, and SIGTERM leaves nothing behind",
  async () => {
    const { running, pids, client, directory } = await started(["--islands", "2"]);
    const env = { LOCKD_CONFIG_DIR: client };
    expect((await sandbox.run(["tc", "list"], { env })).stdout).toMatch(/3 of 3.*witness/s);
    process.kill(pids[0] ?? Number.NaN, "SIGSTOP");
    const once = await sandbox.run(["tui", "--once"], { env });
    expect(once).toMatchObject({ code: 10, stdout: expect.stringMatching(/as seen by +us/) });
    running.child.kill("SIGTERM");
    expect((await running.ended).code).toBe(0);
    expect([pids.filter(isRunning), existsSync(directory)]).toEqual([[], false]);
  },
  testMs,
);

test(
  "in the dashboard, K kills an island and S restarts it",
  async (context) => {
    needsProgram("tmux", context);
    const command = `${sandbox.command} dev --islands 3 ${anyPorts.join(" ")}`;
    const shell = `${command}; echo "ended with $?"; cat`;
    const window = new Terminal(shell, { columns: 80, rows: 24 });
    terminal = window;
    // The transfers change the screen all the time, so it is not awaited to stand still.
    const shows = (pattern: RegExp) => until(() => expect(window.screen()).toMatch(pattern));
    await shows(/\[● eu\] ● us {2}● ap.*sum 300 = .*export LOCKD_CONFIG_DIR=.*K kill eu/s);
    await shows(/us +sample.deploy.*queues.*eu +demo-images.*orders.1042@us.*live, leader/s);
    window.press("K");
    await shows(/\[✗ eu\].*now eu \? \+ us \d+/s);
    const count = Number(/(\d+) transfers?,/.exec(window.screen())?.[1]);
    await until(() => Number(/(\d+) transfers,/.exec(window.screen())?.[1]) > count + 2);
    window.press("S");
    await shows(/\[● eu\].*sum 300 = /s);
    window.press("q");
    await shows(/ended with 0/);
  },
  testMs,
);
