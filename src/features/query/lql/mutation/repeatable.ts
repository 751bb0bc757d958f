import type { MutateRequest } from "../../../../api/lockd.ts";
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
    const parsed = parseMutations(mutations, { now: new Date(), files: "allow" });
    return parsed.every(({ kind }) => kind !== "add");
  } catch {
    // The server should reject it too; in case it does not, never risk applying it twice.
    return false;
  }
}
