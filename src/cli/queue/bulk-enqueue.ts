/** `lockd enqueue --jsonl`: many messages, one JSON object a line. */

import type { LockdError } from "../../api/errors.ts";
import { isJsonObject, JsonText, parseJson, plainJson } from "../../api/json-text.ts";
import type { LockdCall } from "../../api/lockd.ts";
import type { EnqueueResult, QueueAddress, Queues } from "../../api/queues.ts";
import { reasonOf, UsageError } from "../../api/usage-error.ts";
import { enqueueAll } from "../../client/queue/bulk-calls.ts";
import { plural, shellWord } from "../../platform/text.ts";
import type { ParsedFlags } from "../flags.ts";
import { delaySeconds, lifetimeSeconds } from "../input/dates.ts";
import { commandInput } from "../input/input.ts";
import { inputLines, lineText } from "../input/input-text.ts";
import { note, writeOut } from "../output/output.ts";
import { asLines } from "../output/plain-text.ts";
import { type bulkFlags, enqueueJson, type MessageOptions } from "./enqueue-input.ts";
import { secondsInput, wholeInput } from "./queue-input.ts";

/** Interval of progress notes, which are shown on a terminal only. */
const progressMs = 1_000;

/** Limit on concurrent enqueues. */
const bulkParallelMax = 64;

interface BulkTarget {
  readonly queues: Pick<Queues, "enqueue">;
  readonly address: QueueAddress;
  readonly defaults: MessageOptions;
  readonly call: LockdCall;
}

/** Enqueues the file's messages and prints a summary. @throws the first failure */
export async function runBulk(
  flags: ParsedFlags<typeof bulkFlags>,
  target: BulkTarget,
  /** Print one JSON result per line on standard output. */
  asJson: boolean,
): Promise<void> {
  const parallel = wholeInput(flags.parallel, "--parallel", 1) ?? 1;
  if (parallel > bulkParallelMax) {
    throw new UsageError(`--parallel may be ${bulkParallelMax} at most`);
  }
  let done = 0;
  const noteProgress = (): void => note(`${done} enqueued`);
  const progress = process.stderr.isTTY ? setInterval(noteProgress, progressMs) : undefined;
  try {
    const input = commandInput(flags.jsonl, "pipe it into --jsonl -");
    const { enqueued, failed, error, withoutPayload } = await bulkEnqueue(input.stream(), {
      ...target,
      name: input.name,
      parallel,
      continueOnError: flags["continue-on-error"] === true,
      done: async (result) => {
        done += 1;
        if (asJson) await writeOut(`${JSON.stringify(enqueueJson(result))}\n`);
      },
      failed: (line, reason) => note(`line ${line}: ${reason.message}`),
    });
    if (withoutPayload.count > 0) {
      const lines = `${plural(withoutPayload.count, "line")} (first: line ${withoutPayload.first})`;
      note(`warning: no payload in ${lines}, so the message is empty; if meant, add "payload": ""`);
    }
    const summary = `enqueued=${enqueued} failed=${failed}`;
    if (asJson || error !== undefined) note(summary);
    else await writeOut(asLines(summary));
    if (error !== undefined) throw error;
  } finally {
    clearInterval(progress);
  }
}

export interface BulkOptions extends BulkTarget {
  /** The file name, for error messages. */
  readonly name: string;
  readonly parallel: number;
  readonly continueOnError: boolean;
  /** Called per enqueued message; in line order when `parallel` is 1. */
  readonly done: (result: EnqueueResult) => Promise<void>;
  readonly failed: (line: number, error: LockdError) => void;
}

/** `error` is the first failure, which determines the exit code. */
export async function bulkEnqueue(source: AsyncIterable<Uint8Array>, options: BulkOptions) {
  const { queues, address, defaults, name } = options;
  let first: LockdError | undefined;
  const withoutPayload = { count: 0, first: 0 };
  const counts = await enqueueAll(queues, inputLines(source, name), {
    ...options,
    messageOf: ({ bytes, number }) => {
      const { payload, messageOptions, hasPayload } = parseMessageLine(lineText(bytes), defaults);
      if (!hasPayload) {
        withoutPayload.count += 1;
        withoutPayload.first ||= number;
      }
      return { request: { ...address, ...messageOptions }, payload };
    },
    onEnqueued: options.done,
    onFailed: ({ number }, error) => {
      const message = `${name}, line ${number}: ${error.message}`;
      first ??= error instanceof UsageError ? new UsageError(message, error) : error;
      options.failed(number, error);
    },
  });
  return { ...counts, error: first, withoutPayload };
}

type Fields = Readonly<Record<string, unknown>>;

/** Maps each optional field of a line to its request field and parser. */
const optionFields = {
  content_type: ["payloadContentType", textOf],
  delay: ["delaySeconds", secondsBy(delaySeconds)],
  visibility: ["visibilityTimeoutSeconds", secondsBy(secondsInput)],
  ttl: ["ttlSeconds", secondsBy(lifetimeSeconds)],
  max_attempts: ["maxAttempts", wholeOf],
  max_deliveries: ["maxDeliveries", wholeOf],
  priority: ["priority", wholeOf],
  group: ["group", textOf],
  dedupe_key: ["dedupeKey", textOf],
  dedupe_window: ["dedupeWindowSeconds", secondsBy(secondsInput)],
  attributes: ["attributes", objectOf],
} as const satisfies Readonly<
  Record<string, [keyof MessageOptions, (value: unknown, name: string) => unknown]>
>;

/**
 * A string payload is sent as is, any other value as JSON; omitted fields default to the flags.
 * @throws UsageError
 */
export function parseMessageLine(
  text: string,
  defaults: MessageOptions,
): {
  readonly payload: Uint8Array;
  readonly messageOptions: MessageOptions;
  readonly hasPayload: boolean;
} {
  const { payload, payload_base64: base64, ...rest } = lineFields(text);
  const hasPayload = payload !== undefined || base64 !== undefined;
  const messageOptions: Record<string, unknown> = { ...defaults };
  for (const [name, value] of Object.entries(rest)) {
    if (!Object.hasOwn(optionFields, name)) {
      const known = ["payload", "payload_base64", ...Object.keys(optionFields)].join(", ");
      const advice = hasPayload ? "" : `; to send each line as it is, ${through("{payload: .}")}`;
      throw new UsageError(`field "${name}" is unknown; known are ${known}${advice}`);
    }
    const [option, read] = optionFields[name as keyof typeof optionFields];
    messageOptions[option] = read(value, name);
  }
  const isJson = payload !== undefined && typeof payload !== "string";
  if (isJson) messageOptions.payloadContentType ??= "application/json";
  return { payload: payloadOf(payload, base64), messageOptions, hasPayload };
}

function through(filter: string): string {
  return `pipe the input through jq -c ${shellWord(filter)} into --jsonl -`;
}

function lineFields(text: string): Fields {
  if (text.trimStart().startsWith("[")) {
    throw new UsageError(`a JSON array, not a JSON object on each line; ${through(".[]")}`);
  }
  let value: unknown;
  try {
    value = parseJson(text, ["payload", "attributes"]);
  } catch (error) {
    const isOtherLayout = /^\s*\{\s*$|\}\s*\{/.test(text);
    const layout = `each object needs one line that ends in LF; ${through(".")}`;
    throw new UsageError(`not JSON: ${isOtherLayout ? layout : reasonOf(error)}`, error);
  }
  if (!isJsonObject(value)) throw new UsageError("not a JSON object");
  return value;
}

function payloadOf(payload: unknown, provided: unknown): Uint8Array {
  if (provided !== undefined) {
    if (payload !== undefined) {
      throw new UsageError("payload and payload_base64 exclude each other");
    }
    const base64 = textOf(provided, "payload_base64");
    if (!/^[A-Za-z0-9+/]*={0,2}$/.test(base64)) {
      throw new UsageError("payload_base64 is not base64");
    }
    return Buffer.from(base64, "base64");
  }
  if (payload === undefined) return new Uint8Array(0);
  if (typeof payload === "string") return Buffer.from(payload);
  return Buffer.from(payload instanceof JsonText ? payload.text : JSON.stringify(payload));
}

function textOf(value: unknown, name: string): string {
  if (typeof value === "string") return value;
  throw new UsageError(`${name} must be a text`);
}

function wholeOf(value: unknown, name: string): unknown {
  if (Number.isSafeInteger(value)) return value;
  throw new UsageError(`${name} must be a whole number`);
}

/** Accepts a number of seconds, or text as the flag of that name takes it. */
function secondsBy(parse: typeof secondsInput) {
  return (value: unknown, name: string): number | undefined => {
    if (typeof value === "number" && value >= 0) return Math.ceil(value);
    if (typeof value === "string") return parse(value, name);
    throw new UsageError(`${name} must be seconds, or a duration such as "1m30s"`);
  };
}

function objectOf(value: unknown, name: string): unknown {
  if (isJsonObject(plainJson(value))) return value;
  throw new UsageError(`${name} must be an object`);
}
