/**
 * A command inherits the signals, limits and descriptors of lockd's caller, and lockd leaves shared
 * descriptors as they were.
 */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, constants, existsSync, openSync, readFileSync, writeSync } from "node:fs";
import path from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import { until } from "../support/until.ts";
import { Sandbox } from "./sandbox.ts";

const program = path.join(import.meta.dirname, "../../bin/lockd.js");
const sandbox = new Sandbox();
afterAll(() => sandbox.remove());

function isBlocking(pid: number | undefined, fd: number): boolean {
  const [, flags = ""] =
    /flags:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/fdinfo/${fd}`, "utf8")) ?? [];
  return (Number.parseInt(flags, 8) & constants.O_NONBLOCK) === 0;
}

describe.skipIf(process.platform !== "linux")("on Linux", () => {
  test("a command sees the signals, limits, descriptors and bytes it would see alone", async () => {
    const { stdout, stderr } = await sandbox.runScript(`
      echo 'grep SigIgn /proc/self/status; ulimit -Sn; ls /proc/$$/fd' >look
      echo 'printf %s "$1$NAME" | od -c; echo "$LOCKD_BYTES$LOCKD_INHERITED"' >>look
      lockd enqueue seen -d 1 >/dev/null
      trap '' HUP INT QUIT PIPE
      ulimit -Sn 200
      exec 7<look
      export NAME="$(printf 'caf\\351')"
      sh look "$NAME"; echo ===
      ${program} run seen -- sh look "$NAME"; echo ===
      ${program} subscribe seen --max 1 --exec 'exec sh look "$NAME"'`);
    const [alone, ...under] = stdout.split("===\n");
    expect(alone).toMatch(/1007\n200\n.*\n7\n.*351 .*351/s);
    expect([under, stderr]).toEqual([[alone, alone], ""]);
  });

  test("a key or variable that is not UTF-8 is refused, and a real U+FFFD is not", async () => {
    const { stdout, stderr } = await sandbox.runScript(`
      lockd acquire "$(printf 'caf\\351')" || true
      LOCKD_CLIENT_KEY="$(printf '\\377')" lockd status || echo $?
      lockd enqueue real -d '\ufffd' >/dev/null`);
    expect(stdout).toBe("(exit 2)\n2\n");
    expect(stderr).toMatch(
      /^.*is not UTF-8 \("caf\\xe9"\).*\n.*LOCKD_CLIENT_KEY is not UTF-8.*\n$/,
    );
  });

  test("a streaming command leaves its sockets blocking, and stays up under nohup", async () => {
    const watching = sandbox.startProgram(["nohup", program, "watch", "calm", "--verbose"]);
    await watching.waitForStderr("watching");
    const { pid } = watching.child;
    expect([isBlocking(pid, 1), isBlocking(pid, 2)]).toEqual([true, true]);
    watching.child.kill("SIGHUP");
    watching.child.kill("SIGTERM");
    expect((await watching.ended).code).toBe(143);
  });

  test("a pipe that is being read stays blocking", async () => {
    // More than a pipe holds, so that lockd is reading when the writer looks.
    const { stderr } = await sandbox.runScript(`
      { head -c 200000 /dev/zero; grep flags "/proc/$(cat reader)/fdinfo/0" >&2; } |
        sh -c 'echo $$ >reader; exec lockd enqueue piped --file -'`);
    // The one flag is close-on-exec.
    expect(stderr).toBe("flags:\t02000000\n");
  });

  test("a full pipe stays blocking, and holds up neither a server nor its log", async () => {
    const pipe = path.join(sandbox.directory, "log");
    const socket = path.join(sandbox.directory, "s");
    execFileSync("mkfifo", [pipe]);
    const filling = openSync(pipe, constants.O_RDWR | constants.O_NONBLOCK);
    expect(() => {
      for (;;) writeSync(filling, Buffer.alloc(4096));
    }).toThrow("EAGAIN");
    const log = openSync(pipe, "w");
    const words = ["serve", "--store", "mem://", "--listen-proto", "unix", "--listen", socket];
    const stdio = ["ignore", log, log] as const;
    const server = spawn(process.execPath, [program, ...words], {
      env: sandbox.env,
      stdio: [...stdio],
    });
    const ended = once(server, "exit");
    let reading: ReturnType<Sandbox["startProgram"]>;
    try {
      await until(() => existsSync(socket));
      expect((await sandbox.run(["status", "k", "-s", `unix://${socket}`])).code).toBe(0);
      expect(isBlocking(process.pid, log)).toBe(true);
      // A server that stops waits only briefly for a reader of its log.
      const started = sandbox.startProgram(["cat", pipe]);
      await until(() => started.stdout().includes('"listening"'));
      reading = started;
    } finally {
      server.kill("SIGTERM");
    }
    for (const fd of [log, filling]) closeSync(fd);
    expect((await reading.ended).stdout).toMatch(/"listening".*shutdown\.drain\.complete/s);
    expect(await ended).toEqual([0, null]);
  });

  test("a service that is killed together with a stopped command is named", async () => {
    const mark = path.join(sandbox.directory, "service");
    const script = `setsid sh -c 'echo $$ >${mark}; exec sleep 60' >/dev/null 2>&1 & wait`;
    await sandbox.run(["enqueue", "stopped", "-d", "1"]);
    const words = ["work", "stopped", "--close-timeout", "1s", "--", "sh", "-c", script];
    const working = sandbox.start(words);
    const pid = await until(() => /\d+(?=\n)/.exec(readFileSync(mark, "utf8"))?.[0] ?? false);
    working.child.kill("SIGTERM");
    expect((await working.ended).stderr).toContain(`as a service: process ${pid} (sleep)`);
  });
});
