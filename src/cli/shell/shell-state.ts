/**
 * What a shell remembers beyond its last lease. It is one variable, so that child scripts inherit
 * it, and background jobs each have their own.
 */
import { orUndefined } from "../../api/or-undefined.ts";
import type { Variables } from "../connection/mode.ts";

/** JSON in base64url, which needs no quotes in any file of variables. */
export const stateVariable = "LOCKD_CLIENT_SHELL";

/** Leases in the variable. Further ones go into the history of their transaction. */
export const shellLeasesMax = 24;

export interface ShellLease {
  readonly namespace: string;
  readonly key: string;
  readonly leaseId: string;
  readonly fencingToken: number;
  readonly txnId: string;
  readonly ttlSeconds: number | undefined;
  /** The key's version when it was acquired. */
  readonly version?: number | undefined;
  /** Its store or servers, as `locationText` names them. */
  readonly location: string;
  /** The variables that lead a command there. */
  readonly target: Variables;
  /** True if its transaction is known to be local. */
  readonly isLocal?: boolean | undefined;
  /** The `--island` that its acquire named or inherited. */
  readonly island?: string | undefined;
}

export interface ShellTxn {
  readonly txnId: string;
  /**
   * Where the id comes from. "begin": `txn begin`, or the user's own variable. "runner": an
   * enclosing `run` or `work`. "other": the `--txn-id` or the JSON of an acquire.
   */
  readonly origin: "begin" | "acquire" | "runner" | "other";
}

export interface ShellState {
  /** Oldest first. */
  readonly leases: readonly ShellLease[];
  /** The lease that lockd has put into `LOCKD_CLIENT_LEASE`. */
  readonly leaseId?: string | undefined;
  readonly txn?: ShellTxn | undefined;
  /** The settings that `acquire` has exported. An empty value stands for an unset variable. */
  readonly exported: Variables;
  /** The user's own values of those settings. */
  readonly replaced: Variables;
  /** The message that the shell had when a flag of `acquire` last chose its store. */
  readonly redirectedMessageId?: string | undefined;
}

export const emptyState: ShellState = { leases: [], exported: {}, replaced: {} };

export function encodeState(state: ShellState): string {
  return Buffer.from(JSON.stringify(state)).toString("base64url");
}

/** A damaged variable counts as absent: the last lease has variables of its own. */
export function stateIn(env: NodeJS.ProcessEnv): ShellState {
  const text = Buffer.from(env[stateVariable] ?? "", "base64url").toString();
  return { ...emptyState, ...orUndefined(() => JSON.parse(text) as ShellState) };
}

/** The variable in which the shell keeps a replaced value that has a password. */
export function secretCopyOf(name: string): string {
  return `${name}_REPLACED`;
}

/** The environment as it would be without the settings that `acquire` has exported. */
export function userEnvironment(env: NodeJS.ProcessEnv, state: ShellState): NodeJS.ProcessEnv {
  const own = { ...env };
  for (const [name, value] of Object.entries(state.exported)) {
    if ((env[name] ?? "") === value) own[name] = state.replaced[name] ?? env[secretCopyOf(name)];
  }
  return own;
}
