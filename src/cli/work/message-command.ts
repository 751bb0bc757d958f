/** The command of one message: its payload is put into a file, then it runs and reads that. */
import { open, rm } from "node:fs/promises";
import path from "node:path";
import type { Mode } from "../connection/connect.ts";
import { closePayload, writePayload } from "../queue/take-message.ts";
import { type Clearing, RunningChild } from "../run/child-process.ts";
import { type RunClock, termAt } from "../run/leases.ts";
import type { ProcessEntry } from "../run/process-tree.ts";
import { workEnvironment } from "../run/run-environment.ts";
import type { SupervisedChild } from "../run/supervise.ts";
import type { HeldMessage } from "./held-message.ts";

export interface MessageCommandParts {
  readonly command: readonly string[];
  readonly clock: RunClock;
  /** Where payloads go. */
  readonly directory: string;
  readonly mode: Mode;
  readonly env: NodeJS.ProcessEnv;
}

/** The value of `ended` for a command that was never started. */
const notStarted = -1;

/**
 * Counts as a child from the start, so that the supervisor also renews the lease during the
 * download of the payload, which may take long. The command never sees an incomplete payload.
 */
export class MessageCommand implements SupervisedChild {
  readonly ended: Promise<number>;
  readonly #held: HeldMessage;
  readonly #file: string;
  #child: RunningChild | undefined;
  #calledOff = false;
  #failure: { readonly error: unknown } | undefined;

  constructor(parts: MessageCommandParts, held: HeldMessage, onPid: (pid: number) => void) {
    this.#held = held;
    this.#file = path.join(parts.directory, `${held.delivery.leaseId}.bin`);
    this.ended = this.#run(parts, onPid);
  }

  /** Undefined when the command was never started. */
  get exitCode(): Promise<number | undefined> {
    return this.ended.then((code) => (code === notStarted ? undefined : code));
  }

  /** The error that kept the command from starting, unless we cancelled it. */
  get failure(): { readonly error: unknown } | undefined {
    return this.#failure;
  }

  terminate(): void {
    this.#callOff();
    this.#child?.terminate();
  }

  kill(): void {
    this.#callOff();
    this.#child?.kill();
  }

  survivors(): readonly ProcessEntry[] {
    return this.#child?.survivors() ?? [];
  }

  /** For a worker that is exiting: do not wait for processes that cannot be killed. */
  abandon(): void {
    this.#child?.abandon();
  }

  /** After a cancelled command, its daemons are killed too. */
  async clear(clearing: Clearing): Promise<void> {
    await this.#child?.clear({ ...clearing, all: () => this.#calledOff || clearing.all() });
    await rm(this.#file, { force: true });
  }

  #callOff(): void {
    if (!this.#calledOff && this.#child === undefined) {
      void closePayload(this.#held.delivery.payload);
    }
    this.#calledOff = true;
  }

  async #run(parts: MessageCommandParts, onPid: (pid: number) => void): Promise<number> {
    const held = this.#held;
    const { delivery, transaction } = held;
    try {
      await writePayload(delivery.payload, this.#file);
      const input = await open(this.#file, "r");
      try {
        // This process may have been paused since the message arrived.
        const isLate = parts.clock.nowMs() >= termAt(held.hold, held.timing);
        if (this.#calledOff || isLate) return notStarted;
        this.#child = await RunningChild.start({
          command: parts.command,
          env: workEnvironment(delivery, this.#file, { ...parts, transaction }),
          leaseId: delivery.leaseId,
          // Its own group, so that Ctrl-C reaches only the worker and the command can finish.
          scope: "group",
          stdin: input.fd,
          onPid,
        });
      } finally {
        await input.close();
      }
      return await this.#child.ended;
    } catch (error) {
      if (!this.#calledOff) this.#failure = { error };
      return notStarted;
    }
  }
}
