/** Dead letters: the table of `dlq ls`, and the redrive and purge commands. */

import { LockdError } from "../../api/errors.ts";
import { beginningOf, reasonText } from "../../api/last-error.ts";
import type { LockdCall } from "../../api/lockd.ts";
import type { DeadLetter, DeadLetterChange, QueueAddress, Queues } from "../../api/queues.ts";
import { UsageError } from "../../api/usage-error.ts";
import { deadLetterSteps, previewDeadLetters } from "../../client/queue/bulk-calls.ts";
import { BulkChange } from "../../client/queue/bulk-change.ts";
import { damagedLetters } from "../../client/queue/message-fields.ts";
import { abortLater } from "../../platform/pause.ts";
import { isoTime } from "../../platform/text.ts";
import { BaseCommand } from "../base-command.ts";
import { destructiveFlags, Flags, outputFlag, progressFlag } from "../flags.ts";
import { confirm } from "../input/prompt.ts";
import { PartialFailure } from "../output/failure-report.ts";
import { formatOf, note, writeResult } from "../output/output.ts";
import { asLines, table } from "../output/plain-text.ts";
import { Progress, type ProgressMode, progressMode } from "../output/progress.ts";
import { noteIfUnknown } from "./operate.ts";
import { namedQueueFlags, queueAndRest, queueArgs } from "./queue-input.ts";

/**
 * Dead letters per call: few enough to keep progress and signals responsive, and enough to make the
 * overhead per call negligible.
 */
const batchSize = 100;

/** How long a call may continue after a signal, so that its result can be reported. */
const graceMs = 3_000;

/** Name of the count in each command's output. */
const countFields = { redrive: "redriven", purge: "purged", retry: "retried" } as const;

/** Redrive or purge: all dead letters of a queue, or those that are named. */
export abstract class DeadLettersCommand extends BaseCommand {
  static override strict = false;
  static override args = queueArgs;
  static override flags = {
    ...namedQueueFlags,
    all: Flags.boolean({ description: "all dead letters of the queue" }),
    ...destructiveFlags,
    ...progressFlag,
    output: outputFlag("text", "json"),
  };
  protected abstract readonly kind: "redrive" | "purge";

  override async run(): Promise<void> {
    const { flags, argv } = await this.parse(this.constructor as typeof DeadLettersCommand);
    const { kind } = this;
    const { address, rest } = queueAndRest(flags, argv, process.env);
    const chosen = chosenLetters(rest, flags.all);
    if (kind === "purge" && !flags["dry-run"]) {
      const what = chosen === undefined ? "all dead letters" : `${chosen.length} named`;
      await confirm(`delete ${what} of ${address.queue} for good?`, flags.yes);
    }
    const call = this.interruptibleCall();
    const { queues } = (await this.connect()).lockd;
    const field = countFields[kind];
    const isText = formatOf(flags) !== "json";
    if (flags["dry-run"]) {
      const { count, messageIds, damaged } = await previewDeadLetters(
        queues,
        address,
        chosen,
        call,
      );
      const json = { dry_run: true, [field]: count, message_ids: messageIds };
      const more = count > messageIds.length ? [`and ${count - messageIds.length} more`] : [];
      const lines = [`would be ${field}: ${count}`, ...messageIds, ...more];
      await writeResult(flags, json, asLines(lines));
      const unreadable = damagedLetters(address.queue, damaged);
      if (unreadable !== undefined) note(unreadable.detail);
      else if (count === 0 && isText) await noteIfUnknown(queues, address, call);
      return;
    }
    const progress = progressMode(flags);
    const work = { kind, address, chosen, progress, stop: call.signal };
    const changed = await changeLetters(queues, { ...work, correlationId: call.correlationId });
    await writeResult(flags, { [field]: changed }, asLines(`${field}=${changed}`));
    if (changed === 0 && isText) await noteIfUnknown(queues, address, call);
  }
}

/** The message ids given, or undefined for `--all`. @throws UsageError */
function chosenLetters(words: readonly string[], all: boolean): readonly string[] | undefined {
  if (all && words.length > 0) throw new UsageError("name messages, or --all, not both");
  if (!all && words.length === 0)
    throw new UsageError("name the messages (lockd queue dlq ls shows them), or --all");
  return all ? undefined : words;
}

export interface LetterWork {
  readonly kind: "redrive" | "purge";
  readonly address: QueueAddress;
  /** Message ids; undefined for all dead letters of the queue. */
  readonly chosen: readonly string[] | undefined;
  readonly progress: ProgressMode;
  /** Stops the work after the current call. */
  readonly stop: AbortSignal;
  readonly correlationId: string | undefined;
}

/** Returns the number of letters changed. @throws PartialFailure when stopped partway */
export function changeLetters(queues: Queues, work: LetterWork): Promise<number> {
  return changeInSteps(queues, { ...work, counted: "letters" }, (call) =>
    steps(queues, work, call),
  );
}

interface SteppedWork extends Omit<LetterWork, "kind"> {
  readonly kind: keyof typeof countFields;
  readonly counted: "letters" | "messages" | "outcomes";
  /** Name of the count, if it is not that of `kind`. */
  readonly field?: string | undefined;
}

/** Adds up the steps and shows the progress. @throws PartialFailure when stopped partway */
export async function changeInSteps(
  queues: Queues,
  work: SteppedWork,
  stepsOf: (call: LockdCall) => AsyncIterable<Omit<DeadLetterChange, "more">>,
): Promise<number> {
  const { kind, address, chosen, progress: mode, stop, counted, field = countFields[kind] } = work;
  const call = { signal: abortLater(stop, graceMs), correlationId: work.correlationId };
  const total = chosen?.length ?? (await totalOf(queues, work, call));
  const label = `${kind} ${address.queue}`;
  const progress = new Progress({ label, total, counted }, mode);
  const change = new BulkChange(address.queue ?? "", counted === "letters" ? counted : "messages");
  const done = () => ({ field, total, count: change.count });
  progress.start();
  try {
    for await (const step of stepsOf(call)) {
      change.add(step.changed, step);
      progress.reach(change.count);
    }
  } catch (cause) {
    const isOutcomeUnknown =
      call.signal.aborted || (cause instanceof LockdError && cause.outcomeUnknown);
    if (change.count === 0 && !isOutcomeUnknown && !stop.aborted) throw cause;
    throw new PartialFailure({
      ...done(),
      cause,
      isOutcomeUnknown,
      isResumable: chosen === undefined,
    });
  } finally {
    progress.stop();
  }
  const cause = change.error();
  if (cause === undefined) return change.count;
  throw new PartialFailure({ ...done(), cause, isOutcomeUnknown: false, isResumable: false });
}

/** Yields the result of each call. */
async function* steps(
  queues: Queues,
  { kind, address, chosen, stop }: LetterWork,
  call: LockdCall,
): AsyncGenerator<DeadLetterChange> {
  const change = (choice: { messageId?: string; cursor?: string | undefined }) => {
    stop.throwIfAborted();
    return queues[kind]({ ...address, ...choice }, call);
  };
  const all = { all: true, limit: batchSize };
  if (chosen === undefined) yield* deadLetterSteps((cursor) => change({ ...all, cursor }));
  else for (const messageId of chosen) yield await change({ messageId });
}

/** The total for the progress display; undefined when progress is off or the count is partial. */
async function totalOf(
  queues: Queues,
  { kind, address: { namespace, queue }, progress: mode, counted }: SteppedWork,
  call: LockdCall,
): Promise<number | undefined> {
  if (mode === "off" || counted === "outcomes") return undefined;
  // Errors are ignored here; the redrive or purge itself reports them.
  const page = await queues.list({ namespace, queue }, call).catch(() => undefined);
  const found = page?.queues.find((one) => one.queue === queue);
  if (found?.atLeast?.includes(counted === "letters" ? "dead" : counted)) return undefined;
  if (kind === "retry") return found?.retrying;
  return found && (counted === "letters" ? found.dead : found.ready + found.delayed);
}

/** Reasons are truncated to this in the table; JSON output and `dlq show` have the full text. */
const reasonLengthMax = 180;

export function letterTable(letters: readonly DeadLetter[]): string {
  const rows = letters.map((letter) => [
    letter.messageId,
    isoTime(letter.diedAtUnix),
    String(letter.attempts),
    String(letter.failureAttempts),
    String(letter.payloadBytes),
    shortened(reasonText(letter.lastError)),
  ]);
  return table(["MESSAGE", "DIED", "ATTEMPTS", "FAILED", "BYTES", "REASON"], rows);
}

function shortened(text: string): string {
  return text.length > reasonLengthMax ? `${beginningOf(text, reasonLengthMax - 1)}…` : text;
}
