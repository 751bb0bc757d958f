/**
 * Membership, leader election, and the registry of each island's endpoints. Standbys take part too.
 * Atomicity does not depend on any of this, but on the votes in `islands.ts`. Times are Unix
 * milliseconds.
 */

import type { Decimal, LockdCall, NoRequest } from "./call.ts";
import type { DepartRequest, IslandsStatus, VoterConfig } from "./islands.ts";

export interface AnnounceRequest {
  /** Where the caller listens. Its identity comes from its certificate. */
  readonly selfEndpoint?: string | undefined;
  /** The caller's island. Only a store's owner sends this and `storeId`. */
  readonly backendHash?: string | undefined;
  readonly storeId?: string | undefined;
}

export interface Members {
  /** The endpoints of the live members, sorted. */
  readonly endpoints: readonly string[];
  readonly updatedAtMs: number | undefined;
}

export interface AnnounceResult extends Members {
  /** When the caller's membership ends unless it announces itself again. */
  readonly expiresAtMs: number | undefined;
  readonly config: VoterConfig | undefined;
  /** From an owner with an island name: that name, and the islands, which its standbys record. */
  readonly name?: string | undefined;
  readonly islands?: IslandsStatus["islands"] | undefined;
  /** The serials of the certificates that the responding server presents to others. */
  readonly presented?: readonly string[] | undefined;
  /** True if the responding server has the CA's key. */
  readonly holdsCa?: boolean | undefined;
  /** The serials that were revoked when islands left the cluster. */
  readonly revoked?: readonly string[] | undefined;
}

/** An island that has left, and the serials of its certificates as far as the caller knows them. */
export interface RevokeRequest extends DepartRequest {
  readonly serials?: readonly string[] | undefined;
}

export interface RevokeResult {
  /** All serials in the server's list, durably. */
  readonly revoked: readonly string[];
}

export interface LeaveRequest {
  /** "1" if the leaving server sends this to a peer, which then does not pass it on. */
  readonly fanout?: string | undefined;
}

/** The members and the state of the islands. A standby reports only the members. */
export interface MemberList
  extends Members,
    Pick<IslandsStatus, "config" | "joinsFrom" | "votesFrom" | "islands" | "witnesses"> {}

/**
 * The leader. Empty before the first election; during one, only `term` and `expiresAtMs` are set.
 */
export interface LeaderInfo {
  readonly leaderId: string | undefined;
  readonly leaderEndpoint: string | undefined;
  readonly term: number | undefined;
  readonly expiresAtMs: number | undefined;
}

export interface LeaderLeaseRequest {
  readonly candidateId?: string | undefined;
  readonly candidateEndpoint?: string | undefined;
  readonly term?: Decimal | undefined;
  readonly ttlMs?: number | undefined;
}

export interface LeaderReleaseRequest {
  readonly leaderId?: string | undefined;
  readonly term?: Decimal | undefined;
}

export interface LeaderRenewRequest extends LeaderReleaseRequest {
  readonly ttlMs?: number | undefined;
}

export interface LeaderGrant extends LeaderInfo {
  readonly granted: true;
  readonly renewed?: true | undefined;
}

export interface RegisterRequest {
  readonly backendHash?: string | undefined;
  readonly endpoint?: string | undefined;
  /** "1" between servers: apply it here, and do not pass it on. */
  readonly replicate?: string | undefined;
}

/** The endpoints at which an island, or another resource manager, receives outcomes. */
export interface Backend {
  readonly backendHash: string;
  readonly endpoints: readonly string[];
  readonly updatedAtMs: number | undefined;
}

export interface Registry {
  readonly backends: readonly Backend[];
  readonly updatedAtMs: number | undefined;
}

export type { NoRequest };

/**
 * The calls for membership, election and registry. On a server without `--self` the lists are
 * empty, and all other calls fail with `tc_unavailable`.
 */
export interface Cluster {
  /** Makes the caller a member, for a limited time. */
  announce(request: AnnounceRequest, call?: LockdCall): Promise<AnnounceResult>;
  /** Removes the caller from the members. */
  leave(request: LeaveRequest, call?: LockdCall): Promise<Members>;
  /** Between servers: revokes the certificates of an island that has left. */
  revoke(request: RevokeRequest, call?: LockdCall): Promise<RevokeResult>;
  /** Lists the live servers, and the islands as this server sees them. */
  members(request: NoRequest, call?: LockdCall): Promise<MemberList>;
  /** Returns the current leader. */
  leader(request: NoRequest, call?: LockdCall): Promise<LeaderInfo>;
  /**
   * Grants a candidate the leader's lease for a new term. @throws tc_lease_active, tc_term_stale
   */
  acquireLead(request: LeaderLeaseRequest, call?: LockdCall): Promise<LeaderGrant>;
  /** Extends the leader's lease. @throws tc_lease_active, tc_term_stale */
  renewLead(request: LeaderRenewRequest, call?: LockdCall): Promise<LeaderGrant>;
  /** Ends the leader's lease. */
  releaseLead(request: LeaderReleaseRequest, call?: LockdCall): Promise<{ released: true }>;
  /** Adds an endpoint of a backend, on all members or on none. @throws tc_rm_replication_failed */
  register(request: RegisterRequest, call?: LockdCall): Promise<Backend>;
  /** Removes an endpoint of a backend, on all members or on none. */
  unregister(request: RegisterRequest, call?: LockdCall): Promise<Backend>;
  /** Lists the endpoints at which each backend receives outcomes. */
  registry(request: NoRequest, call?: LockdCall): Promise<Registry>;
}
