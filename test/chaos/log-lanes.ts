/** The writers of the shared-log storm, and the book of what they were told. */
import { type ChildProcess, execFile, fork } from "node:child_process";
import { once } from "node:events";
import path from "node:path";
import { program } from "./storm-server.ts";

/** Acquire the key, add 1 to `count`, put the fencing token into a new field, release. */
export interface Order {
  readonly key: string;
  readonly field: string;
  readonly ttlMs: number;
}

export type Note =
  | { readonly kind: "granted"; readonly token: number }
  | { readonly kind: "read"; readonly count: number }
  | { readonly kind: "committed" }
  | { readonly kind: "failed"; readonly code: string; readonly message: string };

export interface Lane {
  /** Also its access key id, by which the store knows its requests. */
  readonly name: string;
  /** The process that is at work now. */
  readonly child: ChildProcess | undefined;
  /** Ends with the note "committed" or "failed". @throws when a process crashes */
  write(order: Order, hear: (note: Note) => void): Promise<void>;
}

export interface LanePlace {
  readonly name: string;
  readonly url: string;
  readonly env: NodeJS.ProcessEnv;
}

const killed: Note = { kind: "failed", code: "killed", message: "" };

/** A program that keeps the library open, and is started again after a kill. */
export class LibraryLane implements Lane {
  readonly name: string;
  child: ChildProcess | undefined;
  readonly #place: LanePlace;

  constructor(place: LanePlace) {
    this.name = place.name;
    this.#place = place;
  }

  async write(order: Order, hear: (note: Note) => void): Promise<void> {
    const { url, env } = this.#place;
    const worker = path.join(import.meta.dirname, "log-worker.ts");
    if (!this.child?.connected) this.child = fork(worker, [url], { env });
    const { child } = this;
    const ends = new AbortController();
    const onNote = (note: Note): void => {
      hear(note);
      if (note.kind === "committed" || note.kind === "failed") ends.abort();
    };
    // A send fails only if the process has been killed, which its exit tells.
    child.on("message", onNote).send(order, () => {});
    const [code] = await once(child, "exit", ends).catch(() => [undefined]);
    child.off("message", onNote);
    if (code === null) hear(killed);
    else if (code !== undefined) throw new Error(`${this.name} ended with ${code}`);
  }
}

/** Three commands for each write, as a shell script would run them. */
export class CommandLane implements Lane {
  readonly name: string;
  child: ChildProcess | undefined;
  readonly #place: LanePlace;

  constructor(place: LanePlace) {
    this.name = place.name;
    this.#place = place;
  }

  async write({ key, field, ttlMs }: Order, hear: (note: Note) => void): Promise<void> {
    const times = ["--ttl", `${ttlMs}ms`, "--block", `${ttlMs}ms`];
    const lease = await this.#run(["acquire", key, ...times], hear);
    if (lease === undefined) return;
    const token = Number(lease.fencing_token);
    hear({ kind: "granted", token });
    const held = ["-k", key, "--lease", lease.lease_id, "--txn-id", lease.txn_id].map(String);
    held.push("--fencing-token", String(token));
    if (!(await this.#run(["set", "/count++", `/${field}=${token}`, ...held], hear))) return;
    const answer = await this.#run(["release", ...held], hear);
    if (answer?.released === true) hear({ kind: "committed" });
    else if (answer) hear({ kind: "failed", code: "not_released", message: "" });
  }

  /** What the command printed; undefined after it has failed. */
  #run(words: string[], hear: (note: Note) => void): Promise<Record<string, unknown> | undefined> {
    const { url, env } = this.#place;
    const args = [program, ...words, "--store", url, "--output", "json"];
    return new Promise((resolve) => {
      this.child = execFile(process.execPath, args, { env }, (error, stdout, stderr) => {
        if (error === null) return resolve(JSON.parse(stdout));
        const code = `exit_${error.code}`;
        hear(error.signal ? killed : { kind: "failed", code, message: stderr });
        resolve(undefined);
      });
    });
  }
}

/** Failures that no kill, pause or lost answer may cause. */
const forbidden = /^(internal.*|store_(corrupt|failed|unusable)|invalid_.*|exit_(1|2|7|12))$/;

interface KeyBook {
  readonly tokens: Set<number>;
  highest: number;
  /** Field and token of each acknowledged write. */
  readonly committed: Map<string, number>;
}

/** Unlike the ledger, it expects answers in any order: they come from many processes. */
export class WriteBook {
  readonly violations: string[] = [];
  readonly failures = new Map<string, number>();
  readonly keys = new Map<string, KeyBook>();
  acknowledged = 0;

  /** To be called before the order is given: all that is known by now lies before it. */
  listener({ key, field }: Order): (note: Note) => void {
    const book = this.keys.get(key) ?? { tokens: new Set(), highest: 0, committed: new Map() };
    this.keys.set(key, book);
    const before = { token: book.highest, count: book.committed.size };
    const wrong = (text: string): void => void this.violations.push(`${key}, ${field}: ${text}`);
    let token = 0;
    return (note) => {
      if (note.kind === "granted") {
        token = note.token;
        if (token <= before.token) wrong(`token ${token} after ${before.token}`);
        if (book.tokens.has(token)) wrong(`token ${token} was granted twice`);
        book.tokens.add(token);
        book.highest = Math.max(book.highest, token);
      } else if (note.kind === "read") {
        if (note.count < before.count) wrong(`read ${note.count} of ${before.count} writes`);
      } else if (note.kind === "committed") {
        book.committed.set(field, token);
        this.acknowledged += 1;
      } else {
        this.failures.set(note.code, (this.failures.get(note.code) ?? 0) + 1);
        if (forbidden.test(note.code)) wrong(`${note.code}: ${note.message}`);
      }
    };
  }

  /** Compares a key's last state with the book. */
  check(key: string, { count = 0, ...fields }: Readonly<Record<string, number>>): void {
    const wrong = (text: string): void => void this.violations.push(`${key}: ${text}`);
    for (const [field, token] of this.keys.get(key)?.committed ?? []) {
      if (fields[field] !== token) wrong(`the write ${field} with token ${token} is lost`);
    }
    const writes = Object.keys(fields).length;
    if (count !== writes) wrong(`${writes} writes counted to ${count}`);
  }
}
