/** The command of one message: its payload is put into a file, then it runs and reads that. */
import { open, rm } from "node:fs/promises";
import type { Delivery } from "../../api/queues.ts";
import { closePayload, writePayload } from "../../cli/queue/take-message.ts";
import { type Clearing, markedEnvironment, RunningChild } from "../process/child-process.ts";
import { type RunClock, termAt } from "../fencing/deadlines.ts";
import type { ProcessEntry } from "../process/process-tree.ts";
import { ownClusterVariable, ownKeysVariable, ownTxnVariable } from "../txn/nested-commands.ts";
import type { SupervisedChild } from "../fencing/supervisor.ts";
import type { CommandTransaction } from "../txn/command-transaction.ts";
import type { FencedMessage } from "./fenced-message.ts";
import path from "node:path";

export interface MessageCommandParts {
  readonly command: readonly string[];
  readonly clock: RunClock;
  /** Where payloads go. */
  readonly directory: string;
  /** The environment in which nested `lockd` commands find the store and this delivery. */
  readonly commandEnvironment: (
    delivery: Delivery,
    payloadPath: string,
    transaction: Pick<CommandTransaction, "txnId" | "clusterId"> | undefined,
  ) => NodeJS.ProcessEnv;
}

/** The value of `ended` for a command that was never started. */
const notStarted = -1;

/**
 * Counts as a child from the start, so that the supervisor also renews the lease during the
 * download of the payload, which may take long. The command never sees an incomplete payload.
 */
export class MessageCommand implements SupervisedChild {
  readonly ended: Promise<number>;
  readonly #held: FencedMessage;
  readonly #file: string;
  #child: RunningChild | undefined;
  #calledOff = false;
  #failure: { readonly error: unknown } | undefined;

  constructor(parts: MessageCommandParts, held: FencedMessage, onPid: (pid: number) => void) {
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

  #environment({ commandEnvironment }: MessageCommandParts): NodeJS.ProcessEnv {
    const { delivery, transaction } = this.#held;
    const base = commandEnvironment(delivery, this.#file, transaction);
    const env = markedEnvironment(base, [delivery.leaseId]);
    // The transaction of an enclosing worker must not leak into this message's command.
    for (const name of [ownTxnVariable, ownKeysVariable, ownClusterVariable]) delete env[name];
    if (transaction === undefined) return env;
    env[ownTxnVariable] = transaction.txnId;
    env[ownKeysVariable] = transaction.keysFile;
    if (transaction.clusterId !== undefined) env[ownClusterVariable] = transaction.clusterId;
    return env;
  }

  async #run(parts: MessageCommandParts, onPid: (pid: number) => void): Promise<number> {
    const held = this.#held;
    const { delivery } = held;
    try {
      await writePayload(delivery.payload, this.#file);
      const input = await open(this.#file, "r");
      try {
        // This process may have been paused since the message arrived.
        const isLate = parts.clock.nowMs() >= termAt(held.hold, held.timing);
        if (this.#calledOff || isLate) return notStarted;
        this.#child = await RunningChild.start({
          command: parts.command,
          env: this.#environment(parts),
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
