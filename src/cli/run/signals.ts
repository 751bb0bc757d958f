/** Signal handling: drops duplicates, honours nohup, and relays signals to the command. */
import { Interrupted } from "../usage-error.ts";

/**
 * Milliseconds within which a repeated signal is a duplicate. timeout(1) signals both its child and
 * the child's group, and a service manager every process; no person is that fast.
 */
const echoMs = 100;

/** Set by the start script when SIGHUP was ignored, as by nohup: Node.js forgets that. */
export const nohupVariable = "LOCKD_NOHUP";

/** A prefix that makes a command ignore SIGHUP. */
const withoutHangup = ["/bin/sh", "-c", 'trap "" HUP; exec "$@"', "sh"] as const;

function isHangupIgnored(): boolean {
  return process.env[nohupVariable] === "1";
}

/** The command line to spawn: under nohup, the command ignores SIGHUP too. */
export function commandUnder(command: readonly string[]): readonly string[] {
  return isHangupIgnored() ? [...withoutHangup, ...command] : command;
}

/** Detects duplicates of a signal. */
export class SignalEchoes {
  readonly #seenAt = new Map<NodeJS.Signals, number>();

  isEcho(name: NodeJS.Signals, nowMs: number): boolean {
    // Service managers send SIGHUP together with another signal.
    const seen = name === "SIGHUP" ? Math.max(...this.#seenAt.values()) : this.#seenAt.get(name);
    if (seen !== undefined && nowMs - seen < echoMs) return true;
    this.#seenAt.set(name, nowMs);
    return false;
  }
}

/** The signals relayed to a command. The ending ones also abort the wait for a key. */
const endingSignals: readonly NodeJS.Signals[] = ["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT"];
const otherSignals: readonly NodeJS.Signals[] = ["SIGUSR1", "SIGUSR2", "SIGWINCH"];

/** Calls `onSignal` for the given signals, without duplicates, until it is stopped. */
export class SignalWatch {
  readonly #handlers: readonly (readonly [NodeJS.Signals, () => void])[];

  constructor(names: readonly NodeJS.Signals[], onSignal: (name: NodeJS.Signals) => void) {
    const echoes = new SignalEchoes();
    this.#handlers = names.map((name) => {
      const isRequest = endingSignals.includes(name);
      const handler = (): void => {
        if (name === "SIGHUP" && isHangupIgnored()) return;
        if (!isRequest || !echoes.isEcho(name, performance.now())) onSignal(name);
      };
      return [name, handler] as const;
    });
    for (const [name, handler] of this.#handlers) process.on(name, handler);
  }

  stop(): void {
    for (const [name, handler] of this.#handlers) process.off(name, handler);
  }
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
    this.#watch = new SignalWatch([...endingSignals, ...otherSignals], (name) => {
      if (this.#target !== undefined) this.#target(name);
      else if (endingSignals.includes(name)) {
        this.#waiting.abort(new Interrupted(name === "SIGINT" ? "SIGINT" : "SIGTERM"));
      }
    });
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
