/**
 * What frames and checkpoints share as objects: a numbered name, and their beginning. That is seven
 * letters, a format byte and one frame of entries, of which the first holds the head, as JSON.
 */
import { StoreFailure } from "../../engine/ports/store.ts";
import { decodeFrame, encodeFrame, type JournalEntry } from "../frames/entry-frame.ts";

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

export function encodeHeaded(magic: string, head: object, more: readonly JournalEntry[]): Buffer {
  const first = { name: "", seq: 0, bytes: Buffer.from(JSON.stringify(head)) };
  const frame = encodeFrame([first, ...more], format);
  return Buffer.concat([Buffer.from(magic), Buffer.of(format), frame]);
}

/** @throws StoreFailure "corrupt" */
export function decodeHeaded<Head>(magic: string, bytes: Buffer, place: string) {
  if (bytes.length < magicBytes || bytes.toString("latin1", 0, magic.length) !== magic) {
    throw new StoreFailure("corrupt", `${place} was not written by lockd`);
  }
  const found = bytes[magic.length];
  if (found !== format) throw fromNewerLockd(place, `format ${found}`);
  const frame = decodeFrame(bytes, magicBytes, format);
  const first = frame?.entries[0]?.bytes;
  if (frame === undefined || first === undefined) {
    throw new StoreFailure("corrupt", `${place} is damaged: its checksum does not fit`);
  }
  const head = JSON.parse(Buffer.from(first).toString()) as Head;
  return { head, entries: frame.entries.slice(1), end: frame.end };
}

export function fromNewerLockd(place: string, what: string): StoreFailure {
  return new StoreFailure("corrupt", `${place} has ${what}, which only a newer lockd knows`);
}
