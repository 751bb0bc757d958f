/**
 * The watchdog of `lockd run` and `lockd work`. It is a separate process in its own session, so it
 * keeps running when they are stopped, blocked or killed. It reads lease deadlines from standard
 * input (see `watchdog.ts`) and kills the processes under a lease that is not renewed in time.
 *
 * If the input ends while leases remain, the parent has died and nobody renews them. Their commands
 * get SIGTERM at once and SIGKILL after their grace period, or at their deadline if that is
 * earlier. If a command survives that, its lease is renewed for as long as it lives. The watchdog
 * exits when its input has ended and no lease remains.
 *
 * On standard output it writes a line with the name of each signal that it gets, and answers an
 * empty line with an empty line.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { createReadStream, createWriteStream } from "node:fs";
import { Socket } from "node:net";
import type { Readable } from "node:stream";
import { parentPort } from "node:worker_threads";
import { exitCodes } from "../../api/error-registry.ts";
import { LeaseClock } from "../../platform/lease-clock.ts";
import type { ProcessEntry } from "../process/process-entry.ts";
import { processTable, startTimeOf } from "../process/process-table.ts";
import {
  groupsAmong,
  isForeign,
  killTree,
  type ProcessTree,
  processesOf,
  sendTo,
  terminateTree,
} from "../process/process-tree.ts";
import { DeadlineThread, pauseAtDeadlines, pollMs } from "./deadline-thread.ts";
import type { OrphanRenewals, SupervisedLease, WatchdogMessage } from "./watchdog.ts";

/** Milliseconds between checks whether an unkillable command is still alive. */
const survivorPollMs = 1_000;

/**
 * Kills before the watchdog gives up. A process that survives ten seconds of SIGKILL will survive
 * more.
 */
const killsMax = 40;

/** Milliseconds before a renewal is tried again by a new process. */
const retryMs = 1_000;

/**
 * Renews the leases of a command that outlives `lockd run` because it cannot be killed (it belongs
 * to another user, say): the watchdog has no store and no server, so `lockd keepalive` does it.
 */
class OrphanKeeper {
  readonly #children = new Set<ChildProcess>();
  #isOver = false;

  constructor(renewals: OrphanRenewals) {
    for (const command of renewals.commands) this.#start(command, renewals);
  }

  stop(): void {
    this.#isOver = true;
    for (const child of this.#children) child.kill("SIGTERM");
  }

  #start(command: readonly string[], renewals: OrphanRenewals): void {
    if (this.#isOver) return;
    const [file = "", ...args] = command;
    const startedMs = clock.nowMs();
    const child = spawn(file, args, { env: renewals.env, stdio: "ignore" });
    this.#children.add(child);
    child.on("error", () => {});
    child.on("close", (code) => {
      this.#children.delete(child);
      if (this.#isOver || code === exitCodes.leaseLost) return;
      // On a busy machine, starting a process may take most of the interval.
      const pauseMs = code === 0 ? startedMs + renewals.everyMs - clock.nowMs() : retryMs;
      setTimeout(() => this.#start(command, renewals), Math.max(0, pauseMs));
    });
  }
}

const clock = new LeaseClock();
const deadlineThread = new DeadlineThread(clock, process.argv[1] ?? "");
const leases = new Map<string, WatchedLease>();

class WatchedLease {
  /** The process groups that the thread pauses at the deadline. */
  readonly #groups = new Set<number>();
  #lease: SupervisedLease;
  #tree: ProcessTree;
  #kills = 0;
  #isOrphan = false;
  #timer: NodeJS.Timeout | undefined;
  #keeper: OrphanKeeper | undefined;

  constructor(lease: SupervisedLease) {
    this.#lease = lease;
    const { leaseId, scope, sharedGroup } = lease;
    const isOverdue = () => clock.nowMs() >= (this.#lease.killAt ?? Number.POSITIVE_INFINITY);
    this.#tree = { leaseId, scope, sharedGroup, pid: undefined, seen: new Map(), isOverdue };
  }

  receive(message: Partial<SupervisedLease>): void {
    this.#update(message);
    const { pid } = message;
    if (pid !== undefined) this.#tree = { ...this.#tree, pid, startTime: startTimeOf(pid) };
    // Start over, even if killing was given up.
    this.#kills = 0;
    this.#poll();
  }

  forget(): void {
    clearTimeout(this.#timer);
    const { leaseId } = this.#lease;
    leases.delete(leaseId);
    for (const group of this.#groups) deadlineThread.delete(`${leaseId}/${group}`);
  }

  addGroups(table: readonly ProcessEntry[]): void {
    const known = this.#groups.size;
    for (const group of groupsAmong(table, this.#tree)) this.#groups.add(group);
    if (this.#groups.size > known) this.#sendDeadlines();
  }

  /** Called when the parent has died. */
  orphan(): void {
    this.#isOrphan = true;
    findGroups();
    if (processesOf(this.#tree).some(isForeign)) this.#renewLease();
    // From now on, new orphans in that group may come from the next commands of lockd's caller.
    this.#tree = { ...this.#tree, sharedGroup: undefined };
    const { pid, scope } = this.#tree;
    if (pid !== undefined && scope === "group") terminateTree(this.#tree);
    else {
      // The child's id has not arrived, or the child may have exited: only its mark finds all.
      for (const entry of processesOf(this.#tree).toReversed()) {
        sendTo(entry.pid, "SIGTERM");
        sendTo(entry.pid, "SIGCONT");
      }
    }
    const { killAt = Number.POSITIVE_INFINITY, graceMs } = this.#lease;
    this.#update({ killAt: Math.min(killAt, clock.nowMs() + graceMs) });
    this.#poll();
  }

  #update(changes: Partial<SupervisedLease>): void {
    this.#lease = { ...this.#lease, ...changes };
    this.#sendDeadlines();
  }

  #sendDeadlines(): void {
    const { leaseId, scope, pid, killAt } = this.#lease;
    if (scope !== "group" || pid === undefined || killAt === undefined) return;
    this.#groups.add(pid);
    for (const group of this.#groups) deadlineThread.set(`${leaseId}/${group}`, { group, killAt });
  }

  #poll(): void {
    clearTimeout(this.#timer);
    const { killAt } = this.#lease;
    if (killAt === undefined) return;
    const leftMs = killAt - clock.nowMs();
    if (leftMs <= 0) this.#kill();
    if (this.#kills >= killsMax) return;
    const pauseMs = this.#kills > 1 && this.#keeper !== undefined ? survivorPollMs : pollMs;
    this.#timer = setTimeout(() => this.#poll(), leftMs <= 0 ? pauseMs : Math.min(leftMs, pollMs));
  }

  #renewLease(): void {
    const { keeping } = this.#lease;
    if (keeping !== undefined) this.#keeper ??= new OrphanKeeper(keeping);
  }

  #kill(): void {
    if (this.#kills === 0) findGroups();
    this.#kills += 1;
    killTree(this.#tree);
    // Keep watching while the parent lives: it may be paused just before starting the child.
    if (!this.#isOrphan) return;
    if (processesOf(this.#tree).length > 0) {
      if (this.#kills > 1) this.#renewLease();
      if (this.#keeper !== undefined) this.#kills = Math.min(this.#kills, killsMax - 1);
      if (this.#kills < killsMax) return;
    }
    this.#kills = killsMax;
    this.#keeper?.stop();
    this.forget();
    endWhenIdle();
  }
}

/**
 * Programs such as `timeout` begin a group of their own. Before the slow work on one command, a
 * single listing finds those groups for all commands.
 */
function findGroups(): void {
  if (!deadlineThread.isRunning) return;
  const table = processTable();
  for (const lease of leases.values()) lease.addGroups(table);
}

function receive({ sleptMs, isOver, ...message }: WatchdogMessage): void {
  clock.follow(sleptMs);
  const { leaseId } = message;
  // The first line about a lease has all required fields.
  const lease = leases.get(leaseId) ?? new WatchedLease(message as SupervisedLease);
  leases.set(leaseId, lease);
  if (isOver === true) lease.forget();
  else lease.receive(message);
}

/** Call only after the input has ended; until then another lease may arrive. */
function endWhenIdle(): void {
  if (leases.size === 0) process.exit(0);
}

function orphanAll(): void {
  for (const lease of leases.values()) lease.orphan();
  endWhenIdle();
}

function listen(): void {
  // In a sandbox that refuses calls on sockets, Node.js presents the input as empty.
  const input: Readable =
    process.stdin instanceof Socket ? process.stdin : createReadStream("", { fd: 0 });
  // Unlike `process.stdout`, this stream never blocks us while the parent is paused.
  const output = createWriteStream("", { fd: 1, autoClose: false }).on("error", () => {});
  let unfinished = "";
  input.setEncoding("utf8");
  input.on("data", (text: string) => {
    const lines = `${unfinished}${text}`.split("\n");
    unfinished = lines.pop() ?? "";
    for (const line of lines) {
      // A signal that came before the question may be handled only in the loop's next iteration.
      if (line === "") setImmediate(() => setImmediate(() => output.write("\n")));
      else receive(JSON.parse(line) as WatchdogMessage);
    }
  });
  input.on("end", orphanAll);
  input.on("error", orphanAll);
  for (const name of ["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT"]) {
    process.on(name, () => output.write(`${name}\n`));
  }
}

if (parentPort === null) listen();
else pauseAtDeadlines(parentPort, clock);
