/** A line that `record-start.cjs` has written. */
export interface NodeStart {
  readonly version: string;
  readonly program: string;
}

/**
 * Why a run does not count as a run on `expected`. It is easy to test the wrong version: started as
 * a script, `bin/lockd.js` prefers the Node.js in the `node_modules` beside it.
 */
export function versionFaults(starts: readonly NodeStart[], expected: string): string[] {
  const others = starts.filter(({ version }) => version !== expected);
  const faults = new Set(others.map(({ program, version }) => `${program} ran on ${version}`));
  const hasLockd = starts.some(({ program }) => program.endsWith("/bin/lockd.js"));
  return hasLockd ? [...faults] : [...faults, "bin/lockd.js was never started"];
}
