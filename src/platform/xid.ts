/**
 * An xid is 12 bytes, written as 20 characters of lower-case base32hex: seconds (4 bytes,
 * big-endian), origin (5) and counter (3). An id sorts after all earlier ids of its source.
 * docs/decisions/0001-own-xid.md explains why lockd generates them itself.
 */

const alphabet = "0123456789abcdefghijklmnopqrstuv";
const counterMask = 0xff_ffff;

export interface XidSourceOptions {
  readonly nowMs: () => number;
  /** 5 bytes that no other source has. */
  readonly origin: Uint8Array;
  /** First counter value (24 bits); random in production. */
  readonly counter: number;
}

/**
 * The text of 12 bytes.
 * @example encodeXid(Buffer.from("4d88e15b60f486e428412dc9", "hex")) // "9m4e2mr0ui3e8a215n4g"
 */
export function encodeXid(bytes: Uint8Array): string {
  // Appending letter by letter would build a rope string, which every later use has to flatten.
  const codes = new Array<number>(20);
  for (let letter = 0; letter < codes.length; letter += 1) {
    const bit = letter * 5;
    const pair = ((bytes[bit >> 3] ?? 0) << 8) | (bytes[(bit >> 3) + 1] ?? 0);
    codes[letter] = alphabet.charCodeAt((pair >> (11 - (bit & 7))) & 31);
  }
  return String.fromCharCode(...codes);
}

/** An xid with the given time. `random` holds 12 or more random bytes, and is overwritten. */
export function randomXid(nowMs: number, random: Uint8Array): string {
  return encodeXid(withSecond(random.subarray(0, 12), Math.floor(nowMs / 1000)));
}

function withSecond(bytes: Uint8Array, second: number): Uint8Array {
  for (let at = 0; at < 4; at += 1) bytes[at] = second >>> (24 - 8 * at);
  return bytes;
}

/** Generates xids that never repeat and always rise, whatever the clock does. */
export class XidSource {
  readonly #nowMs: () => number;
  readonly #bytes = new Uint8Array(12);
  #second = 0;
  #counter: number;

  constructor(options: XidSourceOptions) {
    this.#nowMs = options.nowMs;
    this.#bytes.set(options.origin.subarray(0, 5), 4);
    this.#counter = options.counter & counterMask;
  }

  next(): string {
    const now = Math.floor(this.#nowMs() / 1000);
    const clockMoved = now > this.#second;
    if (clockMoved) this.#second = now;
    this.#counter = (this.#counter + 1) & counterMask;
    // A counter that wraps inside one second borrows the next one.
    if (this.#counter === 0 && !clockMoved) this.#second += 1;
    const bytes = withSecond(this.#bytes, this.#second);
    bytes[9] = this.#counter >>> 16;
    bytes[10] = this.#counter >>> 8;
    bytes[11] = this.#counter;
    return encodeXid(bytes);
  }
}
