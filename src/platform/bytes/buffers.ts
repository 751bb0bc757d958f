/** Decodes UTF-8; the fastest way for the short bodies of this protocol. */
export function utf8Text(bytes: Uint8Array): string {
  if (Buffer.isBuffer(bytes)) return bytes.toString();
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("utf8");
}

/**
 * Compares in UTF-8 byte order, which differs from UTF-16 order beyond the basic plane. Works on
 * code units, because encoding both strings would dominate the cost of a listing.
 */
export function byBytes(a: string, b: string): number {
  const end = Math.min(a.length, b.length);
  for (let at = 0; at < end; at += 1) {
    const one = a.charCodeAt(at);
    const other = b.charCodeAt(at);
    if (one !== other) return rankOf(one) - rankOf(other);
  }
  return a.length - b.length;
}

/** Tests whether a text sorts after `bound` in byte order; for comparing many texts with one. */
export function isAfterInBytes(bound: string): (text: string) => boolean {
  // The two orders differ only where both texts have such a code unit, and `>` is much faster.
  return /[\ud800-\uffff]/.test(bound)
    ? (text) => byBytes(text, bound) > 0
    : (text) => text > bound;
}

/** Surrogates encode code points above U+FFFF, so they sort after all other code units. */
function rankOf(unit: number): number {
  return unit >= 0xd800 && unit <= 0xdfff ? unit + 0x10000 : unit;
}

/**
 * Copies the parts into a buffer of their own, for long-lived data: a slice would keep its whole
 * parent alive, such as the pool from which Node allocates small buffers.
 */
export function ownedBytes(parts: readonly Uint8Array[]): Uint8Array {
  const whole = new Uint8Array(parts.reduce((size, { length }) => size + length, 0));
  let at = 0;
  for (const part of parts) {
    whole.set(part, at);
    at += part.length;
  }
  return whole;
}

const slabBytes = 32 * 1024;

/**
 * Allocates small buffers from larger ones, which costs a fraction of a buffer of their own. Unlike
 * in Node's pool, a buffer that is retained keeps only others of its kind alive.
 */
export class Slabs {
  #slab = new ArrayBuffer(0);
  #used = 0;

  allocate(length: number): Buffer {
    if (length > slabBytes / 8) return Buffer.allocUnsafeSlow(length);
    if (this.#used + length > this.#slab.byteLength) {
      this.#slab = new ArrayBuffer(slabBytes);
      this.#used = 0;
    }
    const bytes = Buffer.from(this.#slab, this.#used, length);
    this.#used += Math.ceil(length / 8) * 8;
    return bytes;
  }
}

/** Smaller buffers may share Node's pool, and are not worth freeing. */
const freedBytesMin = 4096;

/**
 * Frees a buffer's memory at once. Nothing may use the bytes afterwards, not even a call in
 * progress. A view of a larger buffer is left alone.
 *
 * V8 collects buffers only after about 64 MiB have accumulated, so a server that streams a long
 * body would otherwise grow by that much.
 *
 * @example freeBytes(chunk); // all of it was copied
 */
export function freeBytes({ buffer, length }: Uint8Array): void {
  if (length < freedBytesMin || buffer.byteLength !== length) return;
  // Transferring to a zero-length buffer is the only way to free the memory explicitly.
  if (buffer instanceof ArrayBuffer) buffer.transfer(0);
}
