/** Input and output of `lockd enqueue`. */

import { fstatSync } from "node:fs";
import { expiresBeforeDue } from "../../api/enqueue-times.ts";
import { parsePassThrough } from "../../api/json-text.ts";
import type { BodyIn } from "../../api/lockd.ts";
import { writeFields } from "../../api/operations/fields.ts";
import { queueCalls } from "../../api/operations/queues.ts";
import type { EnqueueRequest, EnqueueResult } from "../../api/queues.ts";
import type { AddScheduleRequest } from "../../api/schedules.ts";
import { UsageError } from "../../api/usage-error.ts";
import { maxDeliveriesDefault } from "../../client/queue/message-fields.ts";
import { firstGiven, parseDuration } from "../../platform/values.ts";
import { Flags, type ParsedFlags } from "../flags.ts";
import { delaySeconds, lifetimeSeconds } from "../input/dates.ts";
import { commandInput, noteFileAsData } from "../input/input.ts";
import { note } from "../output/output.ts";
import { asLines } from "../output/plain-text.ts";
import { shellLine } from "../output/suggestions.ts";
import { secondsInput, wholeInput } from "./queue-input.ts";

export const enqueueFlags = {
  "content-type": Flags.string({
    description: "media type; default application/octet-stream",
  }),
  delay: Flags.string({ description: "deliver it later: a duration such as 30d, or a date" }),
  visibility: Flags.string({ description: "visibility timeout, unless the consumer sets one" }),
  ttl: Flags.string({ description: "drop the message after this time or date; default never" }),
  "max-attempts": Flags.string({
    description: "failures until the message is a dead letter; default 5",
  }),
  "max-deliveries": Flags.string({
    description: "deliveries until it is a dead letter; 0: no limit; default 100",
  }),
  priority: Flags.string({ description: "-100 to 100; higher first; default 0" }),
  group: Flags.string({
    description: "deliver the messages of this group one at a time, in order",
  }),
  "dedupe-key": Flags.string({ description: "add no second message with this dedupe key" }),
  "dedupe-window": Flags.string({
    description: "how long the dedupe key is remembered; default 5m",
  }),
  unique: Flags.string({ description: "add nothing while a message with this key waits or runs" }),
  replace: Flags.boolean({
    description: "with --unique: replace a waiting message, or wait behind a running one",
  }),
  "txn-id": Flags.string({
    description:
      "send it only if this transaction commits " +
      "[env: LOCKD_WORK_TXN_ID, set by lockd work --transaction]",
  }),
  attr: Flags.string({ multiple: true, description: "an attribute; several with commas" }),
  "attr-json": Flags.string({ multiple: true, description: "an attribute of any type" }),
} as const;

/** Flags for enqueueing many messages from a file. */
export const bulkFlags = {
  jsonl: Flags.string({ description: "many messages, one JSON object a line; - for stdin" }),
  parallel: Flags.string({
    description: "concurrent enqueues; above 1 only a group or unique key keeps its order",
  }),
  "continue-on-error": Flags.boolean({ description: "continue after a line that fails" }),
} as const;

export type EnqueueFields = Omit<EnqueueRequest, "namespace" | "queue">;

/** @throws UsageError */
export function enqueueOptionsOf(flags: ParsedFlags<typeof enqueueFlags>): EnqueueFields {
  const maxDeliveries = wholeInput(flags["max-deliveries"], "--max-deliveries", 0);
  const delay = delaySeconds(flags.delay, "--delay");
  const ttlSeconds = lifetimeSeconds(flags.ttl, "--ttl");
  if (expiresBeforeDue({ delay, ttl: ttlSeconds })) {
    note(
      "warning: --ttl counts from now and ends before --delay; the message is never delivered; " +
        "add the delay to --ttl",
    );
  }
  return {
    payloadContentType: firstGiven(flags["content-type"]),
    delaySeconds: delay,
    visibilityTimeoutSeconds: secondsInput(flags.visibility, "--visibility"),
    ttlSeconds,
    maxAttempts: wholeInput(flags["max-attempts"], "--max-attempts", 1),
    maxDeliveries: maxDeliveries ?? maxDeliveriesDefault,
    priority: wholeInput(flags.priority, "--priority", -100),
    group: firstGiven(flags.group),
    dedupeKey: firstGiven(flags["dedupe-key"]),
    dedupeWindowSeconds: secondsInput(flags["dedupe-window"], "--dedupe-window"),
    unique: flags.unique,
    replace: flags.replace || undefined,
    txnId: firstGiven(flags["txn-id"]),
    attributes: attributesInput(flags.attr ?? [], flags["attr-json"] ?? []),
  };
}

/** As `enqueueOptionsOf`, but the TTL is no date: it counts from each occurrence. */
export function scheduleOptionsOf({
  ttl,
  ...flags
}: ParsedFlags<typeof enqueueFlags> & { readonly "no-overlap"?: boolean }): AddScheduleRequest {
  const { visibilityTimeoutSeconds: visibility, ...options } = enqueueOptionsOf(flags);
  return {
    ...options,
    visibilityMs: visibility ? visibility * 1000 : undefined,
    ttlMs: (ttl !== undefined && parseDuration(ttl, "--ttl")) || undefined,
    noOverlap: flags["no-overlap"],
  };
}

/** @throws UsageError */
export function attributesInput(
  texts: readonly string[],
  jsons: readonly string[],
): Readonly<Record<string, unknown>> | undefined {
  const fields = new Map<string, string>();
  for (const text of texts.flatMap((one) => one.split(","))) {
    const { name, value } = pairOf(text, "--attr");
    fields.set(name, JSON.stringify(value));
  }
  for (const text of jsons) {
    const { name, value } = pairOf(text, "--attr-json");
    fields.set(name, checkedJson(name, value));
  }
  if (fields.size === 0) return undefined;
  const json = [...fields].map(([name, value]) => `${JSON.stringify(name)}:${value}`);
  return parsePassThrough(`{${json.join(",")}}`) as Readonly<Record<string, unknown>>;
}

function pairOf(text: string, flag: string): { readonly name: string; readonly value: string } {
  const at = text.indexOf("=");
  const name = text.slice(0, Math.max(0, at)).trim();
  if (name === "") throw new UsageError(`${flag} "${text}" must be NAME=VALUE`);
  return { name, value: text.slice(at + 1).trim() };
}

function checkedJson(name: string, text: string): string {
  try {
    JSON.parse(text);
    return text;
  } catch (error) {
    throw new UsageError(`--attr-json ${name} is not JSON: ${text}`, error);
  }
}

export function enqueueText(result: EnqueueResult): string {
  const { messageId, attempts, maxAttempts, duplicate, replaced, txnId } = result;
  const known = (duplicate ? " duplicate=true" : "") + (replaced ? " replaced=true" : "");
  const waits = txnId === undefined ? "" : ` txn_id=${txnId}`;
  const counts = `attempts=${attempts} max_attempts=${maxAttempts}`;
  return asLines(`message_id=${messageId} ${counts}${known}${waits}`);
}

export function enqueueJson(result: EnqueueResult): Readonly<Record<string, unknown>> {
  const json = writeFields(queueCalls.enqueue.response, result);
  return { ...json, duplicate: result.duplicate ? true : undefined };
}

interface EnqueueArgs {
  readonly queue: string | undefined;
  readonly payload: string | undefined;
}

/**
 * Assigns the positional arguments. With `--queue`, a single argument is the payload, unless it
 * repeats the queue name and the payload is given by a flag.
 */
export function enqueueArgsOf(
  named: string | undefined,
  { queue, payload }: EnqueueArgs,
  hasPayload: boolean,
): EnqueueArgs {
  const isAgain = hasPayload && queue === named;
  const isPayload = named !== undefined && payload === undefined && !isAgain;
  return isPayload ? { queue: undefined, payload: queue } : { queue, payload };
}

/**
 * The payload from the argument, `--file` or `--data`, else empty.
 * @param words the command line, for the advice if piped input is left unread
 * @throws UsageError for an argument beside one of the flags
 */
export function payloadInput(
  words: readonly string[],
  typed: string | undefined,
  { data, file }: { readonly data?: string | undefined; readonly file?: string | undefined },
): BodyIn {
  if (typed !== undefined && (data ?? file) !== undefined) {
    throw new UsageError("the payload is given twice: as an argument, and with --data or --file");
  }
  if (file !== undefined && data !== undefined) {
    note("warning: --data is ignored, because --file names the payload");
  }
  if (file !== undefined) return commandInput(file).stream();
  if (typed === "-") return commandInput("-").stream();
  const text = typed ?? data;
  if (text === undefined && isPiped()) {
    const command = shellLine([...words, "-"]) ?? "enqueue QUEUE -";
    note(`warning: the message is empty; to send standard input: lockd ${command}`);
  }
  noteFileAsData(data);
  return Buffer.from(text ?? "");
}

/** Checks without reading: inside a `while read` loop, standard input belongs to the loop. */
function isPiped(): boolean {
  try {
    const input = fstatSync(0);
    return input.isFIFO() || input.isSocket() || (input.isFile() && input.size > 0);
  } catch {
    // Standard input is closed.
    return false;
  }
}
