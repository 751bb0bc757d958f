/** Converts the bodies that programs pass (text, bytes, streams, functions) for the transports. */
import { isReplayable, type ReplayableBody } from "../../api/bodies.ts";
import { LockdConfigError } from "../../api/errors.ts";
import type { BodyIn } from "../../api/lockd.ts";
import { type SpooledBody, spoolBody } from "../../platform/files/body-spool.ts";
import { describeFailure } from "../../platform/text.ts";
import { invalidOption } from "../arguments/argument-checks.ts";
import { copyOfBody } from "../arguments/copies.ts";
import type { BodyInput, BodySource } from "./call-types.ts";
import { type Destination, warnOfLostData } from "./lost-data.ts";

/** A body that can be resent: a function is called once per attempt, a stream is spooled. */
export async function replayableBody(input: BodyInput): Promise<SpooledBody> {
  const body = streamedBody(input);
  return isReplayable(body) ? { body, dispose: () => Promise.resolve() } : await spoolBody(body);
}

/** A body that is never spooled; it can be resent only if its source can be read again. */
export function streamedBody(input: BodyInput): BodyIn {
  if (typeof input === "function") {
    return replayableFrom(undefined, async function* () {
      yield* chunksOf(await input());
    });
  }
  if (typeof input === "string") return Buffer.from(input);
  if (input instanceof Uint8Array) return copyOfBody(input);
  return input instanceof Blob
    ? replayableFrom(input.size, () => chunksOf(input))
    : chunksOf(input);
}

/** A body for a single attempt, never spooled. */
export async function oneShotBody(input: BodyInput): Promise<BodyIn> {
  const source = typeof input === "function" ? await input() : copyOfBody(input);
  return chunksOf(source);
}

/** JSON text of a value. @throws LockdConfigError when it has none */
export function jsonBody(value: unknown, destination?: Destination): Uint8Array {
  let text: unknown;
  try {
    text = JSON.stringify(value);
  } catch (cause) {
    const message = `the value has no JSON form: ${describeFailure(cause).detail}`;
    throw new LockdConfigError("invalid_option", message, { cause });
  }
  if (typeof text !== "string") throw invalidOption("a value without JSON form cannot be saved");
  if (destination !== undefined) warnOfLostData(value, text, destination);
  return Buffer.from(text);
}

function replayableFrom(
  size: number | undefined,
  read: () => AsyncGenerator<Uint8Array>,
): ReplayableBody {
  return { replayable: true, size, [Symbol.asyncIterator]: read };
}

async function* chunksOf(source: BodySource): AsyncGenerator<Uint8Array> {
  if (typeof source === "string") yield Buffer.from(source);
  else if (source instanceof Uint8Array) yield source;
  else if (source instanceof Blob) yield* source.stream();
  else if (typeof source === "object" && source !== null && Symbol.asyncIterator in source) {
    for await (const chunk of source) {
      if (chunk instanceof Uint8Array) yield chunk;
      else if (typeof chunk === "string") yield Buffer.from(chunk);
      else throw invalidOption("the body stream yields something other than bytes");
    }
  } else throw invalidOption("a body must be text, bytes, a Blob or a stream");
}
