/** What `read` returns, or undefined if it throws: for a missing file, or text that won't parse. */
export function orUndefined<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}
