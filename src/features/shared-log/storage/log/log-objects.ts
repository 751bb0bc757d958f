/**
 * What the objects of frames and checkpoints share: a numbered name, and how they begin. The
 * beginning is a magic of seven letters, a format byte and one frame of entries, whose first entry
 * holds the head as JSON.
 */
import { orUndefined } from "../../../../api/or-undefined.ts";
import { StoreFailure } from "../../../../ports/store.ts";
import {
  decodeFrame,
  encodeFrame,
  type JournalEntry,
  malformedError,
} from "../../../../storage/common/entry-frame.ts";

export const framePrefix = "log/";
export const checkpointPrefix = "checkpoint/";

/** Names are padded, so that a listing shows them in order. */
const numberDigits = 15;

const format = 1;
const magicBytes = 8;

export function numberedName(prefix: string, number: number): string {
  return prefix + String(number).padStart(numberDigits, "0");
}

/** Undefined for a name that lockd did not make. */
export function numberOfName(prefix: string, name: string): number | undefined {
  const number = Number(name.slice(prefix.length));
  return number > 0 && numberedName(prefix, number) === name ? number : undefined;
}

export function encodeLogObject(
  magic: string,
  head: object,
  more: readonly JournalEntry[],
): Buffer {
  const first = { name: "", seq: 0, bytes: Buffer.from(JSON.stringify(head)) };
  const frame = encodeFrame([first, ...more], format);
  return Buffer.concat([Buffer.from(magic), Buffer.of(format), frame]);
}

/** A test for each field of a JSON object. */
export type Shape<Value> = { readonly [Name in keyof Value]-?: (field: unknown) => boolean };

export function hasShape<Value>(value: unknown, shape: Shape<Value>): value is Value {
  if (typeof value !== "object" || value === null) return false;
  const tests = Object.entries<(field: unknown) => boolean>(shape);
  return tests.every(([name, test]) => test(Reflect.get(value, name)));
}

export const isText = (value: unknown): boolean => typeof value === "string";

/** The upper bound is that of a `Date`. */
export const isAmount = (value: unknown): boolean =>
  typeof value === "number" && value >= 0 && value <= 8.64e15;

/** Undefined if the bytes are not JSON. */
export function jsonIn(bytes: Uint8Array): unknown {
  return orUndefined(() => JSON.parse(Buffer.from(bytes).toString()));
}

/** The caller must check the shape of the head. @throws StoreFailure "corrupt" */
export function decodeLogObject(magic: string, bytes: Buffer, label: string) {
  if (bytes.length < magicBytes || bytes.toString("latin1", 0, magic.length) !== magic) {
    throw new StoreFailure("corrupt", `${label} was not written by lockd`);
  }
  const found = bytes[magic.length];
  if (found !== format) throw newerFormatError(label, `format ${found}`);
  const frame = decodeFrame(bytes, magicBytes, format, label);
  if (frame === undefined) {
    throw new StoreFailure("corrupt", `${label} is damaged: its checksum does not fit`);
  }
  const first = frame.entries[0]?.bytes;
  if (first === undefined) throw malformedError(label);
  return { head: jsonIn(first), entries: frame.entries.slice(1), end: frame.end };
}

export function newerFormatError(label: string, what: string): StoreFailure {
  return new StoreFailure("corrupt", `${label} has ${what}, which only a newer lockd knows`);
}
