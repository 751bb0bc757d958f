/** The server of a soak: a process of its own on a disk store, with short retentions. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import path from "node:path";

const program = path.join(import.meta.dirname, "../../bin/lockd.js");
const probe = path.join(import.meta.dirname, "memory-probe.ts");

/**
 * Machine code counts as heap, and V8 goes on compiling rarely used functions for more than an
 * hour. That growth is above the limit for leaks, so this server only interprets.
 */
const nodeFlags = [
  "--no-sparkplug",
  "--no-maglev",
  "--no-turbofan",
  "--expose-gc",
  "--no-warnings",
];

/** As `bin/lockd.js` sets it. Without it, V8's young generation grows, and resident memory too. */
const heapFlag = "--max-semi-space-size=16";

/** Milliseconds of idleness before the server sweeps, and between two sweeps. */
export const sweepGraceMs = 3_000;
export const sweepIntervalMs = 1_000;

/** Seconds of the longest lease it grants. */
export const maxTtlSeconds = 8;

export interface Memory {
  readonly heapUsed: number;
  readonly external: number;
  readonly rss: number;
}

export class SoakServer {
  readonly #child: ChildProcess;
  /** How the server exited, if it did so unexpectedly. */
  #ended: string | undefined;

  constructor(directory: string, port: number) {
    const settings = [
      "--store",
      `disk://${directory}`,
      "--listen",
      `127.0.0.1:${port}`,
      "--sweeper-interval",
      `${sweepIntervalMs}ms`,
      "--idle-sweep-grace",
      `${sweepGraceMs}ms`,
      "--idle-sweep-max-ops",
      "1000000",
      "--log-level",
      "error",
      "--default-ttl",
      "4s",
      "--max-ttl",
      `${maxTtlSeconds}s`,
    ];
    const args = [...nodeFlags, heapFlag, "--import", probe, program, "serve", ...settings];
    this.#child = spawn(process.execPath, args, {
      stdio: ["ignore", "inherit", "inherit", "ipc"],
      env: { ...process.env, LOCKD_TC_DECISION_RETENTION: "5s", LOCKD_TXN_REPLAY_INTERVAL: "1s" },
    });
    this.#child.on("exit", (code, signal) => {
      this.#ended = `code ${code}, signal ${signal}`;
    });
  }

  /** @throws when the server has died */
  async memory(): Promise<Memory> {
    if (this.#ended !== undefined) throw new Error(`the server ended by itself: ${this.#ended}`);
    const reply = once(this.#child, "message");
    this.#child.send("sample");
    const [memory] = (await reply) as [Memory];
    return memory;
  }

  /** @throws when it does not end cleanly */
  async stop(): Promise<void> {
    if (this.#ended !== undefined) throw new Error(`the server ended by itself: ${this.#ended}`);
    this.#child.kill("SIGTERM");
    const [code] = (await once(this.#child, "exit")) as [number | null];
    if (code !== 0) throw new Error(`the server ended with ${code}`);
  }

  kill(): void {
    if (this.#ended === undefined) this.#child.kill("SIGKILL");
  }
}
