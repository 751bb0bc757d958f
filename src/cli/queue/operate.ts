/** What the commands that operate a queue have in common. */
import type { Lockd, LockdCall } from "../../api/lockd.ts";
import { writeFields } from "../../api/operations/fields.ts";
import { queueConfig } from "../../api/operations/queues.ts";
import type { ConfigureRequest, QueueAddress, Queues } from "../../api/queues.ts";
import { UsageError } from "../../api/usage-error.ts";
import { BaseCommand } from "../base-command.ts";
import { optionalArg, outputFlag, type ParsedFlags } from "../flags.ts";
import { note, writeResult } from "../output/output.ts";
import { asLines } from "../output/plain-text.ts";
import { namedQueueFlags, queueAndRest, queueArgs } from "./queue-input.ts";
import { keepText } from "./queue-output.ts";

export const operateFlags = { ...namedQueueFlags, output: outputFlag("text", "json") };

export const messageArgs = { ...queueArgs, message: optionalArg("message id, a UUIDv7") };

/** The queue and the one message that a command names. @throws UsageError */
export function namedMessage(
  flags: ParsedFlags<typeof namedQueueFlags>,
  words: readonly string[],
  listing = "lockd queue peek",
) {
  const { address, rest } = queueAndRest(flags, words, process.env);
  const [messageId] = rest;
  if (messageId !== undefined && rest.length === 1) return { ...address, messageId };
  throw new UsageError(`name one MESSAGE; ${listing} shows them`);
}

/** The same for a command with a flag that takes the place of the message. @throws UsageError */
export function messageOrFlag(
  flags: ParsedFlags<typeof namedQueueFlags>,
  words: readonly string[],
  flag: string,
  hasFlag: boolean,
): QueueAddress & { readonly messageId?: string } {
  const { address, rest } = queueAndRest(flags, words, process.env);
  if (hasFlag !== (rest.length === 0)) {
    throw new UsageError(`name one MESSAGE or give ${flag}; lockd queue peek shows the messages`);
  }
  return hasFlag ? address : namedMessage(flags, words);
}

/** The queue of a command that has no other argument. @throws UsageError */
export function onlyQueue(flags: ParsedFlags<typeof namedQueueFlags>, words: readonly string[]) {
  const { address, rest } = queueAndRest(flags, words, process.env);
  if (rest.length === 0) return address;
  throw new UsageError(`the queue is given twice: ${rest[0]} and --queue ${address.queue}`);
}

/** Changes the settings of a queue, and prints them. */
export async function configure(
  lockd: Pick<Lockd, "queues" | "observation">,
  flags: Parameters<typeof writeResult>[0],
  request: ConfigureRequest,
  call: LockdCall,
): Promise<void> {
  const config = await lockd.queues.configure(request, call);
  const hasKeep = (request.keepSeconds ?? config.keepSeconds) !== undefined;
  const keep = hasKeep ? ` keep=${keepText(config) || "none"}` : "";
  const text = `paused=${config.paused === true} rate=${config.rate ?? "none"}${keep}`;
  await writeResult(flags, { paused: false, ...writeFields(queueConfig, config) }, asLines(text));
  // A keep time is best set before the first message.
  if (request.keepSeconds && request.rate === undefined) return;
  // Any name can be paused, so a mistyped one would look like success while the real queue runs on.
  const { namespace, queue } = request;
  const first = lockd.observation.messages({ namespace, queue, limit: 1 }, call);
  const page = await first.catch(() => undefined);
  if (page?.messages.length !== 0 || page.more) return;
  note(`${queue} has no messages; if you expected some, check name and namespace: lockd queue ls`);
}

/**
 * For a command that found nothing to do, since a mistyped name would look like success. A queue
 * exists only through its records, so an emptied one looks the same. True if it wrote the note.
 */
export async function noteIfUnknown(
  queues: Pick<Queues, "list">,
  { namespace, queue }: QueueAddress,
  call: LockdCall,
): Promise<boolean> {
  // The command has succeeded, also for a client that may not list queues.
  const page = await queues.list({ namespace, queue }, call).catch(() => undefined);
  if (page?.queues.length !== 0) return false;
  note(`the queue ${queue} is unknown or empty; check name and namespace: lockd queue ls`);
  return true;
}

/** Pause or resume. */
export abstract class PauseCommand extends BaseCommand {
  static override args = queueArgs;
  static override flags = operateFlags;
  protected abstract readonly paused: boolean;

  override async run(): Promise<void> {
    const { flags, argv } = await this.parse(this.constructor as typeof PauseCommand);
    const request = { ...onlyQueue(flags, argv), paused: this.paused };
    const { lockd } = await this.connect();
    await configure(lockd, flags, request, this.call);
  }
}
