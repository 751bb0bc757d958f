import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync } from "node:fs";
import { constants } from "node:os";
import { failure } from "../../api/errors.ts";
import {
  type ChildScope,
  killTree,
  leftovers,
  members,
  type ProcessEntry,
  type ProcessTree,
  sendTo,
  signalTree,
  sweepTree,
  terminateTree,
} from "./process-tree.ts";
import { commandUnder } from "./signals.ts";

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

export interface StartedCommand {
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

/** How to clean up after a command has exited. */
export interface Clearing {
  /** Whether to kill daemons too; checked in every round. */
  readonly all: () => boolean;
  /** Whether to wait for processes that cannot be killed. */
  readonly waits: () => boolean;
  /** Called once with the processes left running by a command that exited on its own. */
  readonly onLeftovers: (leftovers: readonly ProcessEntry[]) => void;
  readonly onSurvivors: (survivors: readonly ProcessEntry[]) => void;
}

/** The command under the lease. */
export class RunningChild {
  /** Its exit code, or 128 + the number of the signal that ended it, as a shell would say. */
  readonly ended: Promise<number>;
  readonly #tree: ProcessTree & { readonly pid: number };
  #over = false;
  #isAbandoned = false;

  private constructor(child: ChildProcess, tree: ProcessTree & { readonly pid: number }) {
    this.#tree = tree;
    this.ended = new Promise((resolve) => {
      child.on("exit", (code, signal) => {
        this.#over = true;
        resolve(code ?? 128 + (signal === null ? 0 : constants.signals[signal]));
      });
    });
  }

  /** @throws command_not_started, command_not_executable */
  static async start(started: StartedCommand): Promise<RunningChild> {
    const { command, env, leaseId, scope, onPid, stdin = "inherit" } = started;
    const [file = "", ...args] = commandUnder(command);
    const stdio = [stdin, "inherit", "inherit", ...openedDescriptors()] as const;
    const child = spawn(file, args, { stdio: [...stdio], detached: scope === "group", env });
    const { pid } = child;
    if (pid === undefined) throw notStarted(file, (await once(child, "error"))[0]);
    onPid(pid);
    // Emitted when a signal cannot be delivered; only the exit matters here.
    child.on("error", () => {});
    return new RunningChild(child, { leaseId, scope, pid, seen: new Map() });
  }

  terminate(): void {
    if (!this.#over) terminateTree(this.#tree);
  }

  /** Ends the command and everything it started. */
  kill(): void {
    killTree(this.#tree);
  }

  /** Stops waiting for processes that cannot be killed. */
  abandon(): void {
    this.#isAbandoned = true;
  }

  /** Everything of the command that still runs. */
  survivors(): readonly ProcessEntry[] {
    return members(this.#tree);
  }

  /**
   * Forwards a signal, unless the terminal has sent it to the child too. False if we lack
   * permission. After the command has exited, a signal to stop ends the wait for its leftovers.
   */
  forward(name: NodeJS.Signals): boolean {
    if (this.#over && groupSignals.has(name)) this.abandon();
    if (this.#over || (this.#tree.scope === "tree" && terminalSignals.has(name))) return true;
    if (groupSignals.has(name)) return signalTree(this.#tree, name);
    return sendTo(this.#tree.pid, name);
  }

  /**
   * After the command has exited: kills what it left behind and waits until that is gone, so that
   * nothing overlaps with the next holder.
   */
  async clear({ all, waits, onLeftovers, onSurvivors }: Clearing): Promise<void> {
    const outsiders = new Set<number>();
    const leftovers = all() ? [] : await this.#leftovers(outsiders);
    if (leftovers.length > 0) onLeftovers(leftovers);
    const until = performance.now() + goneMsMax;
    let isReported = false;
    for (;;) {
      if (all()) killTree(this.#tree);
      const left = all() ? members(this.#tree) : sweepTree(this.#tree, outsiders);
      if (left.length === 0) return;
      outsiders.clear();
      if (performance.now() > until) {
        if (!isReported) onSurvivors(left);
        isReported = true;
        if (this.#isAbandoned || !waits()) return;
      }
      const pauseMs = isReported ? survivorPollMs : gonePollMs;
      await new Promise((resolve) => setTimeout(resolve, pauseMs));
    }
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

/** Set by the start script: the file descriptors above 2 that our caller has opened. */
export const descriptorsVariable = "LOCKD_DESCRIPTORS";

/** `stdio` entries from 3 on that pass those descriptors to the child under the same numbers. */
function openedDescriptors(): (number | "ignore")[] {
  const opened = (process.env[descriptorsVariable] ?? "").split(" ").map(Number);
  return Array.from({ length: Math.max(2, ...opened) - 2 }, (_, at) =>
    opened.includes(at + 3) ? at + 3 : "ignore",
  );
}

/** As shells have it: 127 when there is no such command, 126 when it cannot be executed. */
function notStarted(file: string, error: NodeJS.ErrnoException): Error {
  if (error.code === "ENOENT" || error.code === "ENOTDIR") {
    return failure("command_not_started", `${file}: not found`, { cause: error });
  }
  return failure("command_not_executable", `${file}: ${error.message}`, { cause: error });
}
