/** The runner's end of the watchdog process, whose own code is in `watchdog-main.ts`. */
import { type ChildProcess, spawn } from "node:child_process";
import { existsSync } from "node:fs";
import type { Socket } from "node:net";
import { fileURLToPath } from "node:url";
import { LockdError } from "../../api/errors.ts";
import type { LeaseAddress } from "../../api/keys.ts";
import type { LeaseClock } from "../../platform/lease-clock.ts";
import { isIgnored } from "../process/inherited.ts";
import { type ChildScope, runLeasesVariable } from "../process/process-tree.ts";
import type { SharedGroup } from "../process/shared-group.ts";
import { endingSignals } from "../process/signals.ts";
import type { OnIsland } from "../txn/keys-file.ts";

/** How often a watchdog that has exited is replaced. After that, the commands are stopped. */
const replacementsMax = 3;

/** Milliseconds to wait for an answer. A watchdog may still be starting on a busy machine. */
const answerMsMax = 10_000;

/** What the watchdog knows of a lease; later lines override earlier ones. */
export interface SupervisedLease {
  readonly leaseId: string;
  readonly scope: ChildScope;
  readonly sharedGroup?: SharedGroup | undefined;
  /** Milliseconds between SIGTERM and SIGKILL after the runner has died. */
  readonly graceMs: number;
  /** The id of the command's first process. */
  readonly pid?: number;
  /** Everything under the lease is killed at this time of the lease clock. */
  readonly killAt?: number;
  /** How the lease is renewed if the runner has died and the command cannot be killed. */
  readonly keeping?: OrphanRenewals;
}

/** One line to the watchdog, as JSON. */
export interface WatchdogMessage extends Partial<SupervisedLease> {
  readonly leaseId: string;
  /** Lets the watchdog's lease clock read the same as ours. */
  readonly sleptMs: number;
  /** The command has ended: stop watching the lease. */
  readonly isOver?: boolean;
}

export interface LeaseWatch {
  update(changes: Partial<SupervisedLease>): void;
  done(): void;
}

/** The watchdog's program: beside this file in the sources, at the top of the built bundle. */
function programPath(): string {
  const candidates = ["./watchdog-main.ts", "./watchdog-main.cjs", "../watchdog-main.cjs"];
  const found = candidates
    .map((candidate) => fileURLToPath(new URL(candidate, import.meta.url)))
    .find((file) => existsSync(file));
  if (found === undefined) throw startError("its program is missing from this installation");
  return found;
}

function startError(reason: string): LockdError {
  const rest = "without it the command is not run";
  return new LockdError("internal", `the watchdog cannot be started: ${reason}; ${rest}`);
}

/** Starts a watchdog process, and replaces it if it exits. It watches any number of leases. */
export class Watchdog {
  readonly #clock: LeaseClock;
  readonly #watched = new Map<string, { lease: SupervisedLease; readonly onLost: () => void }>();
  /** The calls of `catchUp` that have no answer yet, oldest first. */
  readonly #questions: { readonly at: number; readonly answer: () => void }[] = [];
  #process: ChildProcess;
  #signals = 0;
  #replacements = 0;
  #closed = false;
  #lost = false;

  /** @throws LockdError when the process cannot be started */
  constructor(clock: LeaseClock) {
    this.#clock = clock;
    this.#process = this.#start();
    if (this.#process.pid !== undefined) return;
    this.#closed = true;
    throw startError("no process could be created");
  }

  /**
   * Starts watching the processes under this lease. `onLost` is called if the watchdog keeps
   * exiting and is not replaced any more.
   * @throws LockdError if that has happened already
   */
  watch(lease: SupervisedLease, onLost: () => void): LeaseWatch {
    if (this.#lost) throw startError("it keeps exiting");
    const { leaseId } = lease;
    const watched = { lease, onLost };
    this.#watched.set(leaseId, watched);
    this.#write(lease);
    return {
      update: (changes) => {
        watched.lease = { ...watched.lease, ...changes };
        this.#write({ leaseId, ...changes });
      },
      done: () => {
        this.#watched.delete(leaseId);
        this.#write({ leaseId, isOver: true });
      },
    };
  }

  /** How many ending signals the watchdog is known to have got, except those that we ignore. */
  get signals(): number {
    return this.#signals;
  }

  /** Waits until `signals` includes all that were sent so far. @returns false without an answer */
  async catchUp(): Promise<boolean> {
    const at = performance.now();
    // A watchdog that hangs delays one job, and not every job.
    if (this.#lost || at - (this.#questions[0]?.at ?? at) >= answerMsMax) return false;
    this.#process.kill("SIGCONT");
    this.#process.stdin?.write("\n");
    const { promise, resolve } = Promise.withResolvers<boolean>();
    this.#questions.push({ at, answer: () => resolve(true) });
    const timer = setTimeout(resolve, answerMsMax, false);
    return await promise.finally(() => clearTimeout(timer));
  }

  /** The watchdog exits once all its watches are done. */
  close(): void {
    this.#closed = true;
    this.#process.stdin?.end();
    // After a short command the watchdog is still starting, which would cost a third of the run's
    // CPU time.
    if (this.#watched.size === 0) this.#process.kill("SIGKILL");
  }

  #write(changes: Omit<WatchdogMessage, "sleptMs">): void {
    const { sleptMs } = this.#clock;
    this.#process.stdin?.write(`${JSON.stringify({ ...changes, sleptMs })}\n`);
  }

  #start(): ChildProcess {
    const watchdog = spawn(process.execPath, ["--no-warnings", programPath()], {
      stdio: ["pipe", "pipe", "ignore"],
      // A session of its own: neither Ctrl-C nor Ctrl-Z of our terminal reaches it.
      detached: true,
      env: {},
    });
    watchdog.stdin?.on("error", () => {});
    watchdog.on("error", () => this.#replace());
    watchdog.on("close", (_code, signal) => this.#replace(signal));
    const output = watchdog.stdout as Socket | undefined;
    output?.on("error", () => {}).unref();
    // Each line is written whole, and is too short to be split.
    output?.on("data", (lines: Buffer) => {
      for (const line of String(lines).split("\n").slice(0, -1)) {
        if (line === "") this.#questions.shift()?.answer();
        else if (!isIgnored(line as NodeJS.Signals)) this.#signals += 1;
      }
    });
    watchdog.unref();
    return watchdog;
  }

  /** Replaces a watchdog that exited unexpectedly. */
  #replace(signal: NodeJS.Signals | null = null): void {
    for (const { answer } of this.#questions.splice(0)) answer();
    if (this.#closed || this.#lost) return;
    // A watchdog dies of an ending signal only while it starts, and through no fault of its own.
    if (signal === null || !endingSignals.includes(signal)) this.#replacements += 1;
    else if (!isIgnored(signal)) this.#signals += 1;
    try {
      if (this.#replacements > replacementsMax) throw startError("it keeps exiting");
      this.#process = this.#start();
      for (const { lease } of this.#watched.values()) this.#write(lease);
    } catch {
      this.#lost = true;
      for (const { onLost } of this.#watched.values()) onLost();
    }
  }
}

/** How the leases are renewed when `lockd run` itself is gone. */
export interface OrphanRenewals {
  /** A command line for each lease. */
  readonly commands: readonly (readonly string[])[];
  /** Milliseconds between renewals. Each is a new process, so they end with the watchdog. */
  readonly everyMs: number;
  readonly env: NodeJS.ProcessEnv;
}

/**
 * Variables by which `lockd` finds its configuration, store and server. Only these are sent: a
 * whole environment may overflow the pipe while the watchdog is still starting.
 */
const connectionVariables =
  /^((LOCKD|XDG|AWS|AZURE|IDENTITY|MSI|IMDS|SSL_CERT)_.*|PG[A-Z_]+|NODE_EXTRA_CA_CERTS)$/;
const pathNames = /^(HOME|PATH|TMPDIR)$/;
const proxyNames = /^(https?|all|no)_proxy$/i;

function islandFlags(island: OnIsland["island"]): string[] {
  if (island === undefined) return [];
  const { server, store, bundle } = island;
  const target = server === undefined ? ["--inline", `--store=${store}`] : [`--server=${server}`];
  return bundle === undefined ? target : [...target, `--bundle=${bundle}`];
}

/** `env` is that of the command, which says how to reach the store or server. */
export function orphanRenewalsOf(
  leases: readonly (LeaseAddress & OnIsland)[],
  ttlSeconds: number,
  env: NodeJS.ProcessEnv,
): OrphanRenewals {
  const keepAlive = [process.execPath, process.argv[1] ?? "", "keepalive", `--ttl=${ttlSeconds}s`];
  // Drop the command's mark, or the renewals would be killed along with the command.
  const connecting = Object.entries(env).filter(
    ([name]) =>
      [connectionVariables, pathNames, proxyNames].some((names) => names.test(name)) &&
      name !== runLeasesVariable,
  );
  return {
    commands: leases.map(({ namespace, key, leaseId, fencingToken, txnId, island }) => [
      ...keepAlive,
      ...islandFlags(island),
      `--key=${key}`,
      `--namespace=${namespace}`,
      `--lease=${leaseId}`,
      `--fencing-token=${fencingToken}`,
      `--txn-id=${txnId}`,
    ]),
    everyMs: Math.max(1, Math.floor(ttlSeconds / 3)) * 1_000,
    env: Object.fromEntries(connecting),
  };
}
