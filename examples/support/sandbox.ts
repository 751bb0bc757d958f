/**
 * What the examples share: a temporary directory, programs to start and to kill, and checks of the
 * result.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { LockdError } from "lockd";

export const lockdProgram = path.join(import.meta.dirname, "../../bin/lockd.js");

/** No step of an example takes longer, also on a machine under full load. */
const stepMsMax = 60_000;

/**
 * Registers a resource to be closed when the example ends, however it ends; the last one is closed
 * first.
 */
export type Use = <T extends { close(): unknown }>(resource: T) => T;

/** Runs the example in a fresh directory; ends with 1 and says why when something is wrong. */
export async function inSandbox(
  run: (directory: string, use: Use) => Promise<void>,
): Promise<void> {
  const directory = await mkdtemp(path.join(tmpdir(), "lockd-example-"));
  const used: { close(): unknown }[] = [];
  const use: Use = (resource) => {
    used.unshift(resource);
    return resource;
  };
  try {
    await run(directory, use);
    console.log("ok");
  } catch (error) {
    console.error(error);
    process.exitCode = 1;
  } finally {
    for (const resource of used) await resource.close();
    await rm(directory, { recursive: true, force: true, maxRetries: 5 });
  }
}

export function check(holds: boolean, sentence: string): void {
  if (!holds) throw new Error(`this should hold, and does not: ${sentence}`);
  console.log(`checked: ${sentence}`);
}

type Seen<T> = T | undefined | false;

/** Polls until other programs have made `condition` true. */
export async function until<T>(
  what: string,
  condition: () => Seen<T> | Promise<Seen<T>>,
): Promise<T> {
  const from = performance.now();
  for (;;) {
    const found = await condition();
    if (found !== undefined && found !== false) return found;
    if (performance.now() - from > stepMsMax) throw new Error(`waited in vain: ${what}`);
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}

/** As `until`, while a server may still be starting. */
export function untilReachable<T>(what: string, condition: () => Promise<T | undefined | false>) {
  let cause: LockdError | undefined;
  const failed = (error: unknown): undefined => {
    if (!(error instanceof LockdError)) throw error;
    cause = error;
  };
  return until(what, () => condition().catch(failed)).catch((error: Error) => {
    throw Object.assign(error, cause && { cause });
  });
}

/** A program of the example as a process of its own; its output is shown. */
export class Program {
  readonly #child: ChildProcess;
  readonly #ended: Promise<unknown>;
  #output = "";

  constructor(file: string, words: readonly string[], env: NodeJS.ProcessEnv = {}) {
    const child = spawn(process.execPath, [file, ...words], {
      env: { ...process.env, ...env },
      stdio: ["ignore", "pipe", "inherit"],
    });
    child.stdout.on("data", (chunk: Buffer) => {
      this.#output += chunk.toString();
      process.stdout.write(chunk);
    });
    this.#child = child;
    this.#ended = once(child, "close");
  }

  get output(): string {
    return this.#output;
  }

  send(signal: NodeJS.Signals): void {
    this.#child.kill(signal);
  }

  /** The exit code, or the signal that ended it. */
  async end(): Promise<number | NodeJS.Signals | null> {
    await Promise.race([
      this.#ended,
      new Promise((_, reject) => {
        setTimeout(() => reject(new Error("a program does not end")), stepMsMax).unref();
      }),
    ]);
    return this.#child.exitCode ?? this.#child.signalCode;
  }

  /** Whatever happened: nothing of an example is left running. */
  async close(): Promise<void> {
    if (this.#child.exitCode === null && this.#child.signalCode === null) this.send("SIGKILL");
    await this.#ended;
  }
}
