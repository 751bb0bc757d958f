/**
 * What to do about the process that a message names as the holder of a file lock. It is read from
 * the text, because that is all that passes a worker thread. Undefined if none is named.
 */
export function lockHolderAdvice(message: string): string | undefined {
  const [, pid, stopped] =
    / is held by process (\d+)(?: \(.*\))?(, which is stopped)?$/.exec(message) ?? [];
  if (pid === undefined) return undefined;
  return stopped === undefined
    ? `wait for that process, or end it with \`kill ${pid}\` if it hangs`
    : `resume that process with \`kill -CONT ${pid}\`, or end it with \`kill -KILL ${pid}\``;
}
