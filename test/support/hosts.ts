/**
 * Test hosts: machines that are set up alike, made of Linux namespaces. Each has its own network,
 * host name, processes and files, so a recipe runs on them with its default paths, ports and names.
 *
 * A bridge links the hosts of one test to each other, and to nothing else. The bridge and each host
 * last as long as a pipe from this process, so nothing remains when the process dies.
 */
import { execFile, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import {
  existsSync,
  mkdirSync,
  readFileSync,
  realpathSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import path from "node:path";
import { text } from "node:stream/consumers";
import { promisify } from "node:util";
import type { TestContext } from "vitest";
import { shellWord } from "../../src/platform/text.ts";
import { type ProcessResult, type RunningProcess, Sandbox } from "../e2e/sandbox.ts";
import { needsProgram } from "./needs.ts";
import { servicesHome } from "./services.ts";

const checkout = path.join(import.meta.dirname, "../..");
const namespaces = ["--net", "--mount", "--uts", "--ipc"];
const withSystemPrograms = { ...process.env, PATH: `${process.env.PATH}:/usr/sbin:/sbin` };

/** A command on a host inherits no variable from the tests. */
const loginEnvironment = [
  "HOME=/root",
  "USER=root",
  "PATH=/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin:/opt/bin",
  "NO_COLOR=1",
  "AWS_EC2_METADATA_DISABLED=true",
  "AZURE_TOKEN_CREDENTIALS=EnvironmentCredential",
];

const serverPidFile = "/run/test-server.pid";

interface HostPlace {
  readonly address: string;
  /** The host's root directory, as the tests see it. */
  readonly root: string;
  /** The process that has created the host's namespaces. */
  readonly pid: number;
}

/** Scripts run as root in `/root`, and stop at their first failure. */
export class Host {
  readonly address: string;
  /** Lines that run before every script, such as `export LOCKD_STORE=…`. */
  readonly profile: string[] = [];
  readonly #sandbox: Sandbox;
  readonly #place: HostPlace;
  #server: RunningProcess | undefined;

  constructor(sandbox: Sandbox, place: HostPlace) {
    this.address = place.address;
    this.#sandbox = sandbox;
    this.#place = place;
  }

  start(script: string): RunningProcess {
    const { pid, root } = this.#place;
    const processes = `--pid=/proc/${pid}/ns/pid_for_children`;
    const enter = ["nsenter", `--target=${pid}`, ...namespaces, processes];
    const login = ["chroot", root, "/usr/bin/env", "-i", "-C", "/root", ...loginEnvironment];
    const lines = [...this.profile, script].join("\n");
    return this.#sandbox.startProgram([...enter, ...login, "sh", "-ec", lines]);
  }

  run(script: string): Promise<ProcessResult> {
    return this.start(script).ended;
  }

  /** The standard output of a script that must succeed. */
  async output(script: string): Promise<string> {
    const { code, stdout, stderr } = await this.run(script);
    if (code !== 0) throw new Error(`${script}\nexit code ${code}:\n${stdout}${stderr}`);
    return stdout;
  }

  /**
   * Starts a script whose last command is `lockd serve`, `tc init` or `tc join`. On a terminal,
   * everything that it prints arrives as standard output.
   */
  startServer(script: string, { onTerminal = false } = {}): RunningProcess {
    const serving = /^lockd (serve|tc init|tc join)/m;
    const recorded = `echo $$ >${serverPidFile}\n${script.replace(serving, "exec $&")}`;
    const inTerminal = `script --quiet --return --command ${shellWord(recorded)} /dev/null`;
    this.#server = this.start(onTerminal ? inTerminal : recorded);
    return this.#server;
  }

  /** Starts a server, and waits until it listens. */
  async serve(script: string): Promise<void> {
    await this.startServer(script).waitForStderr('"network":"tcp"');
  }

  async stopServer(signal: "TERM" | "KILL"): Promise<void> {
    await this.output(`kill -${signal} "$(cat ${serverPidFile})"`);
    await this.#server?.ended;
  }

  read(file: string): Buffer {
    return readFileSync(this.#pathOf(file));
  }

  /** Creates the file's directory too. Only root may read the file, or run it. */
  write(file: string, content: string | Buffer): void {
    mkdirSync(path.dirname(this.#pathOf(file)), { recursive: true, mode: 0o700 });
    const mode = String(content).startsWith("#!") ? 0o700 : 0o600;
    writeFileSync(this.#pathOf(file), content, { mode });
  }

  #pathOf(file: string): string {
    return path.join(this.#place.root, path.resolve("/root", file));
  }
}

export interface HostOptions {
  /** What a host calls itself; by default its name. */
  readonly hostName?: (name: string) => string;
  /** The directory of the package that provides `lockd`; by default this checkout. */
  readonly installed?: string;
}

/**
 * Hosts that last until the test ends. They reach each other as `NAME` and `NAME.example.org`, and
 * share the directory `/mnt/shared`.
 *
 * @example const { locks, web } = await hostsOf(context, ["locks", "web"]);
 */
export async function hostsOf<const Name extends string>(
  context: TestContext,
  names: readonly Name[],
  { hostName = (name) => name, installed = checkout }: HostOptions = {},
): Promise<Record<Name, Host>> {
  needsNamespaces(context);
  const sandbox = new Sandbox();
  sandbox.env.PATH = withSystemPrograms.PATH;
  const bridge = await startBridge(context, sandbox.directory);
  const mounts = prepareMounts(sandbox.directory, installed);
  const addressOf = (name: Name): string => `192.0.2.${names.indexOf(name) + 1}`;
  const entries = names.map((name) => `${addressOf(name)} ${name}.example.org ${name}\n`);

  const started = names.map(async (name) => {
    const root = path.join(sandbox.directory, "hosts", name);
    mkdirSync(root, { recursive: true });
    const init = [path.join(import.meta.dirname, "host.sh"), root, hostName(name), ...mounts];
    const pid = await unshare(context, [...namespaces, "--pid", "--kill-child", ...init]);
    const host = new Host(sandbox, { address: addressOf(name), root, pid });
    // As on Debian, a machine's own host name is a loopback address.
    const own = `127.0.0.1 localhost\n::1 localhost\n127.0.1.1 ${hostName(name)}\n`;
    writeFileSync(path.join(root, "etc/hosts"), own + entries.join(""));
    const cable = `ip link add to-${pid} up master hosts type veth peer name eth0 netns ${pid}`;
    const atBridge = [`--target=${bridge}`, "--net", ...cable.split(" ")];
    await promisify(execFile)("nsenter", atBridge, { env: withSystemPrograms });
    await host.output(`ip address add ${host.address}/24 dev eth0
      ip link set lo up; ip link set eth0 up
      until ip link show eth0 | grep -q 'state UP'; do sleep 0.01; done`);
    return [name, host] as const;
  });
  return Object.fromEntries(await Promise.all(started)) as Record<Name, Host>;
}

function needsNamespaces(context: TestContext): void {
  const succeeds = (...words: readonly string[]): boolean =>
    spawnSync("unshare", words, { env: withSystemPrograms }).status === 0;
  if (!succeeds(...namespaces, "--pid", "--fork", "--mount-proc", "true")) {
    context.skip("needs root and the namespaces of Linux");
  }
  for (const name of ["ip", "nsenter", "script"]) needsProgram(name, context);
  if (!succeeds("--net", "sh", "-ec", "ip link add type bridge; ip link add type veth")) {
    context.skip("needs a kernel with bridges and veth devices");
  }
}

/** The bridge's process also deletes the hosts' files, and retries while a host still writes. */
function startBridge(context: TestContext, directory: string): Promise<number> {
  const script = `trap 'for attempt in 1 2 3 4 5; do rm -rf "$1" 2>&- && break; sleep 1; done' EXIT
    ip link add hosts up type bridge
    echo ready
    cat`;
  return unshare(context, ["--net", "sh", "-ec", script, "bridge", directory]);
}

/** What all hosts see of this machine besides its system, as arguments for `host.sh`. */
function prepareMounts(directory: string, installed: string): string[] {
  const programs = path.join(directory, "bin");
  const shared = path.join(directory, "shared");
  // Sharing the compiled code saves most of each command's start. The caches of stores stay apart.
  const compiled = path.join(process.env.XDG_CACHE_HOME ?? directory, "lockd/code");
  for (const folder of [programs, shared, compiled]) {
    mkdirSync(folder, { recursive: true, mode: 0o700 });
  }
  symlinkSync(path.join(installed, "bin/lockd.js"), path.join(programs, "lockd"));
  const modules = realpathSync(path.join(checkout, "node_modules"));
  const visible = [...new Set([checkout, modules, installed, servicesHome])].filter(existsSync);
  return [
    ...visible.map((folder) => ["ro", folder, folder]),
    ["ro", "/usr/local/bin", "/opt/bin"],
    ["rw", programs, "/usr/local/bin"],
    ["ro", process.execPath, "/usr/local/bin/node"],
    ["rw", shared, "/mnt/shared"],
    ["rw", compiled, "/root/.cache/lockd/code"],
  ].flat();
}

/** Starts a program that prints a line when it is ready, and ends when its input closes. */
async function unshare(context: TestContext, words: readonly string[]): Promise<number> {
  // In a process group of its own, the program outlives Ctrl-C, and can clean up.
  const child = spawn("unshare", words, { env: withSystemPrograms, detached: true });
  const ended = Promise.all([text(child.stderr), once(child, "close")]);
  context.onTestFinished(async () => {
    child.stdin.destroy();
    await ended;
  });
  const failed = ended.then(([stderr]) => {
    throw new Error(`cannot set up the test hosts: ${stderr}`);
  });
  await Promise.race([once(child.stdout, "data"), failed]);
  return Number(child.pid);
}
