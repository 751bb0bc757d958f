/**
 * The table of `--rights-file`, which gives rights to certificates that carry none of their own.
 * Each line has an identity and then its rights; `#` begins a comment. The single line `none` says
 * that the table is meant to be empty.
 *
 *     spiffe://example.org/shop/worker  orders=rw results=w
 *     dns:locks-1.example.org           server
 */

import { LockdConfigError } from "../api/errors.ts";
import { orUndefined } from "../api/or-undefined.ts";
import { withoutKeys } from "../api/secrets.ts";
import { reasonOf } from "../api/usage-error.ts";
import { readText } from "../platform/bytes/text-encoding.ts";
import { readSmallFile } from "../platform/files/small-file.ts";
import { altNamesOf, rolesOf } from "./certificate.ts";
import {
  type Claims,
  claimsFrom,
  claimUris,
  isClaimable,
  lookalikeWarning,
  type Perm,
  perms,
  wildcard,
} from "./claims.ts";
import { identitiesOf, identityText, isAmong, parseIdentity } from "./identities.ts";

export interface Rights {
  readonly claims: Claims;
  /** A server may coordinate too. */
  readonly role: "server" | "coordinator" | undefined;
}

export interface RightsTable {
  readonly file: string;
  readonly text: string;
  /** True if the file has the line `none`. */
  readonly saysNone: boolean;
  readonly entries: readonly (Rights & { readonly identity: string })[];
}

/** A missing file is an error: it must not pass for an empty table. @throws invalid_bundle */
export function readRightsFile(file: string): RightsTable {
  try {
    const text = readText(readSmallFile(file), file);
    const lines = text.split(/\r\n?|\n/);
    const noneAt = lines.findIndex((line) => /^\s*none\s*(#.*)?$/.test(line));
    const entries = lines.flatMap((line, at) => (at === noneAt ? [] : entryIn(line, at + 1)));
    if (noneAt === -1 || entries.length === 0)
      return { file, text, entries, saysNone: noneAt >= 0 };
    throw new Error(`line ${noneAt + 1}: none is for a file without entries; remove it`);
  } catch (cause) {
    const isMissing = (cause as NodeJS.ErrnoException).code === "ENOENT";
    const problem = isMissing ? "not found; create it, or unset rights-file" : reasonOf(cause);
    throw new LockdConfigError("invalid_bundle", `rights file ${file}: ${problem}`, { cause });
  }
}

/**
 * Reads the file again while a server runs. A line may narrow a certificate's own rights, and a
 * file that is cut off between two lines looks like one from which lines were deleted. So after an
 * automatic reload, the `removed` identities stay in the table, without rights.
 * @throws if the file is malformed, or evidently incomplete
 */
export function reloadedRights(before: RightsTable, isAutomatic: boolean) {
  const next = readRightsFile(before.file);
  const { file, text, entries, saysNone } = next;
  if (entries.length === 0 && before.entries.length > 0 && !saysNone) {
    throw new Error(
      `rights file ${file} has no entries; if that is meant, write the line \`none\``,
    );
  }
  if (!isAutomatic || saysNone) return { table: next, removed: [] };
  const lost = before.text.startsWith(text) ? before.text.slice(text.length) : "";
  if (/[^\r\n]$/.test(text) && /^[ \t]*[^\s#]/.test(lost)) {
    throw new Error(`rights file ${file} is cut off; if it is complete, end it with a line break`);
  }
  const gone = new Set(before.entries.map(({ identity }) => identity));
  for (const { identity } of entries) gone.delete(identity);
  const removed = [...gone];
  const without = removed.map((identity) => ({ identity, claims: new Map(), role: undefined }));
  return { table: { ...next, entries: [...entries, ...without] }, removed };
}

function entryIn(line: string, number: number): RightsTable["entries"] {
  const wrong = (problem: string) => new Error(`line ${number}: ${withoutKeys(problem)}`);
  const [, first, rest = ""] = /^\s*("(?:[^"\\]|\\.)*"|[^\s#]\S*)(.*)$/s.exec(line) ?? [];
  if (first === undefined) return [];
  const name = first.startsWith('"') ? orUndefined((): string => JSON.parse(first)) : first;
  const identity = /^cn:"/i.test(first) ? undefined : parseIdentity(name ?? "");
  if (identity === undefined) {
    const forms = 'spiffe://DOMAIN/PATH, dns:NAME, ip:ADDRESS, cn:NAME or "cn:NAME WITH SPACES"';
    throw wrong(`${identityText(first)} is no identity; write ${forms}`);
  }
  const words = rest.replace(/\s#.*/s, "").match(/[^\s,]+/g) ?? [];
  const forms = "write NAMESPACE=r, =w or =rw (ALL for every namespace), coordinator or server";
  if (words.length === 0) throw wrong(`${identityText(identity)} has no rights; ${forms}`);
  const claims = words.flatMap((word): [string, Perm][] => {
    if (word === "coordinator") return [];
    if (word === "server") return [[wildcard, "rw"]];
    const [, namespace = "", given] = /^(.*)=(.*)$/.exec(word) ?? [];
    const perm = perms.find((one) => one === given);
    if (perm === undefined || !isClaimable(namespace)) {
      throw wrong(`${identityText(word)} is no right; ${forms}`);
    }
    return [[namespace === wildcard ? namespace : namespace.toLowerCase(), perm]];
  });
  return [{ identity, claims: claimsFrom(claims), role: strongestRole(words) }];
}

/** What is valid in the table, but probably not meant. */
export function rightsWarnings({ entries }: RightsTable): string[] {
  return entries.flatMap(({ identity, claims }) => {
    const warning = lookalikeWarning(claims);
    return warning === undefined ? [] : `${identityText(identity)}: ${warning}`;
  });
}

function strongestRole(roles: readonly unknown[]): Rights["role"] {
  return (["server", "coordinator"] as const).find((role) => roles.includes(role));
}

/** The rights of all lines that name the certificate; undefined if there is none. */
export function rightsOf(
  table: RightsTable | undefined,
  certificate: { readonly raw: Buffer },
): Rights | undefined {
  if (table === undefined) return undefined;
  const identities = identitiesOf(certificate);
  const entries = table.entries.filter(({ identity }) => isAmong(identity, identities));
  if (entries.length === 0) return undefined;
  return {
    claims: claimsFrom(entries.flatMap(({ claims }) => [...claims])),
    role: strongestRole(entries.map(({ role }) => role)),
  };
}

export function isSameRights(one: Rights | undefined, other: Rights | undefined): boolean {
  const text = (rights?: Rights) => rights && `${rights.role} ${claimUris(rights.claims)}`;
  return text(one) === text(other);
}

/** The names that a server demands of the servers that it calls; undefined: any. */
export function serverNamesIn(table: RightsTable | undefined): readonly string[] | undefined {
  const listed = table?.entries.filter(({ role }) => role === "server");
  return listed && ["spiffe://lockd/server/*", ...listed.map(({ identity }) => identity)];
}

/** Says how a certificate gets `right`, which is spelled as in the file. */
export function rightsAdvice(
  table: RightsTable | undefined,
  certificate: { readonly raw: Buffer },
  right: string,
): string {
  const [identity] = identitiesOf(certificate);
  if (identity === undefined) return "it has no name that a rights file could list";
  const file = table === undefined ? "a file for" : `${table.file},`;
  const line = `${identityText(identity)} ${right}`;
  return `add the line \`${line}\` to ${file} the server's --rights-file`;
}

/** What an operator should know if the server's certificate was not issued by lockd. */
export function foreignCaRisk(leaf: { readonly raw: Buffer }, table: RightsTable | undefined) {
  if (table !== undefined || rolesOf(altNamesOf(leaf).uris).length > 0) return undefined;
  return {
    effect:
      "any server certificate of this CA can pass for a standby, and revoke or act for clients",
    advice: `list this store's servers; for this one, ${rightsAdvice(table, leaf, "server")}`,
  };
}
