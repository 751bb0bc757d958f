import type { LockdError } from "../api/errors.ts";
import type { HaStatus } from "../api/observation.ts";
import type { HttpRequest } from "./http/messages.ts";

/** Another server has to answer. */
export interface Elsewhere {
  /** The `node_passive` for the client. */
  readonly refusal: LockdError;
  /** Set if the request may be handed on. */
  readonly owner?: KnownOwner | undefined;
}

export interface KnownOwner {
  readonly endpoints: readonly string[];
  /** Its process, as the log names it. */
  readonly writer: string;
  /** True if this server's store holds a frame of that process under this number. May reject. */
  hasFrame(number: number, signal: AbortSignal): Promise<boolean>;
  /** Aborts once that server no longer owns the store. */
  readonly replaced: AbortSignal;
}

/** What came of handing a request on: `unsent` if nothing was sent or read. */
export type Forwarded = "answered" | "unanswered" | "unsent";

/** Decides for each request whether this server may answer it. Its promises never reject. */
export interface Gate {
  /**
   * Undefined, at once or after a wait, if this server owns the store and is up to date.
   * @param renews makes the owner of a shared log write a frame first
   */
  admit(renews?: boolean): Promise<Elsewhere | undefined> | undefined;
  /** Looks at the store, for a bounded time. Undefined if this server turns out to own it. */
  look(): Promise<Elsewhere | undefined>;
  /** True if a call failed because this server has lost the store or given it up. */
  isLoss(error: unknown): boolean;
  status(): HaStatus;
}

/** Marks a request that a passive server has handed on. */
export const forwardedHeader = "x-lockd-forwarded";

/** The certificate of the caller behind such a request: DER in base64. */
export const callerHeader = "x-lockd-caller";

/** The intermediate certificates that the caller presented, in the same form, with commas. */
export const callerChainHeader = "x-lockd-caller-chain";

export function isForwarded({ headers }: HttpRequest): boolean {
  return headers[forwardedHeader] !== undefined || headers[callerHeader] !== undefined;
}
