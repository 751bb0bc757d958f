/** Machines on loopback for `tc init`, `tc join` and `connect`: each has a home and an address. */
import { mkdirSync, readdirSync, readFileSync } from "node:fs";
import path from "node:path";
import type { TestContext } from "vitest";
import { freePort } from "../../examples/support/free-port.ts";
import { until } from "../support/until.ts";
import { type ProcessResult, type RunningProcess, Sandbox } from "./sandbox.ts";

export class Machine {
  readonly home: string;
  readonly directory: string;
  readonly address: string;
  readonly url: string;
  readonly env: Readonly<Record<string, string>>;
  readonly #sandbox: Sandbox;
  #server: RunningProcess | undefined;

  constructor(sandbox: Sandbox, name: string, port: number, env: object) {
    this.#sandbox = sandbox;
    this.home = path.join(sandbox.directory, name);
    this.directory = path.join(this.home, ".lockd");
    this.address = `127.0.0.1:${port}`;
    this.url = `https://${this.address}`;
    // The machines share the compile cache of the real home, which saves most of their start.
    const cache = process.env.XDG_CACHE_HOME ?? path.join(process.env.HOME ?? "", ".cache");
    const own = { HOME: this.home, LOCKD_CONFIG_DIR: "", XDG_CACHE_HOME: cache };
    this.env = { ...sandbox.pathEnv(), ...own, ...env };
    mkdirSync(this.home);
  }

  run(words: readonly string[], options: { input?: string; env?: object } = {}) {
    return this.#sandbox.run(words, { ...options, env: { ...this.env, ...options.env } });
  }

  /** The standard output of a command that must succeed. */
  async output(...words: readonly string[]): Promise<string> {
    return succeeded(await this.run(words));
  }

  shell(line: string): Promise<ProcessResult> {
    return this.#sandbox.runProgram(["/bin/sh", "-c", line], { env: this.env });
  }

  async token(...words: readonly string[]): Promise<string> {
    return JSON.parse(await this.output("tc", "invite", ...words, "--json")).token;
  }

  /** Runs `tc init` or `tc join` on this machine's address, and returns what it reports. */
  async setUp(...words: readonly string[]) {
    const server = this.#start(["tc", ...words, "--listen", this.address, "--json"]);
    const printed = until(() => server.stdout().endsWith("\n") || server.child.exitCode !== null);
    await printed;
    return JSON.parse(server.stdout() || succeeded(await server.ended));
  }

  async serve(...flags: readonly string[]): Promise<void> {
    await this.#start(["serve", ...flags]).waitForStderr('"network":"tcp"');
  }

  /** Kills the server, and returns what it has printed. */
  async kill(signal: NodeJS.Signals = "SIGKILL"): Promise<ProcessResult | undefined> {
    this.#server?.child.kill(signal);
    return await this.#server?.ended;
  }

  /** The files at the top of the config directory, with their contents. */
  files(): Record<string, string> {
    const names = readdirSync(this.directory, { withFileTypes: true }).filter((one) =>
      one.isFile(),
    );
    const read = (name: string) => readFileSync(path.join(this.directory, name), "utf8");
    return Object.fromEntries(names.map(({ name }) => [name, read(name)]));
  }

  #start(words: readonly string[]): RunningProcess {
    this.#server = this.#sandbox.start(words, { env: this.env });
    return this.#server;
  }
}

function succeeded({ code, stdout, stderr }: ProcessResult): string {
  if (code !== 0) throw new Error(`exit code ${code}:\n${stdout}${stderr}`);
  return stdout;
}

/** The machines' addresses are in the order of their names. They share a working directory. */
export async function machinesOf<const Name extends string>(
  context: TestContext,
  names: readonly Name[],
  env: object = {},
) {
  const sandbox = new Sandbox();
  const ports = new Set<number>();
  while (ports.size < names.length) ports.add(await freePort());
  const sorted = [...ports].sort();
  const all = names.map(
    (name, at) => [name, new Machine(sandbox, name, sorted[at] ?? 0, env)] as const,
  );
  context.onTestFinished(async () => {
    await Promise.all(all.map(([, machine]) => machine.kill()));
    sandbox.remove();
  });
  return { ...(Object.fromEntries(all) as Record<Name, Machine>), sandbox };
}
