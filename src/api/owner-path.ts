/**
 * The path prefix that addresses only the owner named in a shared log. The owner's address may lead
 * to another server by now, or from this machine. Any other server, of any version, responds 404 to
 * such a path and does nothing, whereas it would ignore a header.
 */
export function ownerPath(writer: string): string {
  return `/owner/${encodeURIComponent(writer)}`;
}

/**
 * Makes the owner write a frame to its log, and returns its status. A client that finds this frame
 * in a store knows that the server owns that very store, and not an original of which the store is
 * a copy. An older server ignores `renew` and reports its last frame, which is also the last frame
 * of a copy only for a few seconds.
 */
export const renewalPath = "/readyz?serving=1&verbose=1&renew=1";
