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
