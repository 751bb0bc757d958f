/** The rights in a certificate: URIs of the form `lockd://ns/<namespace>?perm=r|w|rw`. */

import type { Access } from "../api/access.ts";
import { failure } from "../api/errors.ts";
import { shown } from "../api/names.ts";
import { orUndefined } from "../api/or-undefined.ts";

/** From weakest to strongest. Of two claims on one namespace the stronger counts, not their sum. */
export const perms = ["r", "w", "rw"] as const;

export type Perm = (typeof perms)[number];

/** Stands for every namespace that has no claim of its own. */
export const wildcard = "ALL";

/** By namespace, or by {@link wildcard}. */
export type Claims = ReadonlyMap<string, Perm>;

export function claimsFrom(provided: Iterable<readonly [namespace: string, perm: Perm]>): Claims {
  const claims = new Map<string, Perm>();
  for (const [namespace, perm] of provided) {
    const known = claims.get(namespace) ?? perm;
    claims.set(namespace, perms.indexOf(known) > perms.indexOf(perm) ? known : perm);
  }
  return claims;
}

/** The claims among a certificate's URIs. @throws invalid_namespace_claims if one is malformed */
export function readClaims(uris: readonly string[]): Claims {
  return claimsFrom(uris.flatMap(claimIn));
}

function claimIn(uri: string): (readonly [string, Perm])[] {
  const parts = /^lockd:\/\/ns(\/[^?#]*)?(?:\?([^#]*))?(?:#|$)/i.exec(uri);
  if (parts === null) return [];
  const [, path = "", query = ""] = parts;
  const name = (orUndefined(() => decodeURIComponent(path)) ?? "").replace(/^\/+|\/+$/g, "");
  const [provided = "rw", ...more] = new URLSearchParams(query).getAll("perm");
  const perm = perms.find((one) => one === provided.trim().toLowerCase());
  if (isClaimable(name) && perm !== undefined && more.length === 0) {
    return [[name === wildcard ? name : name.toLowerCase(), perm]];
  }
  const form = "lockd://ns/<namespace>?perm=r|w|rw";
  throw failure("invalid_namespace_claims", `the claim "${shown(uri)}" is not of the form ${form}`);
}

/** True if `name` is valid as the namespace of a claim, in any letter case. */
export function isClaimable(name: string): boolean {
  return /^[A-Za-z0-9._-]{1,128}$/.test(name);
}

/** A warning for rights in the namespace `all`, which is easily meant as the wildcard. */
export function lookalikeWarning(claims: Claims): string | undefined {
  const perm = claims.get("all");
  return perm && `all=${perm} is for the namespace "all" only; for every namespace, write ALL`;
}

/** The URIs for a certificate: the wildcard first, then the namespaces in order. */
export function claimUris(claims: Claims): string[] {
  const named = [...claims.keys()].filter((name) => name !== wildcard).sort();
  const names = claims.has(wildcard) ? [wildcard, ...named] : named;
  return names.map((name) => `lockd://ns/${name}?perm=${claims.get(name)}`);
}

/** A namespace's own claim counts, even if the wildcard is stronger. */
export function permIn(claims: Claims, namespace: string): Perm | undefined {
  return claims.get(namespace) ?? claims.get(wildcard);
}

const enough: Readonly<Record<Access, readonly Perm[]>> = {
  any: perms,
  read: ["r", "rw"],
  write: ["w", "rw"],
  "read and write": ["rw"],
};

export function grants(perm: Perm | undefined, access: Access): boolean {
  return perm !== undefined && enough[access].includes(perm);
}

/** Claims as `--namespace` takes them. */
export function claimsText(claims: Claims): string {
  return [...claims].map(([name, perm]) => `${name}=${perm}`).join(",");
}
