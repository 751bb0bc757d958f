/** The writers of the shared-log chaos test, and the ledger of the results that they report. */
import { type ChildProcess, execFile, fork } from "node:child_process";
import { once } from "node:events";
import path from "node:path";
import { program } from "./server-process.ts";

/** Acquire the key, add 1 to `count`, put the fencing token into a new field, release. */
export interface WriteRequest {
  readonly key: string;
  readonly field: string;
  readonly ttlMs: number;
}

export type WriteEvent =
  | { readonly kind: "granted"; readonly token: number }
  | { readonly kind: "read"; readonly count: number }
  | { readonly kind: "committed" }
  | { readonly kind: "failed"; readonly code: string; readonly message: string };

export interface Writer {
  /** Also the writer's access key id, by which the store tells its requests from others. */
  readonly name: string;
  /** The process that is running now. */
  readonly child: ChildProcess | undefined;
  /**
   * The last event is "committed" or "failed".
   * @throws when a process crashes
   */
  write(request: WriteRequest, onEvent: (event: WriteEvent) => void): Promise<void>;
}

export interface WriterOptions {
  readonly name: string;
  readonly url: string;
  readonly env: NodeJS.ProcessEnv;
}

const killed: WriteEvent = { kind: "failed", code: "killed", message: "" };

/** A program that keeps the library open, and is started again after a kill. */
export class LibraryWriter implements Writer {
  readonly name: string;
  child: ChildProcess | undefined;
  readonly #options: WriterOptions;

  constructor(options: WriterOptions) {
    this.name = options.name;
    this.#options = options;
  }

  async write(request: WriteRequest, onEvent: (event: WriteEvent) => void): Promise<void> {
    const { url, env } = this.#options;
    const worker = path.join(import.meta.dirname, "log-worker.ts");
    if (!this.child?.connected) this.child = fork(worker, [url], { env });
    const { child } = this;
    const ends = new AbortController();
    const handleMessage = (event: WriteEvent): void => {
      onEvent(event);
      if (event.kind === "committed" || event.kind === "failed") ends.abort();
    };
    // A send fails only if the process has been killed, which the exit event reports.
    child.on("message", handleMessage).send(request, () => {});
    const [code] = await once(child, "exit", ends).catch(() => [undefined]);
    child.off("message", handleMessage);
    if (code === null) onEvent(killed);
    else if (code !== undefined) throw new Error(`${this.name} ended with ${code}`);
  }
}

/** Three commands for each write, as a shell script would run them. */
export class CommandWriter implements Writer {
  readonly name: string;
  child: ChildProcess | undefined;
  readonly #options: WriterOptions;

  constructor(options: WriterOptions) {
    this.name = options.name;
    this.#options = options;
  }

  async write(
    { key, field, ttlMs }: WriteRequest,
    onEvent: (event: WriteEvent) => void,
  ): Promise<void> {
    const times = ["--ttl", `${ttlMs}ms`, "--block", `${ttlMs}ms`];
    const lease = await this.#run(["acquire", key, ...times], onEvent);
    if (lease === undefined) return;
    const token = Number(lease.fencing_token);
    onEvent({ kind: "granted", token });
    const held = ["-k", key, "--lease", lease.lease_id, "--txn-id", lease.txn_id].map(String);
    held.push("--fencing-token", String(token));
    if (!(await this.#run(["set", "/count++", `/${field}=${token}`, ...held], onEvent))) return;
    const result = await this.#run(["release", ...held], onEvent);
    if (result?.released === true) onEvent({ kind: "committed" });
    else if (result) onEvent({ kind: "failed", code: "not_released", message: "" });
  }

  /** What the command printed; undefined after it has failed. */
  #run(
    words: string[],
    onEvent: (event: WriteEvent) => void,
  ): Promise<Record<string, unknown> | undefined> {
    const { url, env } = this.#options;
    const args = [program, ...words, "--store", url, "--output", "json"];
    return new Promise((resolve) => {
      this.child = execFile(process.execPath, args, { env }, (error, stdout, stderr) => {
        if (error === null) return resolve(JSON.parse(stdout));
        const code = `exit_${error.code}`;
        onEvent(error.signal ? killed : { kind: "failed", code, message: stderr });
        resolve(undefined);
      });
    });
  }
}

/** Failures that no kill, pause or lost response may cause. */
const forbidden = /^(internal.*|store_(corrupt|failed|unusable)|invalid_.*|exit_(1|2|7|12))$/;

interface KeyLedger {
  readonly tokens: Set<number>;
  highest: number;
  /** Field and token of each acknowledged write. */
  readonly committed: Map<string, number>;
}

/** Unlike `Ledger`, accepts results in any order, because they come from many processes. */
export class WriteLedger {
  readonly violations: string[] = [];
  readonly failures = new Map<string, number>();
  readonly keys = new Map<string, KeyLedger>();
  acknowledged = 0;

  /** Call this before the request is sent: every result known by now must precede this write. */
  listener({ key, field }: WriteRequest): (event: WriteEvent) => void {
    const ledger = this.keys.get(key) ?? { tokens: new Set(), highest: 0, committed: new Map() };
    this.keys.set(key, ledger);
    const before = { token: ledger.highest, count: ledger.committed.size };
    const wrong = (text: string): void => void this.violations.push(`${key}, ${field}: ${text}`);
    let token = 0;
    return (event) => {
      if (event.kind === "granted") {
        token = event.token;
        if (token <= before.token) wrong(`token ${token} after ${before.token}`);
        if (ledger.tokens.has(token)) wrong(`token ${token} was granted twice`);
        ledger.tokens.add(token);
        ledger.highest = Math.max(ledger.highest, token);
      } else if (event.kind === "read") {
        if (event.count < before.count) wrong(`read ${event.count} of ${before.count} writes`);
      } else if (event.kind === "committed") {
        ledger.committed.set(field, token);
        this.acknowledged += 1;
      } else {
        this.failures.set(event.code, (this.failures.get(event.code) ?? 0) + 1);
        if (forbidden.test(event.code)) wrong(`${event.code}: ${event.message}`);
      }
    };
  }

  /** Compares a key's final state with the acknowledged writes. */
  check(key: string, { count = 0, ...fields }: Readonly<Record<string, number>>): void {
    const wrong = (text: string): void => void this.violations.push(`${key}: ${text}`);
    for (const [field, token] of this.keys.get(key)?.committed ?? []) {
      if (fields[field] !== token) wrong(`the write ${field} with token ${token} is lost`);
    }
    const writes = Object.keys(fields).length;
    if (count !== writes) wrong(`${writes} writes counted to ${count}`);
  }
}
