/** The progress of a running job, on its way from the handler to an extension of the lease. */
import { progressBytesMax, storableJson } from "../../api/job-outcomes.ts";
import type { JsonText } from "../../api/json-text.ts";
import type { Delivery } from "../../api/queues.ts";
import { type ClientLogger, warnProgram } from "../calls/client-options.ts";
import { extendMsMax } from "./message-fields.ts";
import type { MessageHost } from "./message-parts.ts";

/** Milliseconds between two reports of a job at least, because each is a durable write. */
const pauseMs = 1_000;

type Job = Pick<Delivery, "queue" | "messageId">;

/** The queues that each client has warned of: their other jobs would repeat the warning. */
const warnedQueues = new WeakMap<object, Set<string>>();

export function warnOfDroppedProgress(
  { options }: { readonly options: { readonly logger: ClientLogger } },
  { queue, messageId }: Job,
  why: string,
): void {
  const warned = warnedQueues.get(options) ?? new Set();
  if (warned.has(queue)) return;
  warnedQueues.set(options, warned.add(queue));
  const text = `the progress of job ${messageId} of ${queue} is dropped: ${why}`;
  warnProgram(options.logger, "client.queue.progress_dropped", text);
}

/** Takes the value as it is now. One that cannot be stored is dropped with a warning. */
export function checkedProgress(
  host: Pick<MessageHost, "options">,
  job: Job,
  value: unknown,
): JsonText | undefined {
  return storableJson(value, progressBytesMax, (why) => warnOfDroppedProgress(host, job, why));
}

interface RunningJob extends Job {
  readonly visibilityMs: number;
  extendNow(o: { timeoutMs: number }, stored: { progress: JsonText }): Promise<unknown>;
}

/**
 * Sends the first value at once, and after that the latest one once a second. The message's
 * extender keeps running meanwhile, because the handler may block the event loop after a report.
 */
export class ProgressReporter {
  readonly #host: Pick<MessageHost, "options">;
  readonly #job: RunningJob;
  #unsent: JsonText | undefined;
  #mode: "idle" | "sending" | "ended" = "idle";
  #pausedUntilMs = Number.NEGATIVE_INFINITY;
  #timer: { cancel(): void } | undefined;

  constructor(host: Pick<MessageHost, "options">, job: RunningJob) {
    this.#host = host;
    this.#job = job;
  }

  report(value: unknown): void {
    this.#unsent = checkedProgress(this.#host, this.#job, value) ?? this.#unsent;
    // A handler that only awaits promises lets no timer fire.
    if (this.#host.options.clock.monotonicMs() >= this.#pausedUntilMs) this.#send();
  }

  /** Sends no more. @returns true if a report is still on its way */
  end(): boolean {
    const isSending = this.#mode === "sending";
    this.#mode = "ended";
    this.#timer?.cancel();
    return isSending;
  }

  #send(): void {
    const progress = this.#unsent;
    if (this.#mode !== "idle" || progress === undefined) return;
    this.#mode = "sending";
    this.#unsent = undefined;
    this.#timer?.cancel();
    // A call that hangs must not hold up the next extension, or the ack, until the lease is over.
    const timeoutMs = Math.ceil(Math.min(extendMsMax, this.#job.visibilityMs / 4));
    void this.#job
      .extendNow({ timeoutMs }, { progress })
      .catch(() => {
        // The extender reports a lost lease. After an outage, the value is sent again.
        this.#unsent ??= progress;
      })
      .then(() => this.#pause());
  }

  #pause(): void {
    if (this.#mode === "ended") return;
    const { clock } = this.#host.options;
    this.#mode = "idle";
    this.#pausedUntilMs = clock.monotonicMs() + pauseMs;
    this.#timer = clock.schedule(pauseMs, () => this.#send());
  }
}
