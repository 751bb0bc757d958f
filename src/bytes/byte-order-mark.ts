import { TextDecoder } from "node:util";

const marks = [
  { encoding: "utf-8", bytes: Buffer.from([0xef, 0xbb, 0xbf]) },
  { encoding: "utf-16le", bytes: Buffer.from([0xff, 0xfe]) },
  { encoding: "utf-16be", bytes: Buffer.from([0xfe, 0xff]) },
] as const;

export const markBytesMax = 3;

/** Strips the byte-order mark and picks a decoder; UTF-8 needs none. */
export function detectEncoding(bytes: Uint8Array): {
  decoder: TextDecoder | undefined;
  rest: Uint8Array;
} {
  const mark = marks.find((one) => one.bytes.equals(bytes.subarray(0, one.bytes.length)));
  if (mark === undefined) return { decoder: undefined, rest: bytes };
  const isPlain = mark.encoding === "utf-8";
  const decoder = isPlain ? undefined : new TextDecoder(mark.encoding, { fatal: true });
  return { decoder, rest: bytes.subarray(mark.bytes.length) };
}
