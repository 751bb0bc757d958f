/**
 * The voter's side of the leader election: the lease that this server has granted, and the calls
 * that change it.
 *
 * A grant is "observed" once its holder has renewed it, which shows that the holder won the
 * election. Only then does its term count permanently, so that failed candidates do not drive the
 * terms up.
 */
import type * as api from "../../../../api/cluster.ts";
import { parseDecimal } from "../../../../api/decimals.ts";
import { endpointRule, normalEndpoint } from "../../../../api/endpoints.ts";
import { failure } from "../../../../api/errors.ts";
import type { Decimal } from "../../../../api/lockd.ts";
import type { NodeServices } from "./dependencies.ts";

type Dependencies = Pick<NodeServices, "clock" | "leaseMs">;

export class Grantor {
  readonly #deps: Dependencies;
  readonly #changed: () => void;
  #grant = noGrant();
  /**
   * The last lease that its holder released. Servers that have not learned of the release still
   * name that leader, for up to one lease time. If they do so for longer, the release was a delayed
   * message, and its sender leads again.
   */
  #released: (Claim & { readonly untilMs: number }) | undefined;

  constructor(deps: Dependencies, changed: () => void) {
    this.#deps = deps;
    this.#changed = changed;
  }

  get grant(): Grant {
    return current(this.#grant, this.#nowMs);
  }

  /** Milliseconds for which the grant still lasts; 0 without a live one. */
  get remainingMs(): number {
    const { holder, untilMs = -Infinity } = this.#grant;
    return holder === undefined ? 0 : Math.max(0, untilMs - this.#nowMs);
  }

  /** The Unix time of a reading of the monotonic clock. */
  wallMsOf(monotonicMs: number): number {
    return Math.round(this.#deps.clock.wallMs() + monotonicMs - this.#nowMs);
  }

  /** Shows the holder only once it has renewed the lease, and so has won the election. */
  info(): api.LeaderInfo {
    const { holder, term, untilMs, isObserved } = this.grant;
    return {
      leaderId: isObserved ? holder?.id : undefined,
      leaderEndpoint: isObserved ? holder?.endpoint : undefined,
      term: term === 0 ? undefined : term,
      expiresAtMs: untilMs === undefined ? undefined : this.wallMsOf(untilMs),
    };
  }

  acquire(request: api.LeaderLeaseRequest): api.LeaderGrant {
    const id = required(request.candidateId, "candidate_id");
    const endpoint = normalEndpoint(required(request.candidateEndpoint, "candidate_endpoint"));
    if (endpoint === undefined) {
      throw failure("invalid_endpoint", `candidate_endpoint must be ${endpointRule}`);
    }
    const claim = { id, endpoint, term: termOf(request.term), ttlMs: ttlOf(request.ttlMs) };
    this.#applyVerdict(acquire(this.#grant, claim, this.#nowMs), claim);
    return { granted: true, ...this.info(), leaderId: id, leaderEndpoint: endpoint };
  }

  renew(request: api.LeaderRenewRequest): api.LeaderGrant {
    const claim = { ...claimOf(request), ttlMs: ttlOf(request.ttlMs) };
    this.#applyVerdict(renew(this.#grant, claim, this.#nowMs), claim);
    return { granted: true, renewed: true, ...this.info() };
  }

  release(request: api.LeaderReleaseRequest): { released: true } {
    const claim = claimOf(request);
    const verdict = release(this.#grant, claim, this.#nowMs);
    if (verdict.refusal === undefined && verdict.next.isObserved) {
      this.#released = { ...claim, untilMs: this.#nowMs + this.#deps.leaseMs };
    }
    this.#applyVerdict(verdict, claim);
    return { released: true };
  }

  /**
   * Adopts the leader that the server at `source` names; true if a live leader is known afterwards.
   */
  follow(info: api.LeaderInfo, source: string): boolean {
    const { clock, leaseMs } = this.#deps;
    const { leaderId: id = "", term = 0, expiresAtMs = 0 } = info;
    const released = this.#released;
    if (id === released?.id && term === released.term && this.#nowMs < released.untilMs)
      return false;
    const endpoint = normalEndpoint(info.leaderEndpoint ?? "") ?? "";
    // The two clocks may differ. A server names itself only while it leads, and renews soon.
    const leastMs = endpoint === source ? leaseMs / 2 : 0;
    // This clock is read first, so that a pause between the readings cannot lengthen the grant.
    const nowMs = this.#nowMs;
    const remainingMs = Math.max(leastMs, Math.min(leaseMs, expiresAtMs - clock.wallMs()));
    const untilMs = nowMs + remainingMs;
    this.#set(follow(this.#grant, { id, endpoint, term, untilMs }, this.#nowMs));
    return this.remainingMs > 0 && this.#grant.isObserved;
  }

  raise(term: number): void {
    this.#set(raise(this.grant, term));
  }

  get #nowMs(): number {
    return this.#deps.clock.monotonicMs();
  }

  #applyVerdict({ next, refusal }: Verdict, { term }: Claim): void {
    this.#set(next);
    if (refusal === undefined) return;
    const { leaderEndpoint } = this.info();
    const holder = this.remainingMs > 0 ? (next.holder?.id ?? "") : "nobody";
    const detail = `asked for term ${term}; here term ${next.term} is granted to ${holder}`;
    throw failure(refusal, detail, { leaderEndpoint });
  }

  #set(next: Grant): void {
    const before = this.#grant;
    this.#grant = next;
    const isSame = before.holder?.id === next.holder?.id && before.term === next.term;
    const hasReturned = (before.untilMs ?? 0) <= this.#nowMs && this.remainingMs > 0;
    if (!isSame || before.isObserved !== next.isObserved || hasReturned) this.#changed();
  }
}

function required(
  text: string | undefined,
  name: "candidate_id" | "candidate_endpoint" | "leader_id",
): string {
  const trimmed = text?.trim() ?? "";
  if (trimmed === "") throw failure(`missing_${name}`, `${name} is required`);
  return trimmed;
}

function claimOf({ leaderId, term }: api.LeaderReleaseRequest): Claim {
  return { id: required(leaderId, "leader_id"), term: termOf(term) };
}

function termOf(raw: Decimal | undefined): number {
  const term = parseDecimal(raw, "invalid_term", "term") ?? 0;
  // The next term must be a safe integer, too.
  if (term > 0 && Number.isSafeInteger(term + 1)) return term;
  throw failure("invalid_term", `term must be from 1 to ${Number.MAX_SAFE_INTEGER - 1}`);
}

function ttlOf(ttlMs = 0): number {
  if (ttlMs > 0) return ttlMs;
  throw failure("invalid_ttl", "ttl_ms must be positive");
}

interface Holder {
  readonly id: string;
  readonly endpoint: string;
}

/** Times are those of the monotonic clock. */
export interface Grant {
  readonly holder: Holder | undefined;
  readonly term: number;
  readonly untilMs: number | undefined;
  readonly isObserved: boolean;
  readonly observedTerm: number;
}

type Refusal = "tc_term_stale" | "tc_lease_active" | "invalid_ttl";

export interface Verdict {
  readonly next: Grant;
  readonly refusal?: Refusal;
}

interface Claim {
  readonly id: string;
  readonly term: number;
}

/** No lease is granted, and the terms up to `term` are used up. */
export function noGrant(term = 0): Grant {
  return { holder: undefined, term, untilMs: undefined, isObserved: false, observedTerm: term };
}

function isLive({ holder, untilMs = -Infinity }: Grant, nowMs: number): boolean {
  return holder !== undefined && untilMs > nowMs;
}

/**
 * The grant as of `nowMs`. An observed grant keeps its term after it expires; an unobserved one
 * leaves no trace.
 */
function current(grant: Grant, nowMs: number): Grant {
  return grant.isObserved || isLive(grant, nowMs) ? grant : noGrant(grant.observedTerm);
}

export function acquire(
  before: Grant,
  { id, endpoint, term, ttlMs }: Claim & Holder & { readonly ttlMs: number },
  nowMs: number,
): Verdict {
  const next = current(before, nowMs);
  if (term < next.term) return { next, refusal: "tc_term_stale" };
  if (ttlMs <= 0) return { next, refusal: "invalid_ttl" };
  const lease = { holder: { id, endpoint }, term, untilMs: nowMs + ttlMs };
  if (isLive(next, nowMs)) {
    if (!isHeldBy(next, { id, term })) return { next, refusal: "tc_lease_active" };
    return { next: { ...next, ...lease } };
  }
  if (term === next.term) return { next, refusal: "tc_term_stale" };
  return { next: { ...next, ...lease, isObserved: false } };
}

export function renew(
  before: Grant,
  claim: Claim & { readonly ttlMs: number },
  nowMs: number,
): Verdict {
  const next = current(before, nowMs);
  const { term, ttlMs } = claim;
  if (term < next.term) return { next, refusal: "tc_term_stale" };
  if (ttlMs <= 0) return { next, refusal: "invalid_ttl" };
  if (!isHeldBy(next, claim) || !isLive(next, nowMs)) return { next, refusal: "tc_lease_active" };
  return { next: { ...next, untilMs: nowMs + ttlMs, isObserved: true, observedTerm: term } };
}

export function release(before: Grant, claim: Claim, nowMs: number): Verdict {
  const next = current(before, nowMs);
  if (claim.term < next.term) return { next, refusal: "tc_term_stale" };
  if (!isHeldBy(next, claim)) return { next, refusal: "tc_lease_active" };
  if (!next.isObserved) return { next: noGrant(next.observedTerm) };
  return { next: { ...next, holder: undefined, untilMs: nowMs } };
}

/** Adopts a leader that another server has named. */
export function follow(
  before: Grant,
  { id, endpoint, term, untilMs }: Claim & Holder & { readonly untilMs: number },
  nowMs: number,
): Grant {
  const grant = current(before, nowMs);
  const isVoid = id === "" || endpoint === "" || term === 0 || untilMs <= nowMs;
  const hasRival = isLive(grant, nowMs) && grant.term === term && grant.holder?.id !== id;
  if (isVoid || term < grant.term || hasRival) return grant;
  return { holder: { id, endpoint }, term, untilMs, isObserved: true, observedTerm: term };
}

/** Adopts the highest term that a store has recorded. */
export function raise(grant: Grant, term: number): Grant {
  if (term > grant.term) return noGrant(term);
  return { ...grant, observedTerm: Math.max(grant.observedTerm, term) };
}

function isHeldBy({ holder, term }: Grant, claim: Claim): boolean {
  return holder?.id === claim.id && term === claim.term;
}
