/** The units of deploy/systemd are valid, and their command lines and page work as processes. */
import { mkdirSync, readdirSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import path from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { freePort } from "../../examples/support/free-port.ts";
import { shellBlocks } from "../docs/documented-commands.ts";
import { type RunningProcess, Sandbox } from "../e2e/sandbox.ts";
import { needsProgram } from "../support/needs.ts";
import { S3Server } from "../support/s3-server.ts";
import { until } from "../support/until.ts";
import { recipe, succeeds } from "./recipes.ts";
import { installedProgram } from "./shipped.ts";

const [, first = "", issueSecond = "", second = "", restore = ""] = shellBlocks(
  recipe("systemd/README.md"),
);

/** Prints the datagrams of a unix socket. Receiving also closes the descriptor of a barrier. */
const notifySocket = `import socket, sys
own = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
own.bind(sys.argv[1])
print("bound", file=sys.stderr, flush=True)
while True: print(own.recv(4096).decode(), flush=True)`;

let sandbox: Sandbox;
let started: RunningProcess[];

beforeEach(async (context) => {
  sandbox = new Sandbox(await installedProgram());
  started = [];
  for (const name of ["systemd-analyze", "systemd-notify", "python3"]) needsProgram(name, context);
  Object.assign(sandbox.env, sandbox.pathEnv());
});

afterEach(async () => {
  for (const { child } of started) child.kill("SIGKILL");
  await Promise.all(started.map(({ ended }) => ended));
  sandbox.remove();
});

function start(words: readonly string[]): RunningProcess {
  const running = sandbox.startProgram(words);
  started.push(running);
  return running;
}

/** The values of a setting, without systemd's escapes. */
function settings(unit: string, name: string): string[] {
  const lines = recipe(`systemd/${unit}`).matchAll(new RegExp(`^${name}=(.*)$`, "gm"));
  return [...lines].map(([, value = ""]) => value.replace(/([$%])\1/g, "$1"));
}

/** A directory that stands for the root of a machine, with the page's first block done. */
async function machine(name: string, more: Readonly<Record<string, string>> = {}) {
  const root = path.join(sandbox.directory, name);
  const local = (text: string): string => text.replace(/\/(etc|var)\//g, `${root}$&`);
  const folders = ["etc/default", "etc/lockd", "var/lib/lockd", "var/lib/lockd-backups"];
  for (const folder of folders) mkdirSync(path.join(root, folder), { recursive: true });
  const address = `127.0.0.1:${await freePort()}`;
  const own = { LOCKD_LISTEN: address, LOCKD_SELF: `https://${address}`, ...more };
  const lines = Object.entries(own).map(([key, value]) => `${key}='${value}'\n`);
  const shipped = local(recipe("systemd/lockd.env")).replace(":9464", `:${await freePort()}`);
  writeFileSync(local("/etc/default/lockd"), shipped + lines.join(""));
  const admin = local(recipe("systemd/lockd-admin")).replace("runuser -u lockd -- ", "");
  writeFileSync(path.join(root, "lockd-admin"), admin, { mode: 0o755 });
  const shell = (unit: string, script: string): string[] => {
    const [directory = "/"] = settings(unit, "WorkingDirectory");
    const prologue = `set -aef; . ${settings(unit, "EnvironmentFile")}; cd ${directory}`;
    return ["sh", "-c", local(`${prologue}\n${script}`)];
  };
  return {
    local,
    /** Runs lines of the page, except those for systemctl. */
    run(block: string): Promise<string> {
      const script = local(block).replace(/^systemctl .*| --owner=lockd/gm, "");
      return succeeds(sandbox.runScript(`PATH=${root}:$PATH\n${script}`));
    },
    /** Resolves once the server has reported that it is ready. */
    async serve(env = "") {
      const socket = path.join(root, `notify-${started.length}`);
      const systemd = start(["python3", "-c", notifySocket, socket]);
      await systemd.waitForStderr("bound");
      const execStart = settings("lockd.service", "ExecStart");
      const command = `NOTIFY_SOCKET=${socket} ${env}\nexec ${execStart}`;
      const server = start(shell("lockd.service", command));
      await server.waitForStderr("listening");
      await until(() => systemd.stdout().includes("READY=1"));
      return { ...server, notified: systemd.stdout };
    },
    backUp() {
      const unit = "lockd-backup.service";
      return sandbox.runProgram(shell(unit, settings(unit, "ExecStart").join("\n")));
    },
    backups: () => readdirSync(local("/var/lib/lockd-backups")),
  };
}

test("systemd-analyze accepts the units, and rates the services as well confined", async () => {
  const units = ["lockd.service", "lockd-backup.service", "lockd-backup.timer"];
  const program = path.join(sandbox.directory, "lockd");
  for (const unit of units) {
    const text = recipe(`systemd/${unit}`).replace("ExecStart=lockd", `ExecStart=${program}`);
    writeFileSync(path.join(sandbox.directory, unit), text);
  }
  const files = units.map((unit) => `./${unit}`);
  // An unknown setting is only a warning.
  const verified = await sandbox.runProgram(["systemd-analyze", "verify", ...files]);
  expect(verified).toEqual({ code: 0, stdout: "", stderr: "" });
  const rate = ["systemd-analyze", "security", "--offline=true", "--threshold=25"];
  for (const file of files.slice(0, 2)) await succeeds(sandbox.runProgram([...rate, file]));
});

test("one server is set up, reloaded, backed up and restored", async () => {
  const a = await machine("a");
  const invitation = (await a.run(first)).trim().split("\n").at(-1);
  const server = await a.serve();
  const old = a.local("/var/lib/lockd-backups/lockd-old.backup");
  writeFileSync(old, "");
  utimesSync(old, 0, 0);
  expect([(await a.backUp()).code, a.backups()]).toEqual([3, ["lockd-old.backup"]]);

  await succeeds(sandbox.runScript(`${invitation}\nlockd run k -- lockd set /n=1`));
  const reload = `MAINPID=${server.child.pid}; ${settings("lockd.service", "ExecReload")}`;
  await succeeds(sandbox.runScript(reload));
  await server.waitForStderr("mtls.reloaded");
  expect(await succeeds(a.backUp())).toContain("1 key");
  expect(a.backups()).toEqual([expect.stringMatching(/^lockd-\d{4}-\d\d-\d\d\.backup$/)]);
  server.child.kill("SIGTERM");
  expect((await server.ended).code).toBe(0);
  expect(await succeeds(a.backUp())).toContain("1 key");

  rmSync(a.local("/var/lib/lockd"), { recursive: true });
  await a.run(`file=/var/lib/lockd-backups/${a.backups()}\n${restore}`);
  await a.serve();
  expect(await succeeds(sandbox.runScript("lockd get k --public"))).toMatch(/"n": ?1/);
});

test("a second server counts as started, makes backups, and takes over", async (context) => {
  const s3 = await S3Server.start();
  context.onTestFinished(() => s3.stop());
  const bucket = { ...s3.env, LOCKD_STORE: s3.awsUrl("lockd") };
  const a = await machine("a", bucket);
  const b = await machine("b", bucket);
  const invitation = (await a.run(first)).trim().split("\n").at(-1);
  const owner = await a.serve();
  await succeeds(sandbox.runScript(`${invitation}\nlockd run k -- lockd set /n=1`));
  await a.run(issueSecond);
  await a.run("cp /etc/lockd/locks-b.pem /etc/lockd/client.pem .");
  const [install = "", status = ""] = second.split(/^systemctl .*/m);
  await b.run(install);
  const standby = await b.serve();
  expect(await b.run(status)).toContain("127.0.0.1");
  expect(await succeeds(b.backUp())).toContain("1 key");
  owner.child.kill("SIGTERM");
  await standby.waitForStderr('"active":true');
  expect(await succeeds(b.backUp())).toContain("1 key");
});

test("without systemd-notify the server says so, and serves", async () => {
  const env = { NOTIFY_SOCKET: path.join(sandbox.directory, "notify"), PATH: sandbox.directory };
  const server = sandbox.start(["serve", "--store", "mem://", "--listen", "127.0.0.1:0"], { env });
  started.push(server);
  await server.waitForStderr("systemd.notify.failed");
  server.child.kill("SIGTERM");
  expect((await server.ended).code).toBe(0);
});
