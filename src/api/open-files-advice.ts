/**
 * A shortage of file descriptors has the error code of a full disk, but freeing space cannot end
 * it. Only the text of a failure tells the two apart, once it has left its thread or its server.
 */

/** Undefined unless `detail` reports such a shortage. */
export function openFilesAdvice(detail: string): string | undefined {
  const code = /(?:^|[ (])(E[MN]FILE)\b/.exec(detail)?.[1];
  if (code === undefined) return undefined;
  const limit = code === "ENFILE" ? "sysctl fs.file-max" : "ulimit -n, or LimitNOFILE in systemd";
  return `raise the limit on open files (${limit}), or stop a program that leaks connections`;
}
