/** One `lockd serve` process, which a test can kill, freeze and start again. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import {
  closeSync,
  existsSync,
  mkdirSync,
  openSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import type { Socket } from "node:net";
import path from "node:path";
import type { HttpLockd } from "../../../src/client/transports/http/http-lockd.ts";
import { waitFailure } from "../../support/flaky.ts";

export interface ServerLaunch {
  readonly name: string;
  readonly url: string;
  /** Its own home, config and cache directory, as if it ran on a machine of its own. */
  readonly directory: string;
  readonly program: string;
  readonly launcher: readonly string[];
  readonly nodeOptions: readonly string[];
  readonly flags: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  readonly lockd: HttpLockd;
}

const pids = new Set<number>();
let reaper: ChildProcess | undefined;

/**
 * Sends the ids of the running servers to a shell, which kills them when its input ends. That also
 * works if this process gets `kill -9`, and for a frozen server, which could not notice it.
 */
function updateReaper(): void {
  if (reaper === undefined) {
    const script = 'while read -r line; do pids=$line; done; [ -z "$pids" ] || kill -9 $pids';
    reaper = spawn("/bin/sh", ["-c", script], {
      detached: true,
      stdio: ["pipe", "ignore", "ignore"],
    });
    reaper.unref();
    (reaper.stdin as Socket).unref();
  }
  reaper.stdin?.write(`${[...pids].join(" ")}\n`);
}

export class Server {
  readonly name: string;
  /** Both `--self` and the address for clients. */
  readonly url: string;
  /** Stdout and stderr of all its runs. */
  readonly logFile: string;
  readonly bundle: string;
  /** A client of this server alone. It may coordinate, and it does not retry. */
  readonly lockd: HttpLockd;
  /** The `bin/lockd.js` that the next `start` runs. */
  program: string;
  state: "down" | "running" | "frozen" = "down";
  /** Set if the process has ended without `kill` or `stop`. */
  crash: Error | undefined;
  readonly #launch: ServerLaunch;
  readonly #gate: string;
  #child: ChildProcess | undefined;
  #ended: Promise<unknown> = Promise.resolve();

  constructor(launch: ServerLaunch) {
    this.#launch = launch;
    this.#gate = path.join(launch.directory, "gate");
    this.name = launch.name;
    this.url = launch.url;
    this.lockd = launch.lockd;
    this.program = launch.program;
    this.logFile = path.join(launch.directory, "log");
    this.bundle = path.join(launch.directory, "server.pem");
    mkdirSync(this.#gate, { recursive: true });
  }

  /** Undefined while it is down. */
  get pid(): number | undefined {
    return this.#child?.pid;
  }

  log(): string {
    return readFileSync(this.logFile, "utf8");
  }

  /** Returns at once, with all gates open; `Cluster.restore` waits until the server has joined. */
  start(moreFlags: readonly string[] = []): void {
    if (this.#child !== undefined) throw new Error(`${this.name} is running already`);
    const { directory, launcher, nodeOptions, flags, env } = this.#launch;
    rmSync(this.#gate, { recursive: true });
    mkdirSync(this.#gate);
    const log = openSync(this.logFile, "a");
    const words = [...nodeOptions, this.program, "serve", ...flags, ...moreFlags];
    const [command = "", ...before] = [...launcher, process.execPath];
    const child = spawn(command, [...before, ...words], {
      env: {
        HOME: directory,
        LOCKD_CONFIG_DIR: directory,
        LOCKD_CACHE_DIR: path.join(directory, "cache"),
        // Only the compiled code is shared, which halves the CPU time of a start.
        XDG_CACHE_HOME: process.env.XDG_CACHE_HOME,
        ...env,
      },
      stdio: ["ignore", log, log],
    });
    closeSync(log);
    const { pid } = child;
    if (pid === undefined) throw new Error(`${this.name} could not be started`);
    pids.add(pid);
    updateReaper();
    this.#child = child;
    this.state = "running";
    this.#ended = once(child, "exit").then(([code, signal]) => {
      pids.delete(pid);
      updateReaper();
      if (this.state !== "down") {
        const lastLines = this.log().trimEnd().split("\n").slice(-5).join("\n");
        // A server refuses to start while its store is silent, as Azurite can be on a busy machine.
        const isSilent = /^lockd: store_unusable: .* did not (answer|respond) within/m.test(
          lastLines,
        );
        const message = `${this.name} ended by itself with ${code ?? signal}:\n${lastLines}`;
        this.crash = new Error(message, isSilent ? { cause: waitFailure("the store") } : {});
      }
      this.#child = undefined;
      this.state = "down";
    });
  }

  /** `kill -9`. Resolves when the process has ended. */
  kill(): Promise<void> {
    return this.#end("SIGKILL");
  }

  /** A clean stop. */
  stop(): Promise<void> {
    this.thaw();
    return this.#end("SIGTERM");
  }

  freeze(): void {
    if (this.state === "running" && this.#child?.kill("SIGSTOP")) this.state = "frozen";
  }

  thaw(): void {
    if (this.state === "frozen" && this.#child?.kill("SIGCONT")) this.state = "running";
  }

  /** Makes it wait after it has decided this transaction, before it sends the outcome to others. */
  closeGate(txnId: string): void {
    writeFileSync(path.join(this.#gate, `${txnId}.hold`), "");
  }

  isAtGate(txnId: string): boolean {
    return existsSync(path.join(this.#gate, `${txnId}.reached`));
  }

  openGate(txnId: string): void {
    rmSync(path.join(this.#gate, `${txnId}.hold`), { force: true });
  }

  async #end(signal: NodeJS.Signals): Promise<void> {
    this.state = "down";
    this.#child?.kill(signal);
    await this.#ended;
  }
}
