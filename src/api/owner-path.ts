/**
 * What a client puts before every path to reach only the owner that a shared log names. Its address
 * may lead elsewhere by now, or from this machine. Any other server, of whatever version, does not
 * know such a path and does nothing; it would simply ignore a header.
 */
export function ownerPath(writer: string): string {
  return `/owner/${encodeURIComponent(writer)}`;
}
