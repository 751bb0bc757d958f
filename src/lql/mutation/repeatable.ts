import type { MutateRequest } from "../../api/lockd.ts";
import { hasIncrement } from "./mutation.ts";
import { parseMutations } from "./parse-mutations.ts";

/**
 * True if a mutate may be resent although the first attempt may have taken effect: it has no
 * increment or decrement, or a condition would reject the second attempt. A mutate that also
 * commits is never resent, because the first attempt ends its lease.
 */
export function isRepeatableMutate(request: MutateRequest): boolean {
  const { release, ifVersion, ifStateEtag, mutations } = request;
  if (release !== undefined) return false;
  if (`${ifVersion ?? ""}${ifStateEtag ?? ""}`.trim() !== "") return true;
  try {
    return !hasIncrement(parseMutations(mutations, { now: new Date(), files: "allow" }));
  } catch {
    // The server should reject it too; in case it does not, never risk applying it twice.
    return false;
  }
}
