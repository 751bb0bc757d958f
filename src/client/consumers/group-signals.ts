/** The two ways in which a group of consumers ends, and the signals that tell its workers. */
import { setMaxListeners } from "node:events";
import { LockdTimeoutError } from "../../api/errors.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { withinGrace } from "../../platform/pause.ts";
import { checkArguments, invalidOption } from "../arguments/argument-checks.ts";
import type { DrainOptions } from "./consumer-types.ts";

const drainTimeoutMsDefault = 30_000;

export interface WorkerSignals {
  /** Aborts when a drain begins, and at a stop: no more messages are taken. */
  readonly ending: AbortSignal;
  /** Aborts at a stop, and when a drain's time is over: the handlers are aborted. */
  readonly stopped: AbortSignal;
  /** Aborts just before `stopped` if the cause is a drain: those handlers are not acked. */
  readonly drainOver: AbortSignal;
}

/** A group runs, may drain, and is stopped. Whatever aborts the handlers first sets the rules. */
export class GroupSignals {
  readonly #ending = new AbortController();
  readonly #stopped = new AbortController();
  readonly #drainOver = new AbortController();

  constructor() {
    setMaxListeners(0, this.#ending.signal, this.#stopped.signal);
  }

  get ending(): AbortSignal {
    return this.#ending.signal;
  }

  /** Each message adds listeners, which is slow on a signal that all workers share. */
  forWorker(): WorkerSignals {
    const ending = copyOf(this.#ending.signal);
    const stopped = copyOf(this.#stopped.signal);
    return { ending, stopped, drainOver: this.#drainOver.signal };
  }

  stop(reason: unknown): void {
    this.#stopped.abort(reason);
    this.#ending.abort(reason);
  }

  /** Resolves with `ended`, which must not reject. @throws LockdConfigError before it begins */
  async drain(clock: ClientClock, ended: Promise<unknown>, options?: DrainOptions): Promise<void> {
    checkArguments("drain", [["options?", { timeoutMs: "ms" }]], [options]);
    const timeoutMs = options?.timeoutMs ?? drainTimeoutMsDefault;
    if (typeof timeoutMs !== "number" || timeoutMs < 0) {
      throw invalidOption("drain: timeoutMs must be a number of 0 or more");
    }
    this.#ending.abort(new Error("consumers are draining"));
    if (timeoutMs > 0) await withinGrace(clock, ended, this.ending, timeoutMs);
    if (!this.#stopped.signal.aborted) {
      const message = `the handler did not finish within the ${timeoutMs} ms of the drain`;
      const reason = new LockdTimeoutError("timeout", message, { operation: "drain" });
      this.#drainOver.abort(reason);
      this.stop(reason);
    }
    await ended;
  }
}

function copyOf(signal: AbortSignal): AbortSignal {
  const own = new AbortController();
  signal.addEventListener("abort", () => own.abort(signal.reason));
  return own.signal;
}
