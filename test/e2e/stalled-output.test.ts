/** A server whose output nobody takes goes on serving, and can be stopped. */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { constants, readFileSync } from "node:fs";
import path from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { freePort } from "../../examples/support/free-port.ts";
import { orUndefined } from "../../src/api/or-undefined.ts";
import { needsProgram } from "../support/needs.ts";
import { until } from "../support/until.ts";
import { Sandbox } from "./sandbox.ts";

const [controlS, controlQ] = ["\u0013", "\u0011"];
const serve = "serve --store mem:// --log-level trace";

/** Fills stderr, as a server's predecessor may have done. */
const fill = "timeout 0.2 cat /dev/zero >&2";
const stalling = {
  terminal: "read line",
  socket: fill,
  FIFO: `exec 2<>fifo; ${fill}`,
};

/** Starts a server from a shell whose output is stalled already. */
async function startStalled(output: keyof typeof stalling, words: string) {
  const sandbox = new Sandbox();
  const options = { cwd: sandbox.directory, env: sandbox.env };
  const read = (name: string) => readFileSync(path.join(sandbox.directory, name), "utf8");
  const numberIn = (name: string) => until(() => read(name) !== "" && Number(read(name)));
  const address = `127.0.0.1:${await freePort()}`;
  execFileSync("mkfifo", ["fifo"], options);
  const script = `${stalling[output]}
    ${sandbox.command} ${words.replace("ADDRESS", address)} --listen ${address} &
    echo $$ >shell; echo $! >pid; wait $!; echo $? >code; read line`;
  const shell =
    output === "terminal"
      ? spawn("script", ["-qfec", script, "/dev/null"], options)
      : spawn("/bin/sh", ["-c", script], options);
  const exited = once(shell, "exit");
  if (output === "terminal") shell.stdin.write(`${controlS}\n`);
  const pid = await numberIn("pid");
  onTestFinished(async () => {
    if (orUndefined(() => read("code")) === undefined) process.kill(pid, "SIGKILL");
    shell.kill("SIGKILL");
    await exited;
    sandbox.remove();
  });
  const isBlocking = (): boolean => {
    const info = readFileSync(`/proc/${Number(read("shell"))}/fdinfo/2`, "utf8");
    return (Number.parseInt(info.split("flags:")[1] ?? "", 8) & constants.O_NONBLOCK) === 0;
  };
  const isReady = async () => (await fetch(`http://${address}/readyz`)).ok;
  return { sandbox, shell, pid, address, isReady, isBlocking, exitCode: () => numberIn("code") };
}

describe.skipIf(process.platform !== "linux")("with stalled output", () => {
  test.for(["terminal", "socket", "FIFO"] as const)(
    "a server serves until SIGTERM: %s",
    async (output, context) => {
      needsProgram("script", context);
      const server = await startStalled(output, serve);
      await until(server.isReady);
      expect(server.isBlocking()).toBe(true);
      process.kill(server.pid, "SIGTERM");
      expect([await server.exitCode(), server.isBlocking()]).toEqual([0, true]);
    },
  );

  test("a server that fails exits with its code", async () => {
    const server = await startStalled("socket", "serve --store disk:///dev/null/store");
    expect(await server.exitCode()).toBe(8);
  });

  test("tc init serves, and prints its result when the terminal goes on", async (context) => {
    needsProgram("script", context);
    const { sandbox, shell, address } = await startStalled(
      "terminal",
      "tc init eu --invite us --self https://ADDRESS",
    );
    await until(async () => (await sandbox.run(["ls", "-s", `https://${address}`])).code === 0);
    let shown = "";
    shell.stdout.on("data", (chunk: Buffer) => {
      shown += chunk;
    });
    shell.stdin.write(controlQ);
    await until(() => expect(shown).toMatch(/Island eu serves.*lockd tc join/s));
  });
});
