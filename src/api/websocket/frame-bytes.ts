import { isUtf8 } from "node:buffer";

/** Bytes in JSON: UTF-8 as a string, anything else as `{"base64": "..."}`. */
export type JsonBytes = string | { readonly base64: string };

export function toJsonBytes(bytes: Uint8Array): JsonBytes {
  const buffer = Buffer.isBuffer(bytes)
    ? bytes
    : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  return isUtf8(buffer) ? buffer.toString() : { base64: buffer.toString("base64") };
}

export function isJsonBytes(value: unknown): value is JsonBytes {
  if (typeof value === "string") return value.isWellFormed();
  const text = (value as { readonly base64?: unknown } | null)?.base64;
  // Node would skip the characters that are not base64, and so store other bytes than were meant.
  return typeof text === "string" && text.length % 4 === 0 && /^[A-Za-z0-9+/]*={0,2}$/.test(text);
}

export function fromJsonBytes(value: JsonBytes): Uint8Array {
  return typeof value === "string" ? Buffer.from(value) : Buffer.from(value.base64, "base64");
}
