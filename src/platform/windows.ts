/** On native Windows, the library works with a server, in memory, and on a local directory. */

export function isWindows(): boolean {
  return process.platform === "win32";
}

/** The detail of the error for what would be unsafe there. */
export function notOnWindows(what: string, reason: string): string {
  return `${what} is not supported on native Windows, where ${reason}; use WSL`;
}
