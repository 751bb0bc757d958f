/** What the router needs to know about who owns the store; `node/ownership.ts` implements it. */
import type { LockdError } from "../api/errors.ts";
import type { HaStatus } from "../api/observation.ts";
import type { HttpRequest } from "./http/messages.ts";

/** This server does not own the store, so the request has to go to another one. */
export interface Redirect {
  /** The `node_passive` error to send if the request is not forwarded. */
  readonly refusal: LockdError;
  /** Set if the request may be forwarded. */
  readonly owner?: KnownOwner | undefined;
}

export interface KnownOwner {
  readonly endpoints: readonly string[];
  /** The id of the owner's process in the shared log. */
  readonly writer: string;
  /** True if the frame with this number in this server's store is that process's. May reject. */
  hasFrame(number: number, signal: AbortSignal): Promise<boolean>;
  /** Aborts once that server no longer owns the store. */
  readonly replaced: AbortSignal;
}

/** Decides for each request whether this server may serve it. Its promises never reject. */
export interface OwnershipGate {
  /**
   * Gives undefined, at once or after a wait, if this server owns the store and is up to date.
   * @param renews makes the owner of a shared log write a frame first
   */
  admit(renews?: boolean): Promise<Redirect | undefined> | undefined;
  /** Checks who owns the store, waiting a bounded time. Undefined if this server does. */
  poll(): Promise<Redirect | undefined>;
  /** True if a call failed because this server has lost or released the store. */
  isOwnershipLoss(error: unknown): boolean;
  status(): HaStatus;
}

/** Marks a request that a standby has forwarded. */
export const forwardedHeader = "x-lockd-forwarded";

/** The certificate of a forwarded request's original caller: DER in base64. */
export const callerHeader = "x-lockd-caller";

/** The intermediate certificates that the caller presented, in the same form, with commas. */
export const callerChainHeader = "x-lockd-caller-chain";

export function isForwarded({ headers }: HttpRequest): boolean {
  return headers[forwardedHeader] !== undefined || headers[callerHeader] !== undefined;
}
