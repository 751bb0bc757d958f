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

/** Stands in for the built program: reports on itself, exits as instructed, or waits. */
const program = `
exports.launch = async ([what, value]) => {
  const { pid, execPath, execArgv, argv, env } = process;
  if (what === "exit") process.exitCode = Number(value);
  else if (what === "wait") {
    console.log("ready " + pid);
    await new Promise((resolve) => setTimeout(resolve, 60_000));
  } else console.log(JSON.stringify({ pid, execPath, execArgv, words: argv.slice(2), env }));
};
`;

/** Makes the Node.js that loads it look like one that is too old. */
export const pretendOld = `
const versions = { ...process.versions, node: "20.20.2" };
Object.defineProperty(process, "versions", { value: versions });
Object.defineProperty(process, "version", { value: "v20.20.2" });
`;

interface StartOptions {
  /** The PATH, in addition to the tools that the start script needs. */
  readonly folders?: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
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
    for (const name of ["sh", "readlink", "grep", "base64"]) {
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

  /** A folder with a `node` that tells its name in `STARTED_NODE`, and logs each version check. */
  node(name: string, age: "old" | "new"): string {
    const folder = this.#folder(`${name}/bin`);
    const old = age === "old" ? `-r "${this.directory}/old.cjs"` : "";
    const label = name.replaceAll(/[^\w/]/g, "");
    const logCheck = `echo ${label} >>"${this.directory}/asked"`;
    const printVersion = age === "old" ? "echo v20.20.2; exit" : ":";
    const lines = [
      "#!/bin/sh",
      `if [ "$1" = --version ]; then ${logCheck}; ${printVersion}; fi`,
      `STARTED_NODE=${label} exec "${process.execPath}" ${old} "$@"`,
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
    const options = { env: this.#environment(start), cwd: this.directory, input: "" };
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

  #environment({ folders = [], env = {} }: StartOptions): Record<string, string> {
    return { PATH: [...folders, this.#tools].join(":"), HOME: this.directory, ...env };
  }

  #folder(name: string): string {
    const folder = path.join(this.directory, name);
    mkdirSync(folder, { recursive: true });
    return folder;
  }
}
