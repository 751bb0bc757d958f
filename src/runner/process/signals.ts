/** Signal handling: drops duplicates, honours nohup, and relays signals to the command. */
import { exitCodes } from "../../api/error-registry.ts";
import { Interrupted } from "../../api/usage-error.ts";
import { isIgnored } from "./inherited.ts";

/**
 * Milliseconds within which another signal is a duplicate. timeout(1) signals both its child and
 * the child's group, a service manager signals every process, and a wrapper may follow Ctrl-C with
 * SIGTERM. No person presses keys that fast.
 */
export const duplicateMs = 100;

/** The signals relayed to a command. The ending ones also abort the wait for a key. */
export const endingSignals: readonly NodeJS.Signals[] = ["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT"];
const otherSignals: readonly NodeJS.Signals[] = ["SIGUSR1", "SIGUSR2", "SIGWINCH"];

/** Keeps ignoring the signals that our caller ignored, as far as they would end or stop us. */
export function keepIgnoring(): void {
  for (const name of [...endingSignals, "SIGUSR2", "SIGALRM", "SIGTSTP"] as const) {
    if (isIgnored(name)) process.on(name, () => {});
  }
}

export interface WatchOptions {
  /** Different signals in quick succession all count, as they may mean different things. */
  readonly separatesKinds?: boolean;
  /** Also reports the signals that our caller ignored. */
  readonly evenIgnored?: boolean;
}

/** Calls `onSignal` for the given signals, without duplicates, until it is stopped. */
export class SignalWatch {
  readonly #names: readonly NodeJS.Signals[];
  readonly #handler: (name: NodeJS.Signals) => void;
  readonly #recent = new Set<NodeJS.Signals>();
  #isStopped = false;

  constructor(
    names: readonly NodeJS.Signals[],
    onSignal: (name: NodeJS.Signals) => void,
    { separatesKinds = false, evenIgnored = false }: WatchOptions = {},
  ) {
    this.#names = names.filter((name) => evenIgnored || !isIgnored(name));
    this.#handler = (name) => {
      if (this.#isStopped) return;
      if (endingSignals.includes(name)) {
        // Service managers send SIGHUP together with another signal.
        const isApart = separatesKinds && name !== "SIGHUP";
        if (isApart ? this.#recent.has(name) : this.#recent.size > 0) return;
        this.#remember(name);
      }
      onSignal(name);
    };
    for (const name of this.#names) process.on(name, this.#handler);
  }

  /** Restores the default handling, once no duplicate is expected any more. */
  stop(): void {
    this.#isStopped = true;
    if (this.#recent.size > 0) return;
    for (const name of this.#names) process.off(name, this.#handler);
  }

  /**
   * The timer keeps the process alive, or a duplicate could hit it while it exits. One more
   * iteration of the event loop follows, for a duplicate that arrived in time while we were busy.
   */
  #remember(name: NodeJS.Signals): void {
    this.#recent.add(name);
    if (name === "SIGINT") process.off("exit", endAsInterrupted).once("exit", endAsInterrupted);
    const forget = (): void => {
      this.#recent.delete(name);
      if (this.#isStopped) this.stop();
    };
    setTimeout(() => setImmediate(forget), duplicateMs);
  }
}

/** After Ctrl-C, a shell leaves its loop or script only if SIGINT has ended the program. */
function endAsInterrupted(code: number): void {
  const { isatty } = process.getBuiltinModule("node:tty");
  if (code !== exitCodes.interrupted || ![0, 1, 2].some((fd) => isatty(fd))) return;
  process.removeAllListeners("SIGINT").kill(process.pid, "SIGINT");
}

/** Aborts with an `Interrupted` on SIGINT or SIGTERM. A second signal ends the process at once. */
export function interruption(): AbortSignal {
  const controller = new AbortController();
  new SignalWatch(["SIGINT", "SIGTERM"], (name) => {
    if (controller.signal.aborted) process.removeAllListeners(name).kill(process.pid, name);
    else controller.abort(interruptionOf(name));
  });
  return controller.signal;
}

function interruptionOf(name: NodeJS.Signals): Interrupted {
  return new Interrupted(name === "SIGINT" ? "SIGINT" : "SIGTERM");
}

/**
 * Until there is a child, an ending signal aborts the wait; afterwards signals go to the child.
 * None is lost in between, as no child is started once the wait was aborted.
 */
export class SignalRelay {
  readonly #waiting = new AbortController();
  readonly #watch: SignalWatch;
  #target: ((name: NodeJS.Signals) => void) | undefined;

  constructor() {
    const onSignal = (name: NodeJS.Signals): void => {
      if (this.#target !== undefined) this.#target(name);
      else if (endingSignals.includes(name)) this.#waiting.abort(interruptionOf(name));
    };
    const names = [...endingSignals, ...otherSignals];
    this.#watch = new SignalWatch(names, onSignal, { separatesKinds: true });
  }

  /** Aborts with an `Interrupted` on an ending signal before `relayTo`. */
  get waiting(): AbortSignal {
    return this.#waiting.signal;
  }

  relayTo(target: (name: NodeJS.Signals) => void): void {
    this.#target = target;
  }

  /** Restores the default handling of the signals. */
  stop(): void {
    this.#watch.stop();
  }
}
