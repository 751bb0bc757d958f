/** What users are told about two stores that have one backend hash. */
import { failure, type LockdError } from "../../../api/errors.ts";
import type { IslandPeerStatus, IslandsStatus } from "../../../api/islands.ts";

const cause = "one is a copy, or both were created at one path before lockd 0.7.0";

/** The steps that give a store a new hash. `store` is its URL, quoted for a shell. */
function newHashSteps(store = "URL"): string {
  const flags = ` --inline --store ${store}`;
  return `run lockd backup FILE${flags}, move the store aside, and run lockd restore FILE${flags}`;
}

export const duplicateCure = `if it is meant to be an island with another name, ${newHashSteps()}`;

/** Names are printed in place of URLs, and here one name would stand for both stores. */
export function addressesText(endpoints: readonly (string | undefined)[]): string {
  return endpoints.flatMap((one) => one?.replace(/^https?:\/\//, "") ?? []).join(" and ");
}

export function duplicateProblem(endpoints: readonly string[], subject = "this store") {
  const same = `the same backend hash as the one at ${addressesText(endpoints)}`;
  return {
    text: `${subject} has ${same}, so a transaction could split: ${cause}`,
    fix: `stop the second store's server; ${duplicateCure}`,
  };
}

export function duplicateError(endpoints: readonly string[]): LockdError {
  const { text, fix } = duplicateProblem(endpoints);
  return failure("tc_unavailable", `${text}; ${fix}`);
}

/** Why a store cannot join the cluster of `status`, if another island has its backend hash. */
export function duplicateRefusal(
  { islands }: IslandsStatus,
  own: Pick<IslandPeerStatus, "name" | "backendHash"> & { readonly endpoint: string },
  store?: string,
): string | undefined {
  const other = islands.find(({ backendHash, name, endpoint, copies = [] }) => {
    const isOther =
      copies.includes(own.endpoint) || (name !== own.name && endpoint !== own.endpoint);
    return backendHash === own.backendHash && isOther;
  });
  if (other === undefined) return undefined;
  return (
    `its store has the backend hash of the island ${other.name ?? other.endpoint}: ${cause}; ` +
    `to give it a new hash and keep its data, stop what uses it, ${newHashSteps(store)}; ` +
    "then repeat this command unchanged"
  );
}
