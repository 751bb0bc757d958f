/** The revoked certificates and the enrolled clients that a store keeps for all its servers. */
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
  /** After `add` on an island: the servers of other islands that may not have the list. */
  readonly unconfirmed?: readonly Unconfirmed[] | undefined;
}

export interface Unconfirmed {
  /** Undefined for an island without a name. */
  readonly island?: string | undefined;
  readonly endpoint: string;
  readonly reason: string;
}

/** One use of an invitation by a client, with all renewals of its certificate. */
export interface EnrolledClient {
  /** Of its first certificate. That of each renewal is one higher. */
  readonly serial: string;
  readonly name: string;
  /** Higher for a later enrolment of the name: Unix milliseconds, or a count if 0.3.0 issued it. */
  readonly sequence: number;
  readonly renewals: number;
  /** Such as `default=rw`. This and the next two are unknown for a certificate of 0.3.0. */
  readonly rights?: string | undefined;
  readonly coordinator?: boolean | undefined;
  /** Of its newest certificate. */
  readonly expiresAtUnix?: number | undefined;
}

export interface EnrolledClients {
  readonly clients: readonly EnrolledClient[];
  /** The revoked serials. */
  readonly serials: readonly string[];
}

/** The lists are left empty where the digest shows that the other side has them. */
export interface Exchanged extends EnrolledClients {
  /** A hash of all that the sender knows. */
  readonly digest: string;
}

export interface ExchangeRequest extends Exchanged {
  /** The caller is a server of this store, which need not be allowed to coordinate. */
  readonly fromStandby?: true | undefined;
}

export interface Revocations {
  /**
   * Adds serials to the store's list, for good. The owner closes their connections at once, and a
   * standby when it next reads the store. An island passes them on before it responds.
   * @throws invalid_body, store_corrupt
   */
  add(request: RevokeRequest, call?: LockdCall): Promise<RevokedSerials>;
  /** Returns the store's list. Bundles and denylist files may revoke further serials. */
  list(request: Record<never, never>, call?: LockdCall): Promise<RevokedSerials>;
  /** Lists the enrolled clients. An island first asks the others. */
  clients(request: Record<never, never>, call?: LockdCall): Promise<EnrolledClients>;
  /**
   * Between servers: adds the caller's serials and clients to the store, and returns the store's.
   * @throws invalid_body, store_corrupt
   */
  exchange(request: ExchangeRequest, call?: LockdCall): Promise<Exchanged>;
}

/** The command that repairs a damaged list. */
export const repairCommand = "lockd auth revoke --repair";

/** The standard allows 20 bytes; some CAs use a few more. */
export function isSerial(text: unknown): text is string {
  return typeof text === "string" && /^(0|[1-9a-f][0-9a-f]{0,63})$/.test(text);
}
