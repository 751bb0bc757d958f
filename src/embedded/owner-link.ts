import type { LockdError } from "../api/errors.ts";
import type { HttpLockd } from "../client/transports/http/http-lockd.ts";
import type { HttpLockdOptions } from "../client/transports/http/http-options.ts";

/** How to talk to a server that owns the store, wherever it is. */
export type OwnerOptions = Omit<HttpLockdOptions, "endpoints" | "socketPath" | "owner">;

/** The options for an endpoint. Called only when there is an owner, as it may read bundles. */
export type OwnerAccess = (endpoint: string) => Promise<OwnerOptions>;

/**
 * What to do about a call that failed at the owner.
 * - `moved`: route it anew at once; the owner may be gone.
 * - `connection-broken`: the same, but after a pause and only a few times.
 */
export type OwnerFailure = "moved" | "connection-broken";

/** The link to the server that owns a store, if there is one. It makes no retries of its own. */
export interface OwnerLink {
  /** Undefined while calls are made in this process. Read for every call, before `search`. */
  readonly lockd: HttpLockd | undefined;
  /** Set while the link searches for the owner; calls wait for it. */
  readonly search?: Promise<void> | undefined;
  /**
   * Classifies the failure of a call; undefined if it has nothing to do with reaching the owner.
   */
  onOwnerFailure(error: unknown, at: HttpLockd): OwnerFailure | undefined;
  /**
   * Handles the store's refusal of an in-process call, `elapsedMs` after that call began.
   * @returns the pause before the call is routed anew, or the error for the caller
   */
  onStoreRefusal(error: LockdError, elapsedMs: number): number | LockdError;
  close(graceMs?: number): Promise<void>;
}
