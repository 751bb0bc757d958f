/**
 * The leader lease that one server has granted, and its pure transitions. A grant is "observed"
 * once its holder has renewed it, which shows that the holder won the election. Only then does its
 * term count permanently, so that failed candidates do not drive the terms up.
 */

export interface Holder {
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

export type Refusal = "tc_term_stale" | "tc_lease_active" | "invalid_ttl";

export interface Verdict {
  readonly next: Grant;
  readonly refusal?: Refusal;
}

export interface Claim {
  readonly id: string;
  readonly term: number;
}

/** No lease is granted, and the terms up to `term` are used up. */
export function noGrant(term = 0): Grant {
  return { holder: undefined, term, untilMs: undefined, isObserved: false, observedTerm: term };
}

export function isLive({ holder, untilMs = -Infinity }: Grant, nowMs: number): boolean {
  return holder !== undefined && untilMs > nowMs;
}

/**
 * The grant as of `nowMs`. An observed grant keeps its term after it expires; an unobserved one
 * leaves no trace.
 */
export function current(grant: Grant, nowMs: number): Grant {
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
