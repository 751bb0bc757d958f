/** Runs the built program in a temporary directory, isolated from the user's settings. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { checkedScreen } from "../tui/support/checked-screen.ts";

const ofClone = path.join(import.meta.dirname, "../../bin/lockd.js");

export interface ProcessResult {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

export interface RunningProcess {
  readonly child: ChildProcess;
  readonly ended: Promise<ProcessResult>;
  /** Standard error so far. */
  readonly stderr: () => string;
  /** Standard output so far. */
  readonly stdout: () => string;
  /** Resolves when standard error holds the text; rejects when the process ends without it. */
  readonly waitForStderr: (text: string) => Promise<void>;
}

/** A directory with its own configuration and store, isolated from the user's environment. */
export class Sandbox {
  readonly directory = mkdtempSync(path.join(tmpdir(), "lockd-e2e-"));
  readonly env: NodeJS.ProcessEnv;
  readonly #program: string;

  /** @param program the `bin/lockd.js` to run */
  constructor(program = ofClone) {
    this.#program = program;
    if (!existsSync(path.join(program, "../../dist/launch.cjs"))) {
      throw new Error("run `npm run build` first: these tests use the built program");
    }
    // The built program chooses its compile cache itself, as it does for a user.
    const dropped = /^(LOCKD_|OTEL_|NODE_COMPILE_CACHE$)/;
    const own = Object.entries(process.env).filter(([name]) => !dropped.test(name));
    this.env = {
      ...Object.fromEntries(own),
      LOCKD_CONFIG_DIR: path.join(this.directory, "config"),
    };
  }

  /** For scripts: `$LOCKD update`. */
  get command(): string {
    return `${process.execPath} ${this.#program}`;
  }

  get storeUrl(): string {
    return `disk://${path.join(this.directory, "config", "store")}`;
  }

  start(words: readonly string[], options: { input?: string; env?: object } = {}): RunningProcess {
    return this.#spawn([process.execPath, this.#program, ...words], options);
  }

  /** Starts lockd through a wrapper program, for example to change its privileges. */
  startAs(
    by: readonly string[],
    words: readonly string[],
    options: { env?: object },
  ): RunningProcess {
    return this.#spawn([...by, process.execPath, this.#program, ...words], options);
  }

  /** Starts another program in this sandbox. */
  startProgram(words: readonly string[]): RunningProcess {
    return this.#spawn(words, {});
  }

  /** Runs another program in this sandbox. */
  runProgram(words: readonly string[], options: { env?: object } = {}): Promise<ProcessResult> {
    return this.#spawn(words, options).ended;
  }

  /** Runs a shell script with this `lockd` on its PATH; stops at the first failure. */
  runScript(script: string): Promise<ProcessResult> {
    const file = path.join(this.directory, "script.sh");
    writeFileSync(file, `set -e\n${script}`);
    return this.runProgram(["/bin/sh", file], { env: this.pathEnv() });
  }

  /** An environment with this `lockd` on the PATH. */
  pathEnv(): { readonly PATH: string } {
    const lockd = path.join(this.directory, "lockd");
    const started = `#!/bin/sh\nexec "${process.execPath}" "${this.#program}" "$@"\n`;
    if (!existsSync(lockd)) writeFileSync(lockd, started, { mode: 0o755 });
    return { PATH: `${this.directory}:${process.env.PATH ?? ""}` };
  }

  #spawn(words: readonly string[], options: { input?: string; env?: object }): RunningProcess {
    const [file = "", ...args] = words;
    const child = spawn(file, args, {
      cwd: this.directory,
      env: { ...this.env, ...options.env },
      stdio: ["pipe", "pipe", "pipe"],
    });
    let stdout = "";
    let stderr = "";
    child.stdout.on("data", (chunk: Buffer) => {
      stdout += chunk.toString();
    });
    child.stderr.on("data", (chunk: Buffer) => {
      stderr += chunk.toString();
    });
    child.stdin.on("error", () => {});
    child.stdin.end(options.input ?? "");
    const ended = once(child, "close").then(([code]) => ({
      code: code as number | null,
      stdout,
      stderr,
    }));
    const waitForStderr = (text: string): Promise<void> =>
      new Promise((resolve, reject) => {
        const check = (): void => {
          if (stderr.includes(text)) resolve();
        };
        child.stderr.on("data", check);
        check();
        void ended.then(() => reject(new Error(`ended without "${text}":\n${stderr}`)));
      });
    return { child, ended, waitForStderr, stderr: () => stderr, stdout: () => stdout };
  }

  run(
    words: readonly string[],
    options: { input?: string; env?: object } = {},
  ): Promise<ProcessResult> {
    const { ended } = this.start(words, options);
    if (words[0] !== "tui") return ended;
    return ended.then((result) => ({ ...result, stdout: checkedScreen(result.stdout) }));
  }

  /** Acquires a key, by default with a long TTL, and returns the exported variables. */
  async acquire(words: readonly string[]): Promise<NodeJS.ProcessEnv> {
    const ttl = words.includes("--ttl") ? [] : ["--ttl", "10m"];
    const { stdout } = await this.run(["acquire", ...words, ...ttl]);
    const pairs = [...stdout.matchAll(/^export ([A-Z_]+)="(.*)"$/gm)];
    return Object.fromEntries(pairs.map(([, name = "", value]) => [name, value]));
  }

  /** Starts a server on this sandbox's store; `url` is where it listens on TCP. */
  async serve(words: readonly string[] = []): Promise<RunningProcess & { readonly url: string }> {
    const all = ["serve", "--store", this.storeUrl, "--listen", "127.0.0.1:0", ...words];
    const started = this.start(all);
    await started.waitForStderr('"network":"unix"');
    const url = /"address":"(http:[^"]+)"/.exec(started.stderr())?.[1] ?? "";
    return { ...started, url };
  }

  remove(): void {
    rmSync(this.directory, { recursive: true, force: true });
  }
}
