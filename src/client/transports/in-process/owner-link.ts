import type { LockdError } from "../../../api/errors.ts";
import type { HttpLockd } from "../http/http-lockd.ts";
import type { HttpLockdOptions } from "../http/http-options.ts";

/** How to talk to a server that owns the store, wherever it is. */
export type OwnerOptions = Omit<HttpLockdOptions, "endpoints" | "socketPath" | "owner">;

/**
 * What to do about a call that failed at the owner.
 * - `moved`: route it anew at once; the owner may be gone.
 * - `connection-broken`: the same, but after a pause and only a few times.
 */
export type OwnerFailure = "moved" | "connection-broken";

/** The way to the server that owns a store, if there is one. It makes no retries of its own. */
export interface OwnerLink {
  /** Undefined while calls are made in this process. Read for every call, before `search`. */
  readonly lockd: HttpLockd | undefined;
  /** Set while it is being found out who owns the store; calls wait for it. */
  readonly search?: Promise<void> | undefined;
  /** Undefined if the error has nothing to do with the way to the owner. */
  onOwnerFailure(error: unknown, at: HttpLockd): OwnerFailure | undefined;
  /**
   * The store refused a call of this process, `elapsedMs` after that began.
   * @returns the pause before it is routed anew, or the error for the caller
   */
  onStoreRefusal(error: LockdError, elapsedMs: number): number | LockdError;
  close(): Promise<void>;
}
