/** Starts the command, passes signals on to it, and kills what it leaves behind. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync } from "node:fs";
import { constants } from "node:os";
import { inheritedState, inheritedVariable } from "./inherited.ts";
import {
  type ChildScope,
  daemons,
  killTree,
  leftovers,
  type ProcessEntry,
  type ProcessTree,
  processesOf,
  runLeasesVariable,
  sendTo,
  signalTree,
  sweepTree,
  terminateTree,
} from "./process-tree.ts";
import { spawnArgumentsOf, startError } from "./spawn-arguments.ts";

/** Milliseconds after which processes that survive SIGKILL are reported. */
const goneMsMax = 1_000;

/** Milliseconds that the processes a command left behind get to exit on their own. */
const leftoverMs = 50;

/** Milliseconds between checks for such processes, before and after they are reported. */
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
  /** File descriptor for its standard input. Default: our own. */
  readonly stdin?: number | undefined;
  /** Called synchronously as soon as the process exists. */
  readonly onPid: (pid: number) => void;
}

/**
 * With a terminal, the child stays in our process group, so that it can use the terminal as if the
 * shell had started it. Otherwise it leads its own session and group.
 */
export function childScope(): ChildScope {
  try {
    closeSync(openSync("/dev/tty", "r+"));
    return "tree";
  } catch {
    return "group";
  }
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
  /** Whether to kill daemons too; checked in every round. */
  readonly all: () => boolean;
  /** Whether to wait for processes that cannot be killed. */
  readonly waits: () => boolean;
  /** Called once with the processes left running by a command that exited on its own. */
  readonly onLeftovers: (leftovers: readonly ProcessEntry[]) => void;
  /** Called once with the daemons that were killed together with a command that was stopped. */
  readonly onDaemons: (daemons: readonly ProcessEntry[]) => void;
  readonly onSurvivors: (survivors: readonly ProcessEntry[]) => void;
}

/** The command under the lease. */
export class RunningChild {
  /** Its exit code, or 128 + the number of the signal that ended it, as a shell would say. */
  readonly ended: Promise<number>;
  readonly #tree: ProcessTree & { readonly pid: number };
  readonly #killedDaemons = new Map<number, ProcessEntry>();
  #hasExited = false;
  #isAbandoned = false;

  private constructor(child: ChildProcess, tree: ProcessTree & { readonly pid: number }) {
    this.#tree = tree;
    this.ended = new Promise((resolve) => {
      child.on("exit", (code, signal) => {
        this.#hasExited = true;
        resolve(code ?? 128 + (signal === null ? 0 : constants.signals[signal]));
      });
    });
  }

  /** @throws command_not_started, command_not_executable */
  static async start(options: ChildOptions): Promise<RunningChild> {
    const { command, leaseId, scope, onPid, stdin = "inherit" } = options;
    const { file, args, env } = spawnArgumentsOf(command, options.env, inheritedState());
    const stdio = [stdin, "inherit", "inherit", ...openedDescriptors()] as const;
    let child: ChildProcess;
    try {
      child = spawn(file, args, { stdio: [...stdio], detached: scope === "group", env });
    } catch (error) {
      throw startError(file, error);
    }
    const { pid } = child;
    if (pid === undefined) throw startError(file, (await once(child, "error"))[0]);
    onPid(pid);
    // Emitted when a signal cannot be delivered; only the exit matters here.
    child.on("error", () => {});
    return new RunningChild(child, { leaseId, scope, pid, seen: new Map() });
  }

  terminate(): void {
    if (!this.#hasExited) terminateTree(this.#tree);
  }

  /** Ends the command and everything it started. */
  kill(): void {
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
   * permission. After the command has exited, a signal to stop ends the wait for its leftovers.
   */
  forward(name: NodeJS.Signals): boolean {
    if (this.#hasExited && groupSignals.has(name)) this.abandon();
    if (this.#hasExited || (this.#tree.scope === "tree" && terminalSignals.has(name))) return true;
    if (groupSignals.has(name)) return signalTree(this.#tree, name);
    return sendTo(this.#tree.pid, name);
  }

  /**
   * After the command has exited: kills what it left behind and waits until that is gone, so that
   * nothing overlaps with the next holder.
   */
  async cleanUp({
    all,
    waits,
    onLeftovers,
    onDaemons,
    onSurvivors,
  }: CleanupOptions): Promise<void> {
    const outsiders = new Set<number>();
    const leftovers = all() ? [] : await this.#leftovers(outsiders);
    if (leftovers.length > 0) onLeftovers(leftovers);
    const until = performance.now() + goneMsMax;
    let isReported = false;
    for (;;) {
      if (all()) this.kill();
      const left = all() ? processesOf(this.#tree) : sweepTree(this.#tree, outsiders);
      if (left.length === 0) break;
      outsiders.clear();
      if (performance.now() > until) {
        if (!isReported) onSurvivors(left);
        isReported = true;
        if (this.#isAbandoned || !waits()) break;
      }
      const pauseMs = isReported ? survivorPollMs : gonePollMs;
      await new Promise((resolve) => setTimeout(resolve, pauseMs));
    }
    if (this.#killedDaemons.size > 0) onDaemons([...this.#killedDaemons.values()]);
  }

  /** Processes still running after a short delay, which lets the rest of a pipeline finish. */
  async #leftovers(outsiders: Set<number>): Promise<readonly ProcessEntry[]> {
    const until = performance.now() + leftoverMs;
    for (;;) {
      const left = leftovers(this.#tree, outsiders);
      if (left.length === 0 || performance.now() > until) return left;
      await new Promise((resolve) => setTimeout(resolve, gonePollMs));
    }
  }
}

/** `stdio` entries from 3 on that pass our caller's descriptors on under the same numbers. */
function openedDescriptors(): (number | "ignore")[] {
  const { descriptors } = inheritedState();
  return Array.from({ length: Math.max(2, ...descriptors) - 2 }, (_, at) =>
    descriptors.includes(at + 3) ? at + 3 : "ignore",
  );
}
