/** The revoked certificates that a store keeps for all its servers. */
import type { LockdCall } from "./call.ts";

export interface RevokeRequest {
  /** Serials in lower-case hex, without leading zeros. */
  readonly serials: readonly string[];
  /** If the list is damaged, replace it with these serials and those that its owner knows. */
  readonly repair?: true | undefined;
}

export interface RevokedSerials {
  /** All serials that the store lists as revoked, sorted. */
  readonly serials: readonly string[];
  /** The server that owns the store, if it checks certificates. */
  readonly server?: string | undefined;
  /** Set if a damaged list was replaced: `whole` if its owner still knew all of it. */
  readonly repaired?: "whole" | "partial" | undefined;
}

export interface Revocations {
  /**
   * Adds serials to the store's list, for good. The owner closes their connections at once, and a
   * standby when it next reads the store.
   * @throws invalid_body, store_corrupt
   */
  add(request: RevokeRequest, call?: LockdCall): Promise<RevokedSerials>;
  /** Returns the store's list. Bundles and denylist files may revoke further serials. */
  list(request: Record<never, never>, call?: LockdCall): Promise<RevokedSerials>;
}

/** The command that repairs a damaged list. */
export const repairCommand = "lockd auth revoke --repair";

/** The standard allows 20 bytes; some CAs use a few more. */
export function isSerial(text: unknown): text is string {
  return typeof text === "string" && /^(0|[1-9a-f][0-9a-f]{0,63})$/.test(text);
}
