/**
 * The servers of all islands: who is there, who leads, and where each island listens. Standbys take
 * part too. Nothing here makes an outcome unique; the votes of `islands.ts` do. Times are Unix
 * milliseconds.
 */

import type { Decimal, LockdCall, NoRequest } from "./call.ts";
import type { IslandsStatus, VoterConfig } from "./islands.ts";

export interface AnnounceRequest {
  /** Where the caller listens. Its identity comes from its certificate. */
  readonly selfEndpoint?: string | undefined;
  /** These two are sent by a server that owns its store. */
  readonly backendHash?: string | undefined;
  readonly storeId?: string | undefined;
}

export interface Members {
  /** The live members, sorted. */
  readonly endpoints: readonly string[];
  readonly updatedAtMs: number | undefined;
}

export interface AnnounceResult extends Members {
  /** When the caller's membership ends unless it announces itself again. */
  readonly expiresAtMs: number | undefined;
  readonly config: VoterConfig | undefined;
}

export interface LeaveRequest {
  /** "1" from the leaving server to its peers, which do not pass it on. */
  readonly fanout?: string | undefined;
}

/** A standby knows only the members. */
export interface MemberList
  extends Members,
    Pick<IslandsStatus, "config" | "joinsFrom" | "votesFrom" | "islands" | "witnesses"> {}

/** Empty before the first election; only `term` and `expiresAtMs` while one is under way. */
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

/** Where an island, or another resource manager, is told outcomes. */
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

/** Without `--self` the lists are empty, and all other calls fail with `tc_unavailable`. */
export interface Cluster {
  /** Makes the caller a member, for a limited time. */
  announce(request: AnnounceRequest, call?: LockdCall): Promise<AnnounceResult>;
  /** Removes the caller from the members. */
  leave(request: LeaveRequest, call?: LockdCall): Promise<Members>;
  /** Lists the live servers, and the islands as this one sees them. */
  members(request: NoRequest, call?: LockdCall): Promise<MemberList>;
  /** Names the present leader. */
  leader(request: NoRequest, call?: LockdCall): Promise<LeaderInfo>;
  /** Grants a candidate the lead for a new term. @throws tc_lease_active, tc_term_stale */
  acquireLead(request: LeaderLeaseRequest, call?: LockdCall): Promise<LeaderGrant>;
  /** Extends the leader's lease. @throws tc_lease_active, tc_term_stale */
  renewLead(request: LeaderRenewRequest, call?: LockdCall): Promise<LeaderGrant>;
  /** Ends the leader's lease. */
  releaseLead(request: LeaderReleaseRequest, call?: LockdCall): Promise<{ released: true }>;
  /** Adds an endpoint of a backend, on all members or on none. @throws tc_rm_replication_failed */
  register(request: RegisterRequest, call?: LockdCall): Promise<Backend>;
  /** Removes an endpoint of a backend, on all members or on none. */
  unregister(request: RegisterRequest, call?: LockdCall): Promise<Backend>;
  /** Lists where each backend is told outcomes. */
  registry(request: NoRequest, call?: LockdCall): Promise<Registry>;
}
