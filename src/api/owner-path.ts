/**
 * What a client puts before every path to reach only the owner that a shared log names. Its address
 * may lead elsewhere by now, or from this machine. Any other server, of whatever version, does not
 * know such a path and does nothing; it would simply ignore a header.
 */
export function ownerPath(writer: string): string {
  return `/owner/${encodeURIComponent(writer)}`;
}

/**
 * Makes the owner write a frame, and answers with its status. Whoever finds that frame in a store
 * knows that the server owns this very store, and not the original of which it is a copy. An older
 * server ignores `renew` and names its last frame, which a copy has only for a few seconds.
 */
export const renewalPath = "/readyz?serving=1&verbose=1&renew=1";
