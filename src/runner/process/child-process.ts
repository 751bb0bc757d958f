/** Starts the command, passes signals on to it, and sees to what it leaves behind. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync } from "node:fs";
import { constants } from "node:os";
import type { Writable } from "node:stream";
import { setImmediate, setTimeout as sleep } from "node:timers/promises";
import { inheritedState, inheritedVariable } from "./inherited.ts";
import {
  type CutOff,
  isRequired,
  type Linger,
  leftoverText,
  lingeringText,
  overLingerText,
} from "./linger.ts";
import { reportLinger } from "./nested-linger.ts";
import type { ProcessEntry } from "./process-entry.ts";
import { hasProc, processTable, startTimeOf } from "./process-table.ts";
import {
  type ChildScope,
  daemons,
  isForeign,
  killTree,
  leftovers,
  type ProcessTree,
  processesOf,
  runLeasesVariable,
  sendTo,
  signalLeftovers,
  signalTree,
  strays,
  straysText,
  terminateTree,
} from "./process-tree.ts";
import { type SharedGroup, sharedGroupIn } from "./shared-group.ts";
import { duplicateMs, endingSignals } from "./signals.ts";
import { spawnArgumentsOf, startError } from "./spawn-arguments.ts";

/** Milliseconds after which processes that survive SIGKILL are reported. */
const goneMsMax = 1_000;

/** The shortest wait for leftovers, in milliseconds. It lets the rest of a pipeline exit. */
const leftoverMsMin = 50;

/** The pause between checks for leftovers is this fraction of the wait so far, up to a maximum. */
const leftoverPollFraction = 0.1;
const leftoverPollMsMax = 200;

/** Milliseconds after which a user at a terminal is told which leftovers lockd waits for. */
const silentMs = 1_000;

/** Milliseconds between checks for killed processes, before and after they are reported. */
const gonePollMs = 5;
const survivorPollMs = 500;

/** Forwarded to all of the command's processes, as a terminal would send them. */
const groupSignals: ReadonlySet<NodeJS.Signals> = new Set(["SIGINT", "SIGQUIT", "SIGTERM"]);

/** Not forwarded to a child in our process group: the terminal has sent them to it already. */
const terminalSignals: ReadonlySet<NodeJS.Signals> = new Set(["SIGINT", "SIGQUIT", "SIGWINCH"]);

export interface ChildOptions {
  readonly command: readonly string[];
  readonly env: NodeJS.ProcessEnv;
  readonly leaseId: string;
  readonly scope: ChildScope;
  readonly sharedGroup?: SharedGroup | undefined;
  readonly linger: Linger;
  /** See `ProcessTree.isOverdue`. */
  readonly isOverdue: () => boolean;
  /** File descriptor for its standard input. Default: our own. */
  readonly stdin?: number | undefined;
  /** The same for its standard error. */
  readonly stderr?: number | undefined;
  /** Called synchronously as soon as the process exists. */
  readonly onPid: (pid: number) => void;
}

/**
 * With a terminal, the child stays in our process group, so that it can use the terminal as if the
 * shell had started it. Otherwise it leads its own session and group. It also does where processes
 * cannot be listed, because only a group can be stopped there.
 */
export function childScope(
  say: (text: string) => void,
): Pick<ChildOptions, "scope" | "sharedGroup"> {
  try {
    closeSync(openSync("/dev/tty", "r+"));
  } catch {
    return { scope: "group" };
  }
  if (hasProc()) return { scope: "tree" };
  const sharedGroup = sharedGroupIn(processTable());
  if (sharedGroup !== undefined) return { scope: "tree", sharedGroup };
  say("ps does not work here, so the command runs in its own session, without /dev/tty");
  return { scope: "group" };
}

/** The environment for a child, marked with the lease ids by which its processes are found. */
export function markedEnvironment(
  env: NodeJS.ProcessEnv,
  leaseIds: readonly string[],
): NodeJS.ProcessEnv {
  // That variable describes our own start, not the child's.
  const { [inheritedVariable]: _inherited, ...others } = env;
  const outer = env[runLeasesVariable]?.split(":") ?? [];
  return { ...others, [runLeasesVariable]: [...new Set([...outer, ...leaseIds])].join(":") };
}

/** How to clean up after a command has exited. */
export interface CleanupOptions {
  /** Whether to wait for processes that cannot be killed. */
  readonly waits: () => boolean;
  readonly say: (text: string) => void;
  /** For warnings that `--quiet` must not suppress. */
  readonly warn: (text: string) => void;
  /** Called once with the daemons that were killed together with a command that was stopped. */
  readonly onDaemons: (daemons: readonly ProcessEntry[]) => void;
  readonly onSurvivors: (survivors: readonly ProcessEntry[]) => void;
}

/**
 * The command under the lease. Its modes come in this order, and some may be skipped:
 *
 * - `running`: its first process runs;
 * - `lingering`: that process has ended by itself, and its leftovers run on, unsignalled;
 * - `grace`: the processes that are left have been asked to stop;
 * - `killing`: whatever still runs is killed.
 */
export class RunningChild {
  /** Its exit code, or 128 + the number of the signal that ended it, as a shell would say. */
  readonly ended: Promise<number>;
  readonly #tree: ProcessTree & { readonly pid: number };
  readonly #linger: Linger;
  readonly #killedDaemons = new Map<number, ProcessEntry>();
  #mode: "running" | "lingering" | "grace" | "killing" = "running";
  /** When `lingering` or `grace` ends. */
  #waitUntil = Number.POSITIVE_INFINITY;
  /** The first signal that asked the command to end. */
  #firstSignal: { readonly name: NodeJS.Signals; readonly at: number } | undefined;
  #cutOff: CutOff | undefined;
  /** True once lockd itself stops the command. Its daemons are then killed too. */
  #isStopped = false;
  #hasExited = false;
  #isAbandoned = false;

  private constructor(
    child: ChildProcess,
    tree: ProcessTree & { readonly pid: number },
    linger: Linger,
  ) {
    this.#tree = tree;
    this.#linger = linger;
    this.ended = new Promise((resolve) => {
      child.on("exit", (code, signal) => {
        this.#hasExited = true;
        resolve(code ?? 128 + (signal === null ? 0 : constants.signals[signal]));
      });
    });
  }

  /** @throws command_not_started, command_not_executable */
  static async start(options: ChildOptions): Promise<RunningChild> {
    const { command, leaseId, scope, sharedGroup, onPid } = options;
    const { stdin = "inherit", stderr = "inherit" } = options;
    const gate = gateDescriptor();
    const { file, args, env } = spawnArgumentsOf(command, options.env, {
      ...inheritedState(),
      gate,
    });
    const stdio = [stdin, "inherit", stderr, ...openedDescriptors(gate)] as const;
    let child: ChildProcess;
    try {
      child = spawn(file, args, { stdio: [...stdio], detached: scope === "group", env });
    } catch (error) {
      throw startError(file, error);
    }
    const { pid } = child;
    if (pid === undefined) throw startError(file, (await once(child, "error"))[0]);
    onPid(pid);
    if (gate !== undefined) openGate(child.stdio[gate] as Writable);
    // Emitted when a signal cannot be delivered; only the exit matters here.
    child.on("error", () => {});
    const tree = {
      leaseId,
      scope,
      sharedGroup,
      pid,
      startTime: startTimeOf(pid),
      seen: new Map(),
      groups: new Set<number>(),
      isOverdue: options.isOverdue,
    };
    return new RunningChild(child, tree, options.linger);
  }

  /** Known after `cleanUp`. If it is set, the exit code does not show that the work is done. */
  get cutOff(): CutOff | undefined {
    return this.#cutOff;
  }

  /** True while leftovers run that count as part of the command. */
  get hasRequiredLeftovers(): boolean {
    return this.#mode === "lingering" && isRequired(this.#linger);
  }

  /** True once the command has exited by itself, and its leftovers cannot change its outcome. */
  get isFinished(): boolean {
    return this.#hasExited && !this.#isStopped && !this.hasRequiredLeftovers;
  }

  /** Ends the wait for a finished command's leftovers. Unlike `kill`, it spares the daemons. */
  endLinger(): void {
    this.#waitUntil = 0;
  }

  /** Asks the command's processes to exit. The caller calls `kill` when their grace is over. */
  terminate(): void {
    this.#isStopped = true;
    if (!this.#hasExited) terminateTree(this.#tree);
    if (this.#mode === "lingering") this.#terminateLeftovers("SIGTERM", Number.POSITIVE_INFINITY);
  }

  /** Ends the command and everything it started. */
  kill(): void {
    if (this.#mode === "lingering") this.#cutOff = "SIGKILL";
    this.#isStopped = true;
    this.#mode = "killing";
    const killed = killTree(this.#tree);
    for (const daemon of daemons(this.#tree, killed)) this.#killedDaemons.set(daemon.pid, daemon);
  }

  /** Stops waiting for processes that cannot be killed. */
  abandon(): void {
    this.#isAbandoned = true;
  }

  /** Everything of the command that still runs. */
  survivors(): readonly ProcessEntry[] {
    return processesOf(this.#tree);
  }

  /**
   * Forwards a signal, unless the terminal has sent it to the child too. False if we lack
   * permission.
   */
  forward(name: NodeJS.Signals): boolean {
    const isEnding = endingSignals.includes(name);
    const isSent = this.#tree.scope === "tree" && terminalSignals.has(name);
    if (isEnding) this.#noteEndingSignal(name);
    if (isSent) return true;
    if (!this.#hasExited) {
      return groupSignals.has(name) ? signalTree(this.#tree, name) : sendTo(this.#tree.pid, name);
    }
    if (isEnding) signalLeftovers(this.#tree, name);
    return true;
  }

  /**
   * After the command has exited: lets its leftovers finish, kills those that do not, and waits
   * until they are gone, so that nothing overlaps with the next holder.
   */
  async cleanUp(cleanup: CleanupOptions): Promise<void> {
    const outsiders = new Set<number>();
    const unfinished = await this.#waitForLeftovers(cleanup, outsiders);
    this.#mode = "killing";
    if (unfinished.length > 0 && !this.#isStopped) this.#reportUnfinished(unfinished, cleanup);
    const until = performance.now() + goneMsMax;
    let isReported = false;
    for (;;) {
      if (this.#isStopped) this.kill();
      const left = this.#isStopped
        ? this.survivors()
        : signalLeftovers(this.#tree, "SIGKILL", outsiders);
      if (left.length === 0) break;
      outsiders.clear();
      if (performance.now() > until) {
        if (!isReported) cleanup.onSurvivors(left);
        isReported = true;
        if (this.#isAbandoned || !cleanup.waits()) break;
      }
      await sleep(isReported ? survivorPollMs : gonePollMs);
    }
    if (this.#killedDaemons.size > 0) cleanup.onDaemons([...this.#killedDaemons.values()]);
    if (this.#tree.sharedGroup !== undefined) await this.#waitForStrays(cleanup);
  }

  /** Processes that may be somebody else's get time to finish, but no signal. */
  async #waitForStrays({ waits, warn }: CleanupOptions): Promise<void> {
    const until = performance.now() + this.#linger.graceMs;
    for (;;) {
      const table = processTable();
      if (table.length === 0) warn("ps has failed, so processes of the command may still run");
      const left = strays(this.#tree, table);
      if (left.length === 0) return;
      if (this.#isAbandoned || !waits() || performance.now() > until) return warn(straysText(left));
      await sleep(leftoverPollMsMax);
    }
  }

  /** After the command has exited, the first signal starts the grace, and another one ends it. */
  #noteEndingSignal(name: NodeJS.Signals): void {
    const at = performance.now();
    // While the command runs, an earlier SIGHUP has not ended it.
    if (!this.#hasExited && this.#firstSignal?.name === "SIGHUP") this.#firstSignal = undefined;
    this.#firstSignal ??= { name, at };
    // A wrapper may follow Ctrl-C with SIGTERM.
    const isRepeated = at - this.#firstSignal.at > duplicateMs;
    if (this.#mode === "lingering") this.#beginGrace(name, this.#linger.graceMs);
    else if (this.#hasExited && (isRepeated || this.#mode === "killing")) {
      this.#mode = "killing";
      this.abandon();
    }
  }

  #beginGrace(cutOff: CutOff | undefined, graceMs: number): void {
    this.#mode = "grace";
    this.#cutOff = cutOff;
    this.#waitUntil = performance.now() + Math.max(leftoverMsMin, graceMs);
  }

  #terminateLeftovers(cutOff: CutOff, graceMs: number): void {
    this.#isStopped = true;
    this.#beginGrace(cutOff, graceMs);
    signalLeftovers(this.#tree, "SIGTERM");
    signalLeftovers(this.#tree, "SIGCONT");
  }

  /** A shell script ends at once on SIGTERM, while the programs that it started still clean up. */
  #beginWait(): void {
    // A command that has long outlived a SIGHUP has taken it for a reload.
    const { name, at = 0 } = this.#firstSignal ?? {};
    if (name === "SIGHUP" && performance.now() - at > this.#linger.graceMs) {
      this.#firstSignal = undefined;
    }
    if (this.#isStopped) this.#beginGrace(undefined, Number.POSITIVE_INFINITY);
    else if (this.#firstSignal !== undefined) this.#beginGrace(undefined, this.#linger.graceMs);
    else {
      this.#mode = "lingering";
      this.#waitUntil = performance.now() + Math.max(leftoverMsMin, this.#linger.ms);
    }
  }

  /** @returns the processes that still run when their time is over */
  async #waitForLeftovers(
    { say, warn }: CleanupOptions,
    outsiders: Set<number>,
  ): Promise<readonly ProcessEntry[]> {
    const since = performance.now();
    let reportedUntil = since;
    let isNoticeDue = this.#tree.scope === "tree";
    if (this.#mode === "running") this.#beginWait();
    let left = this.#stillRunning(outsiders);
    while (left.length > 0 && this.#mode !== "killing") {
      const now = performance.now();
      if (now >= this.#waitUntil) {
        if (!this.hasRequiredLeftovers) break;
        this.#terminateLeftovers("linger", this.#linger.graceMs);
        warn(overLingerText(left, this.#linger));
      }
      if (isNoticeDue && now - since > silentMs) {
        say(lingeringText(left));
        isNoticeDue = false;
      }
      const pauseMs =
        gonePollMs + Math.min(leftoverPollMsMax, (now - since) * leftoverPollFraction);
      const isDefaultWait = this.#mode === "lingering" && this.#linger.text === undefined;
      if (isDefaultWait && now - since >= leftoverMsMin) {
        if (!reportLinger(now + pauseMs - reportedUntil)) break;
        reportedUntil = now + pauseMs;
      }
      await sleep(pauseMs);
      outsiders.clear();
      left = this.#stillRunning(outsiders);
      // Ctrl-C or a service manager may have ended them; we must see our own signal first.
      if (left.length === 0) await setImmediate();
    }
    return left;
  }

  #stillRunning(outsiders: Set<number>): readonly ProcessEntry[] {
    if (this.#isStopped) return this.survivors();
    const left = leftovers(this.#tree, outsiders);
    // One pass misses a process that was started meanwhile by a parent that has exited.
    return left.length > 0 ? left : leftovers(this.#tree, outsiders);
  }

  #reportUnfinished(left: readonly ProcessEntry[], { say, warn }: CleanupOptions): void {
    if (isRequired(this.#linger)) this.#cutOff ??= this.#firstSignal?.name;
    const killed = left.filter((entry) => !isForeign(entry));
    // With `--linger 0` the user has asked for the kill.
    const report = this.#linger.ms === 0 ? say : warn;
    if (killed.length > 0) report(leftoverText(killed, this.#firstSignal !== undefined));
  }
}

/**
 * Without /proc the watchdog may not find a command by its mark, so the command waits until the
 * watchdog has been sent its id. A shell can name only descriptors up to 9.
 */
function gateDescriptor(): number | undefined {
  if (hasProc()) return undefined;
  return [3, 4, 5, 6, 7, 8, 9].find((fd) => !inheritedState().descriptors.includes(fd));
}

function openGate(gate: Writable): void {
  gate.on("error", () => {});
  gate.write("\n", () => gate.destroy());
}

/** `stdio` entries from 3 on that pass our caller's descriptors on under the same numbers. */
function openedDescriptors(gate: number | undefined): (number | "ignore" | "pipe")[] {
  const { descriptors } = inheritedState();
  return Array.from({ length: Math.max(gate ?? 2, ...descriptors) - 2 }, (_, at) => {
    if (at + 3 === gate) return "pipe";
    return descriptors.includes(at + 3) ? at + 3 : "ignore";
  });
}
