/** What `read` returns, or undefined if it throws any error. For short reads of files or text. */
export function orUndefined<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}
