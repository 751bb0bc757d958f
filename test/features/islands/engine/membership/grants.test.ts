/** The lease that one server grants, step by step. */
import { expect, test } from "vitest";
import * as table from "../../../../../src/features/islands/engine/membership/grantor.ts";

/**
 * Plays steps such as "acquire a 3 @5" (who, term, time; leases last 10) on a store whose highest
 * term is 1. Returns the last step's refusal, or what is granted then.
 */
function played(story: string): string {
  let verdict: table.Verdict = { next: table.noGrant(1) };
  for (const step of story.split(", ")) {
    const [verb, id = "", term, at = "@0", ttl = "10"] = step.split(" ");
    const nowMs = Number(at.slice(1));
    const ttlMs = Number(ttl);
    const grant = verdict.next;
    const claim = {
      id,
      endpoint: `http://${id}`,
      term: Number(term),
      ttlMs,
      untilMs: nowMs + ttlMs,
    };
    if (verb === "acquire") verdict = table.acquire(grant, claim, nowMs);
    else if (verb === "renew") verdict = table.renew(grant, claim, nowMs);
    else if (verb === "release") verdict = table.release(grant, claim, nowMs);
    else if (verb === "follow") verdict = { next: table.follow(grant, claim, nowMs) };
    else verdict = { next: table.raise(grant, claim.term) };
  }
  const { holder, term, untilMs, isObserved } = verdict.next;
  const granted = `${holder?.id ?? "nobody"} ${term} until ${untilMs ?? "-"}`;
  return verdict.refusal ?? granted + (isObserved ? " observed" : "");
}

const leads = "acquire a 3, renew a 3";

test.each([
  ["acquire a 3", "a 3 until 10"],
  ["acquire a 1", "tc_term_stale"],
  ["acquire a 3 @0 0", "invalid_ttl"],
  ["acquire a 3, acquire b 2", "tc_term_stale"],
  ["acquire a 3, acquire b 3", "tc_lease_active"],
  ["acquire a 3, acquire b 4 @9", "tc_lease_active"],
  ["acquire a 3, acquire a 4", "tc_lease_active"],
  ["acquire a 3, acquire a 3 @4", "a 3 until 14"],
  ["acquire a 3, acquire b 2 @10", "b 2 until 20"],
  [`${leads}, acquire a 3 @4`, "a 3 until 14 observed"],
  [`${leads}, acquire a 3 @10`, "tc_term_stale"],
  [`${leads}, acquire b 4 @10`, "b 4 until 20"],
  [`${leads}, acquire b 9 @10, acquire c 3 @20`, "tc_term_stale"],
  [`${leads}, acquire b 9 @10, acquire c 4 @20`, "c 4 until 30"],

  ["acquire a 3, renew a 3 @9", "a 3 until 19 observed"],
  ["renew a 3", "tc_lease_active"],
  [`${leads}, renew a 2`, "tc_term_stale"],
  [`${leads}, renew a 3 @0 0`, "invalid_ttl"],
  [`${leads}, renew b 3`, "tc_lease_active"],
  [`${leads}, renew a 4`, "tc_lease_active"],
  [`${leads}, renew a 3 @10`, "tc_lease_active"],

  [`${leads}, release a 2`, "tc_term_stale"],
  [`${leads}, release b 3`, "tc_lease_active"],
  [`${leads}, release a 4`, "tc_lease_active"],
  [`${leads}, release a 3 @4`, "nobody 3 until 4 observed"],
  [`${leads}, release a 3 @4, acquire b 3 @4`, "tc_term_stale"],
  ["acquire a 3, release a 3", "nobody 1 until -"],

  ["follow a 1", "a 1 until 10 observed"],
  ["follow  3", "nobody 1 until -"],
  ["follow a 3 @0 0", "nobody 1 until -"],
  [`${leads}, follow b 2 @20`, "a 3 until 10 observed"],
  [`${leads}, follow b 3 @9`, "a 3 until 10 observed"],
  [`${leads}, follow b 3 @10`, "b 3 until 20 observed"],
  [`${leads}, follow b 4 @1`, "b 4 until 11 observed"],

  [`${leads}, raise - 3`, "a 3 until 10 observed"],
  [`${leads}, raise - 7`, "nobody 7 until -"],
  ["acquire a 9, raise - 7, release a 9", "nobody 7 until -"],
])("%s: %s", (story, result) => {
  expect(played(story)).toBe(result);
});
