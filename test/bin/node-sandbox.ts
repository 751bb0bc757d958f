/**
 * A temporary directory with installed copies of the start script, and with real and fake Node.js
 * versions.
 */
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";

/** Stands in for the built program: reports on itself, exits as instructed, or counts signals. */
export const program = `
exports.launch = async ([what, value]) => {
  const { pid, execPath, execArgv, argv, env } = process;
  if (what === "exit") process.exitCode = Number(value);
  else if (what === "cat") process.stdout.write(require("node:fs").readFileSync(Number(value)));
  else if (what === "die") process.kill(pid, value);
  else if (what === "wait") {
    for (const name of (value ?? "").split(",").filter(Boolean))
      process.on(name, () => console.log(name));
    console.log("ready " + pid);
    await new Promise((resolve) => setTimeout(resolve, 60_000));
  } else console.log(JSON.stringify({ pid, execPath, execArgv, words: argv.slice(2), env }));
};
`;

/** Makes the Node.js that loads it look like one that is too old. */
const pretendOld = `
const versions = { ...process.versions, node: "20.20.2" };
Object.defineProperty(process, "versions", { value: versions });
Object.defineProperty(process, "version", { value: "v20.20.2" });
process.execPath = process.env.OLD_NODE;
`;

export interface StartOptions {
  /** The PATH, in addition to the tools that the start script needs. */
  readonly folders?: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  readonly input?: string;
}

export interface ProcessReport {
  readonly pid: number;
  readonly execPath: string;
  readonly execArgv: readonly string[];
  readonly words: readonly string[];
  readonly env: Readonly<Record<string, string>>;
}

export function whereIs(program: string): string {
  return spawnSync("/bin/sh", ["-c", `command -v ${program}`], { encoding: "utf8" }).stdout.trim();
}

export class NodeSandbox {
  readonly directory = realpathSync(mkdtempSync(path.join(tmpdir(), "lockd-start-")));
  readonly #started: ChildProcess[] = [];
  readonly #tools: string;

  constructor() {
    this.#tools = this.#folder("tools");
    for (const name of ["sh", "readlink", "grep", "base64", "sleep", "tar", "gzip"]) {
      symlinkSync(whereIs(name), path.join(this.#tools, name));
    }
    writeFileSync(path.join(this.directory, "old.cjs"), pretendOld);
  }

  /** Installs a copy of lockd in this folder; returns its start script. */
  install(folder: string): string {
    const root = path.join(this.directory, folder);
    cpSync(path.join(import.meta.dirname, "../../bin"), path.join(root, "bin"), {
      recursive: true,
    });
    mkdirSync(path.join(root, "dist"));
    writeFileSync(path.join(root, "dist/launch.cjs"), program);
    return path.join(root, "bin/lockd.js");
  }

  /** A folder with a `node` that logs each time it is asked for its version. */
  node(name: string, age: "old" | "new"): string {
    const folder = this.#folder(`${name}/bin`);
    const old = age === "old" ? `-r "${this.directory}/old.cjs"` : "";
    const logCheck = `echo ${name.replaceAll(/[^\w/]/g, "")} >>"${this.directory}/asked"`;
    const printVersion = age === "old" ? "echo v20.20.2; exit" : ":";
    const lines = [
      "#!/bin/sh",
      `if [ "$1" = --version ]; then ${logCheck}; ${printVersion}; fi`,
      `OLD_NODE=$0 exec "${process.execPath}" ${old} "$@"`,
    ];
    writeFileSync(path.join(folder, "node"), `${lines.join("\n")}\n`, { mode: 0o755 });
    return folder;
  }

  /** The real Node.js that runs the tests. */
  thisNode(name: string): string {
    const folder = this.#folder(`${name}/bin`);
    symlinkSync(process.execPath, path.join(folder, "node"));
    return folder;
  }

  /** The header file that comes with a Node.js. */
  header(folder: string, major: number): void {
    const headers = path.join(folder, "../include/node");
    mkdirSync(headers, { recursive: true });
    const lines = ["// Copyright", "", `#define NODE_MAJOR_VERSION ${major}`];
    const more = ["#define NODE_MINOR_VERSION 21", "#define NODE_PATCH_VERSION 0", ""];
    writeFileSync(path.join(headers, "node_version.h"), [...lines, ...more].join("\n"));
  }

  /** The names of the Node.js copies that were asked for their version, in order. */
  versionChecks(): readonly string[] {
    const file = path.join(this.directory, "asked");
    return existsSync(file) ? readFileSync(file, "utf8").trim().split("\n") : [];
  }

  /** Writes a shell script into a folder of the PATH. */
  program(folder: string, name: string, text: string): void {
    writeFileSync(path.join(folder, name), `#!/bin/sh\n${text}\n`, { mode: 0o755 });
  }

  run([file = "", ...words]: readonly string[], start: StartOptions = {}) {
    const options = {
      env: this.#environment(start),
      cwd: this.directory,
      input: start.input ?? "",
    };
    return spawnSync(file, words, { ...options, encoding: "utf8" });
  }

  /** The program's report on itself, and the process that was started. */
  report(
    command: readonly string[],
    start: StartOptions = {},
  ): ProcessReport & { readonly startedPid: number } {
    const { stdout, stderr, pid } = this.run(command, start);
    if (!stdout.startsWith("{")) throw new Error(`no report was printed: ${stdout}${stderr}`);
    return { ...(JSON.parse(stdout) as ProcessReport), startedPid: pid };
  }

  /** Started in a process group of its own, as by a shell with a terminal. */
  start([file = "", ...words]: readonly string[], start: StartOptions = {}) {
    const env = this.#environment(start);
    const child = spawn(file, words, { env, detached: true, stdio: ["ignore", "pipe", "pipe"] });
    this.#started.push(child);
    let output = "";
    for (const stream of [child.stdout, child.stderr]) {
      stream.on("data", (chunk: Buffer) => {
        output += chunk.toString();
      });
    }
    return { child, pid: child.pid ?? 0, output: () => output };
  }

  remove(): void {
    for (const { pid, exitCode, signalCode } of this.#started) {
      if (pid !== undefined && exitCode === null && signalCode === null) process.kill(-pid, 9);
    }
    rmSync(this.directory, { recursive: true, force: true });
  }

  /** Neither the home, the Homebrew nor the npm of this machine may supply a Node.js. */
  #environment({ folders = [], env = {} }: StartOptions): Record<string, string> {
    const usual = { HOME: this.directory, HOMEBREW_PREFIX: path.join(this.directory, "brew") };
    return { PATH: [...folders, this.#tools].join(":"), LOCKD_NO_DOWNLOAD: "1", ...usual, ...env };
  }

  #folder(name: string): string {
    const folder = path.join(this.directory, name);
    mkdirSync(folder, { recursive: true });
    return folder;
  }
}
