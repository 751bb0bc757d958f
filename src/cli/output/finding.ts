/** The result of one check of `lockd doctor`, with a fix if it is a problem. */

export type Level = "ok" | "warn" | "fail";

export interface Finding {
  readonly name: string;
  readonly level: Level;
  readonly text: string;
  /** The remedy, as a command where possible. */
  readonly fix?: string | undefined;
  /** In a check of a version: what the server reports, if anything. */
  readonly version?: string | undefined;
  /** The database that was checked, or that a transaction waits for. It is not printed. */
  readonly database?: { readonly decider: string; readonly fingerprint: string | undefined };
}

export const okFinding = (name: string, text: string): Finding => ({ name, level: "ok", text });

export function warnFinding(name: string, text: string, fix: string): Finding {
  return { name, level: "warn", text, fix };
}

export function failFinding(name: string, text: string, fix: string): Finding {
  return { name, level: "fail", text, fix };
}
