/** The child processes and the temporary directory of `lockd dev --islands`. */
import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, mkdtempSync, openSync, readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { failure } from "../../../../api/errors.ts";
import { orUndefined } from "../../../../api/or-undefined.ts";
import { reasonOf, UsageError } from "../../../../api/usage-error.ts";
import { asLines } from "../../../../cli/output/plain-text.ts";

/**
 * Each line of input lists the live children. The input ends when the parent exits, even by
 * kill -9. A child that is being killed may still create a file, hence the second `rm`.
 */
const cleanUpScript = `while read -r line; do pids=$line; done
[ -z "$pids" ] || kill -9 $pids
rm -rf "$1" || { sleep 1; rm -rf "$1"; }`;

export interface Child {
  readonly pid: number | undefined;
  /** The JSON document that it prints. Rejects with its last words if it ends without one. */
  readonly result: Promise<unknown>;
  /** Resolves once it has exited. */
  readonly ended: Promise<void>;
  /** Sends SIGKILL, and resolves once it has exited. */
  kill(): Promise<void>;
}

/** Runs lockd in subdirectories of a temporary directory. Neither outlives this process. */
export class DevProcesses {
  readonly directory: string;
  readonly #env: NodeJS.ProcessEnv;
  readonly #cleaner: ChildProcess;
  readonly #cleaned: Promise<void>;
  readonly #live = new Set<Child>();

  /** @throws UsageError if there is no usable directory for temporary files */
  constructor(env: NodeJS.ProcessEnv) {
    // The TMPDIR of macOS is so long that the dashboard would wrap the line to paste.
    const parent = process.platform === "darwin" ? "/tmp" : tmpdir();
    try {
      this.directory = mkdtempSync(path.resolve(parent, "lockd-dev-"));
    } catch (error) {
      throw new UsageError(`no temporary directory: ${reasonOf(error)}; set TMPDIR`, error);
    }
    const others = Object.entries(env).filter(([name]) => !isSetting(name));
    this.#env = Object.fromEntries(others);
    // In a session of its own, the cleaner is not hit by a signal to our process group.
    this.#cleaner = spawn("/bin/sh", ["-c", cleanUpScript, "sh", this.directory], {
      stdio: ["pipe", "ignore", "ignore"],
      detached: true,
      env: { PATH: `/usr/bin:/bin:${env.PATH ?? ""}` },
    });
    this.#cleaner.stdin?.on("error", () => {});
    this.#cleaned = endOf(this.#cleaner);
  }

  /** Starts `lockd ...words` with the config directory `name`; its stderr goes to `name.log`. */
  start(name: string, words: readonly string[], variables: NodeJS.ProcessEnv = {}): Child {
    if (this.#cleaner.stdin?.writableEnded) throw failure("dev_failed", "the cluster has stopped");
    const logFile = path.join(this.directory, `${name}.log`);
    const log = openSync(logFile, "a");
    const started = spawn(process.execPath, [process.argv[1] ?? "", ...words], {
      env: { ...this.#env, ...variables, LOCKD_CONFIG_DIR: path.join(this.directory, name) },
      stdio: ["ignore", "pipe", log],
      // Neither Ctrl-C nor Ctrl-Z of our terminal may reach a server.
      detached: true,
    });
    closeSync(log);
    const ended = endOf(started).then(() => {
      this.#live.delete(child);
      this.#sendPids();
    });
    const result = new Promise<unknown>((resolve, reject) => {
      let output = "";
      started.stdout?.setEncoding("utf8").on("data", (chunk: string) => {
        output += chunk;
        orUndefined(() => resolve(JSON.parse(output)));
      });
      const command = `lockd ${words.slice(0, 2).join(" ")}`;
      const fail = (): never => {
        const cause = started.signalCode ?? lastWords(logFile);
        throw failure("dev_failed", `${command} for ${name} has ended: ${cause}`);
      };
      ended.then(fail).catch(reject);
    });
    result.catch(() => {});
    const kill = (): Promise<void> => {
      started.kill("SIGKILL");
      return ended;
    };
    const child = { pid: started.pid, result, ended, kill };
    this.#live.add(child);
    this.#sendPids();
    return child;
  }

  /** Kills the children and removes the directory. */
  async close(): Promise<void> {
    const killed = [...this.#live].map((child) => child.kill());
    this.#live.clear();
    this.#sendPids();
    this.#cleaner.stdin?.end();
    await Promise.all([...killed, this.#cleaned]);
  }

  #sendPids(): void {
    const pids = [...this.#live].flatMap(({ pid }) => pid ?? []);
    if (this.#cleaner.stdin?.writable) this.#cleaner.stdin.write(asLines(pids.join(" ")));
  }
}

/** True for the variables by which the user configures lockd, except the place of its cache. */
export function isSetting(variable: string): boolean {
  return variable.startsWith("LOCKD_") && variable !== "LOCKD_CACHE_DIR";
}

function endOf(child: ChildProcess): Promise<void> {
  return new Promise((resolve) => child.on("close", () => resolve()).on("error", () => resolve()));
}

/** The last line of a log, without the advice that follows an error. */
function lastWords(logFile: string): string {
  const lines = readFileSync(logFile, "utf8").split("\n");
  return lines.findLast((line) => line !== "" && !line.startsWith("next:")) ?? "its log is empty";
}
