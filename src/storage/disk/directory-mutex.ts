/**
 * A second mutex around what SQLite's locks protect: a write, and the opening and closing of the
 * database. Another thread of a program may drop those locks in the middle of a commit
 * (`own-locks.ts`), and a second writer would then overwrite that commit in the WAL.
 *
 * The mutex is a name in Linux's abstract namespace of sockets. No file stands for it, and the
 * kernel frees it with its process. It covers only one network namespace, and any user can bind the
 * name, so it never replaces SQLite's locks: a process that has waited long goes on without it.
 */
import { randomUUID } from "node:crypto";
import { statSync } from "node:fs";
import { createServer, type Server } from "node:net";
import { orUndefined } from "../../api/or-undefined.ts";
import { busyMsMax } from "../../platform/files/sqlite-failure.ts";
import { sleepSync } from "../../platform/sleep-sync.ts";
import { StoreFailure } from "../../ports/store.ts";

interface Patience {
  /** How long one attempt may block the thread. */
  readonly blockMs: number;
  /** For how long attempts fail before `work` runs without the mutex. */
  readonly waitMsMax: number;
}

const patienceFor = {
  /** Longer than a slow sync, but leaves time to find out what SQLite says. */
  write: { blockMs: 0, waitMsMax: busyMsMax / 2 },
  /** A command that only reads must get past a writer that is always busy, or stopped. */
  open: { blockMs: 10, waitMsMax: 1_000 },
  close: { blockMs: 0, waitMsMax: Number.POSITIVE_INFINITY },
} satisfies Record<string, Patience>;

/** The pause between two polls; about that between two commits of a busy process. */
const pollMs = 0.1;

/** A wait ends when no attempt has been made for this long. */
const forgetMs = 2_000;

/** The names that this thread holds, and those that it has been waiting for. */
const held = new Set<string>();
const waits = new Map<string, { readonly firstMs: number; readonly lastMs: number }>();

export class DirectoryMutex {
  readonly #directory: string;
  readonly #name: string;

  /** @throws file system errors */
  constructor(directory: string) {
    const { dev, ino } = statSync(directory, { bigint: true });
    this.#directory = directory;
    this.#name = `lockd-${dev}-${ino}`;
  }

  /**
   * Holds the mutex until `work` returns, not until its promise settles. Calls may be nested.
   * @throws StoreFailure "unavailable" while another process or thread holds it
   */
  run<T>(purpose: keyof typeof patienceFor, work: () => T): T {
    if (process.platform !== "linux" || held.has(this.#name)) return work();
    const socket = this.#take(patienceFor[purpose]);
    held.add(this.#name);
    try {
      return work();
    } finally {
      held.delete(this.#name);
      socket?.close();
    }
  }

  /** Undefined if the caller has to do without the mutex. */
  #take({ blockMs, waitMsMax }: Patience): Server | undefined {
    const startedMs = performance.now();
    for (;;) {
      const socket = bind(this.#name);
      if (socket !== undefined) {
        waits.delete(this.#name);
        return socket;
      }
      if (!waits.has(this.#name) && !canBind()) return undefined;
      if (this.#waitedMs() >= waitMsMax) return undefined;
      if (performance.now() - startedMs >= blockMs) {
        throw new StoreFailure("unavailable", `${this.#directory} is busy with other writes`);
      }
      sleepSync(pollMs);
    }
  }

  #waitedMs(): number {
    const lastMs = performance.now();
    const known = waits.get(this.#name);
    const firstMs =
      known !== undefined && lastMs - known.lastMs < forgetMs ? known.firstMs : lastMs;
    waits.set(this.#name, { firstMs, lastMs });
    return lastMs - firstMs;
  }
}

/** False in a sandbox that forbids such sockets. */
function canBind(): boolean {
  return bind(`lockd-${randomUUID()}`)?.close() !== undefined;
}

/** Binding and closing take effect at once; only their events come later. */
function bind(name: string): Server | undefined {
  const socket = createServer().on("error", () => {});
  // Without `exclusive`, a worker of node:cluster would ask its primary to listen.
  orUndefined(() => socket.listen({ path: `\0${name}`, exclusive: true }));
  return socket.listening ? socket : undefined;
}
