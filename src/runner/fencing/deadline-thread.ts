/**
 * Pauses each command's process groups at its deadline, from a thread of the watchdog.
 *
 * Killing a command takes several listings of all processes, which block the watchdog's main
 * thread. With `ps`, or with many commands, a deadline would pass meanwhile. This thread lists
 * nothing. It only pauses, because parents must live until their children have been found.
 */
import { type MessagePort, Worker } from "node:worker_threads";
import { orUndefined } from "../../api/or-undefined.ts";
import type { LeaseClock } from "../../platform/lease-clock.ts";
import { exists, hasProc } from "../process/process-table.ts";
import { sendTo } from "../process/process-tree.ts";

/** Milliseconds between checks of the clock (the machine may have slept), and between signals. */
export const pollMs = 250;

export interface GroupDeadline {
  readonly group: number;
  readonly killAt: number;
}

interface ThreadMessage {
  /** Names one group of one lease. */
  readonly id: string;
  /** Undefined when the command has ended. */
  readonly deadline: GroupDeadline | undefined;
  readonly sleptMs: number;
}

/** The main thread's end. */
export class DeadlineThread {
  readonly #clock: LeaseClock;
  readonly #program: string;
  readonly #deadlines = new Map<string, GroupDeadline>();
  #thread: Worker | undefined;

  /** `program` calls `pauseAtDeadlines` when it runs as a thread. */
  constructor(clock: LeaseClock, program: string) {
    this.#clock = clock;
    this.#program = program;
  }

  get isRunning(): boolean {
    return this.#thread !== undefined;
  }

  set(id: string, deadline: GroupDeadline): void {
    this.#deadlines.set(id, deadline);
    if (this.#thread !== undefined) this.#send(id);
    // With /proc, a single command's group is killed before any listing, and needs no thread.
    else if (this.#deadlines.size > 1 || !hasProc()) this.#start();
  }

  delete(id: string): void {
    if (this.#deadlines.delete(id)) this.#send(id);
  }

  /** A thread that fails must not end the watchdog. The next deadline starts another one. */
  #start(): void {
    this.#thread = orUndefined(() => new Worker(this.#program));
    this.#thread?.on("error", () => {
      this.#thread = undefined;
    });
    for (const id of this.#deadlines.keys()) this.#send(id);
  }

  #send(id: string): void {
    const deadline = this.#deadlines.get(id);
    const { sleptMs } = this.#clock;
    this.#thread?.postMessage({ id, deadline, sleptMs } satisfies ThreadMessage);
  }
}

/** The thread's program. */
export function pauseAtDeadlines(port: MessagePort, clock: LeaseClock): void {
  const groups = new Map<string, WatchedGroup>();
  port.on("message", ({ id, deadline, sleptMs }: ThreadMessage) => {
    clock.follow(sleptMs);
    const group = groups.get(id) ?? new WatchedGroup(clock);
    group.watch(deadline);
    if (deadline === undefined) groups.delete(id);
    else groups.set(id, group);
  });
}

/** Keeps one process group paused while its deadline is in the past. */
export class WatchedGroup {
  readonly #clock: Pick<LeaseClock, "nowMs">;
  #timer: NodeJS.Timeout | undefined;
  #isPaused = false;
  /** Once a group is empty, another program may get its id. */
  #isGone = false;

  constructor(clock: Pick<LeaseClock, "nowMs">) {
    this.#clock = clock;
  }

  /** Replaces the deadline, or ends the watch. */
  watch(deadline: GroupDeadline | undefined): void {
    clearTimeout(this.#timer);
    if (deadline === undefined) return;
    this.#isGone ||= !exists(-deadline.group);
    if (this.#isGone) return;
    const leftMs = deadline.killAt - this.#clock.nowMs();
    const isOverdue = leftMs <= 0;
    if (isOverdue) sendTo(-deadline.group, "SIGSTOP");
    // The main thread may have been too busy to pass a renewal on.
    else if (this.#isPaused) sendTo(-deadline.group, "SIGCONT");
    this.#isPaused = isOverdue;
    const waitMs = isOverdue ? pollMs : Math.min(leftMs, pollMs);
    this.#timer = setTimeout(() => this.watch(deadline), waitMs);
  }
}
