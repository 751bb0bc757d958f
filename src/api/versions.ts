/** Versions of lockd, as `package.json` writes them. */

/** The oldest server that this client calls. */
export const serverVersionMin = "0.9.0";

/** Tells the version of the server that runs a call; a standby treats it like any other call. */
export const versionPath = "/v1/x/version";

/** Compares by numbers, so 0.10.0 is above 0.9.0. A pre-release counts as its release. */
export function isAtLeast(found: string, needed: string): boolean {
  const numbers = found.split(".").map((part) => Number.parseInt(part, 10));
  const differences = needed.split(".").map((part, at) => (numbers[at] ?? 0) - Number(part));
  return (differences.find((difference) => difference !== 0) ?? 0) >= 0;
}
