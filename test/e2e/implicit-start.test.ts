/** `lockd` without a command serves, but takes no shared log by surprise. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { expect, onTestFinished, test } from "vitest";
import { until } from "../support/until.ts";
import { Sandbox } from "./sandbox.ts";

function newSandbox(options: string): Sandbox {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  sandbox.env.LOCKD_STORE = `disk://${sandbox.directory}/store${options}`;
  sandbox.env.LOCKD_LISTEN = "127.0.0.1:0";
  return sandbox;
}

/** Runs lockd at a terminal, and presses Ctrl-C once `stopAt` is shown. Returns all output. */
async function atTerminal(sandbox: Sandbox, words: string, stopAt = /waiting 10s|listening/) {
  const command = `exec ${sandbox.command} ${words}`;
  const terminal = spawn("script", ["-qfec", command, "/dev/null"], { env: sandbox.env });
  onTestFinished(() => void terminal.kill());
  const closed = once(terminal, "close");
  let shown = "";
  terminal.stdout.on("data", (chunk: Buffer) => {
    shown += chunk.toString();
  });
  await until(() => stopAt.test(shown) || terminal.exitCode !== null);
  expect(shown).toMatch(stopAt);
  terminal.stdin.write("\u0003");
  await closed;
  return shown;
}

test.each(["", "-v"])("Ctrl-C after lockd %s leaves a shared log untouched", async (words) => {
  const sandbox = newSandbox("?shared=1");
  expect(await atTerminal(sandbox, words)).toMatch(/Ctrl-C.*--help.*--version.*waiting 10s/s);
  expect(existsSync(`${sandbox.directory}/store`)).toBe(false);
});

test.each([
  ["is a log already", "?shared=1", ""],
  ["would become a log", "", "?shared=1"],
])("it waits before a directory that %s", async (_what, before, options) => {
  const sandbox = newSandbox(options);
  await sandbox.run(["acquire", "k", "--store", `disk://${sandbox.directory}/store${before}`]);
  expect(await atTerminal(sandbox, "")).toContain("waiting 10s");
});

test("it waits before a database, and shows no password", async () => {
  const shown = await atTerminal(newSandbox(""), "--store postgres://u:secret@127.0.0.1:1/d");
  expect(shown).toContain("waiting 10s");
  expect(shown).not.toContain("secret");
});

test("it serves after the wait", async () => {
  const shown = await atTerminal(newSandbox("?shared=1"), "", /listening/);
  expect(shown).toMatch(/waiting 10s.*listening/s);
});

test("a local store gets the notice, but no wait and no warning", async () => {
  const shown = await atTerminal(newSandbox(""), "");
  expect(shown).toContain("Ctrl-C");
  expect(shown).not.toMatch(/waiting 10s|ha\.loopback/);
});

test.each(["serve", "serve --listen-proto unix --listen $SOCKET", "2>&1 | tee -i"])(
  "lockd %s gives no notice, but warns that other machines are locked out",
  async (words) => {
    const sandbox = newSandbox("?shared=1");
    sandbox.env.SOCKET = `${sandbox.directory}/socket`;
    const shown = await atTerminal(sandbox, words);
    expect(shown).toContain("other machines cannot use this shared log");
    expect(shown).not.toContain("Ctrl-C");
  },
);
