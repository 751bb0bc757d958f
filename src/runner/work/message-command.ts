/** The command of one message. The payload is saved to a file, which becomes its standard input. */
import { open, rm, writeFile } from "node:fs/promises";
import path from "node:path";
import type { Writable } from "node:stream";
import type { Delivery } from "../../api/queues.ts";
import { closePayload, savePayload } from "../../client/queue/deliveries.ts";
import { untilAborted } from "../../platform/pause.ts";
import { killAt, type RunClock, termAt } from "../fencing/deadlines.ts";
import type { SupervisedChild } from "../fencing/supervisor.ts";
import { type CleanupOptions, markedEnvironment, RunningChild } from "../process/child-process.ts";
import { type CutOff, isRequired, type Linger } from "../process/linger.ts";
import { addLingerFile, overtimeFileOf } from "../process/nested-linger.ts";
import type { ProcessEntry } from "../process/process-entry.ts";
import type { CommandTransaction } from "../txn/command-transaction.ts";
import {
  runTxnVariable,
  sqlSocketVariable,
  workerClusterVariable,
  workerKeysVariable,
  workerTxnVariable,
} from "../txn/nested-commands.ts";
import type { FencedMessage } from "./fenced-message.ts";
import type { Interruption } from "./interruption.ts";
import { readResultFile, resultFileVariable, type WrittenResult } from "./result-file.ts";
import { StderrPipe } from "./stderr-pipe.ts";

export interface MessageCommandDependencies {
  readonly command: readonly string[];
  readonly clock: RunClock;
  readonly linger: Linger;
  /** If set, the command's stderr is passed on to this, and its end is stored with a failure. */
  readonly stderrTarget?: Writable | undefined;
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
  /** Where nested runs report their waits for leftovers. */
  readonly lingerFile: string;
  /** Known after `cleanUp`, if the queue keeps outcomes. */
  result: WrittenResult | undefined;
  /** The end of its stderr. Known after `cleanUp`, with `stderrTarget`. */
  stderr: string | undefined;
  /** True if somebody else's signal may have ended it. Set during `cleanUp`. */
  isInterrupted = false;
  readonly #interruption: Interruption | undefined;
  readonly #linger: Linger;
  readonly #held: FencedMessage;
  readonly #file: string;
  readonly #resultFile: string;
  readonly #abandoned = new AbortController();
  #child: RunningChild | undefined;
  #stderrPipe: StderrPipe | undefined;
  #isCancelled = false;
  #failure: { readonly error: unknown } | undefined;

  constructor(
    deps: MessageCommandDependencies,
    held: FencedMessage,
    onPid: (pid: number) => void,
    interruption?: Interruption,
  ) {
    this.#held = held;
    this.#linger = deps.linger;
    this.#interruption = interruption;
    this.#file = path.join(deps.directory, `${held.delivery.leaseId}.bin`);
    this.#resultFile = path.join(deps.directory, `${held.delivery.leaseId}.result`);
    this.lingerFile = path.join(deps.directory, `${held.delivery.leaseId}.linger`);
    this.ended = this.#run(deps, onPid);
  }

  /** Undefined when the command was never started. */
  get exitCode(): Promise<number | undefined> {
    return this.ended.then((code) => (code === notStarted ? undefined : code));
  }

  /** The error that kept the command from starting, unless we cancelled it. */
  get failure(): { readonly error: unknown } | undefined {
    return this.#failure;
  }

  get cutOff(): CutOff | undefined {
    return this.#child?.cutOff;
  }

  get hasRequiredLeftovers(): boolean {
    return this.#child?.hasRequiredLeftovers === true;
  }

  get isFinished(): boolean {
    return this.#child?.isFinished === true;
  }

  endLinger(): void {
    this.#child?.endLinger();
  }

  terminate(): void {
    this.#cancel();
    this.#child?.terminate();
  }

  kill(): void {
    this.#cancel();
    this.#child?.kill();
  }

  survivors(): readonly ProcessEntry[] {
    return this.#child?.survivors() ?? [];
  }

  /** For a worker that is exiting: do not wait for processes that cannot be killed. */
  abandon(): void {
    this.#child?.abandon();
    this.#abandoned.abort();
  }

  /** Without this wait, the output of one command after another would pile up in memory. */
  async stderrWritten(): Promise<void> {
    if (this.#stderrPipe === undefined) return;
    await untilAborted(this.#stderrPipe.written, this.#abandoned.signal).catch(() => {});
  }

  /** The files stay until then, because leftovers may still read the payload or write a result. */
  async cleanUp(cleanup: CleanupOptions): Promise<void> {
    const cleaned = this.#child?.cleanUp(cleanup);
    const exitCode = await this.ended;
    // With `--linger`, a success also depends on the leftovers, which a signal may still end.
    if (exitCode === 0 && isRequired(this.#linger)) await cleaned;
    const checked = !this.#isCancelled && this.#interruption?.check(exitCode);
    this.isInterrupted = (await checked) === true;
    await cleaned;
    this.stderr = await this.#stderrPipe?.end();
    if (this.#held.delivery.keepsResult) this.result = await readResultFile(this.#resultFile);
    const files = [this.#file, this.#resultFile, this.lingerFile, overtimeFileOf(this.lingerFile)];
    await Promise.all(files.map((file) => rm(file, { force: true, recursive: true })));
  }

  #cancel(): void {
    if (!this.#isCancelled && this.#child === undefined) {
      void closePayload(this.#held.delivery.payload);
    }
    this.#isCancelled = true;
  }

  #environment({ commandEnvironment }: MessageCommandDependencies): NodeJS.ProcessEnv {
    const { delivery, transaction } = this.#held;
    const base = commandEnvironment(delivery, this.#file, transaction);
    const env = markedEnvironment(base, [delivery.leaseId]);
    env[resultFileVariable] = this.#resultFile;
    addLingerFile(env, this.lingerFile);
    // An enclosing transaction must not leak into this message's command.
    for (const name of [
      workerTxnVariable,
      workerKeysVariable,
      workerClusterVariable,
      runTxnVariable,
    ])
      delete env[name];
    if (transaction === undefined) return env;
    env[workerTxnVariable] = transaction.txnId;
    env[workerKeysVariable] = transaction.keysFile;
    const socketPath = transaction.openSql(this.#held.hold.ttlMs);
    if (socketPath !== undefined) env[sqlSocketVariable] = socketPath;
    if (transaction.clusterId !== undefined) env[workerClusterVariable] = transaction.clusterId;
    return env;
  }

  async #run(deps: MessageCommandDependencies, onPid: (pid: number) => void): Promise<number> {
    const held = this.#held;
    const { delivery } = held;
    try {
      await savePayload(delivery.payload, this.#file);
      if (delivery.keepsResult) await writeFile(this.#resultFile, "", { mode: 0o600 });
      if (deps.stderrTarget !== undefined) {
        this.#stderrPipe = await StderrPipe.open(`${this.#file}.stderr`, deps.stderrTarget);
      }
      const input = await open(this.#file, "r");
      try {
        // This process may have been paused since the message arrived.
        const isLate = deps.clock.nowMs() >= termAt(held.hold, held.timing);
        if (this.#isCancelled || isLate) return notStarted;
        this.#child = await RunningChild.start({
          command: deps.command,
          env: this.#environment(deps),
          leaseId: delivery.leaseId,
          // Its own group, so that Ctrl-C reaches only the worker and the command can finish.
          scope: "group",
          linger: deps.linger,
          isOverdue: () => deps.clock.nowMs() >= killAt(held.hold),
          stdin: input.fd,
          stderr: this.#stderrPipe?.fd,
          onPid,
        });
      } finally {
        await input.close();
      }
      return await this.#child.ended;
    } catch (error) {
      if (!this.#isCancelled) this.#failure = { error };
      return notStarted;
    }
  }
}
