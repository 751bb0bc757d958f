/** Derives a caller's rights from its client certificate and the rights file. */
import type { X509Certificate } from "node:crypto";
import type { CallerRights } from "../api/access.ts";
import {
  type Access,
  allNamespaces,
  anyNamespace,
  type Caller,
  type PeerRole,
  type Permission,
} from "../api/access.ts";
import { failure } from "../api/errors.ts";
import { normalizeNamespace } from "../api/names.ts";
import {
  altNamesOf,
  commonNameOf,
  enrolledUri,
  identityOf,
  mayBeUsedFor,
  nodeIdIn,
  rolesOf,
  usages,
} from "../security/certificate.ts";
import {
  type Claims,
  claimsText,
  claimUris,
  grants,
  lookalikeWarning,
  permIn,
  readClaims,
  wildcard,
} from "../security/claims.ts";
import { type RightsTable, rightsAdvice, rightsOf } from "../security/rights-file.ts";

/** Which trusted CAs a certificate's chain leads to; both may be true. */
export interface Trust {
  /** A CA of the server's own bundle. */
  readonly isOwnCa: boolean;
  /** An entry of the trust directory. */
  readonly isTcTrusted: boolean;
}

/** The server's settings that decide about access. */
export interface AccessRules {
  readonly defaultNamespace: string;
  /** Certificates of the own CA count as trusted for coordinating. */
  readonly tcAllowDefaultCa: boolean;
  /** A certificate must also name its role. */
  readonly tcRequireSpiffe: boolean;
  /** Every certificate counts as trusted for coordinating; its claims still limit it. */
  readonly tcDisableAuth: boolean;
}

/** The caller for a certificate that TLS has accepted; created once for each connection. */
export function callerOf(
  leaf: X509Certificate,
  trust: Trust,
  rules: AccessRules,
  table?: RightsTable,
): Caller {
  const { uris } = altNamesOf(leaf);
  const listed = rightsOf(table, leaf);
  // The table decides for the certificates that it lists, and for those that lockd did not issue.
  const isForTable = listed !== undefined || rolesOf(uris).length === 0;
  const advice = (right: string) => (isForTable ? `; ${rightsAdvice(table, leaf, right)}` : "");
  const roleRefusalFor = (role: PeerRole): string | undefined => {
    if (table === undefined || !isForTable) return roleRefusal(role, { leaf, uris }, trust, rules);
    if (role === "own server" && !trust.isOwnCa) return "is not from this server's CA";
    if (role !== "own server" && rules.tcDisableAuth) return undefined;
    const needed = role === "coordinator" ? role : "server";
    if (listed?.role === "server" || listed?.role === needed) return undefined;
    return `is not listed as a ${needed}'s${advice(needed)}`;
  };
  const isInvited = uris.includes(enrolledUri) && rolesOf(uris)[0]?.role !== "server";
  const holder = {
    identity: identityOf(leaf),
    uris,
    listed: listed?.claims,
    isUser: listed !== undefined || uris.some((uri) => /^spiffe:/i.test(uri)),
    invitedAs: isInvited && !isForTable ? commonNameOf(leaf) : undefined,
    advice,
    roleRefusalFor,
  };
  return callerWith(holder, rules);
}

/** The client on whose behalf another island's server forwards a request. */
export function forwardedCaller({ identity, claims }: CallerRights, rules: NamespaceRules): Caller {
  const roleRefusalFor = (): string => "has no role in a request that a server passes on";
  return callerWith({ identity, uris: claims, isUser: true, roleRefusalFor }, rules);
}

type NamespaceRules = Pick<AccessRules, "defaultNamespace">;

interface CertificateHolder {
  readonly identity: string;
  readonly uris: readonly string[];
  /** The rights from the rights file, which replace those in `uris`. */
  readonly listed?: Claims | undefined;
  /** Says how to get a right through the rights file, as the end of a refusal. */
  readonly advice?: (right: string) => string;
  /** Only a certificate with a SPIFFE id, or a listed one, has rights in namespaces. */
  readonly isUser: boolean;
  /** The name of a client whose certificate came from an invitation. */
  readonly invitedAs?: string | undefined;
  readonly roleRefusalFor: (role: PeerRole) => string | undefined;
}

function callerWith(
  { identity, uris, listed, isUser, invitedAs, advice, roleRefusalFor }: CertificateHolder,
  rules: NamespaceRules,
): Caller {
  let claims = listed;
  const refuse = (reason: string): never => {
    throw failure("namespace_forbidden", `the certificate ${identity} ${reason}`);
  };
  const check = (permission: Permission): void => {
    if ("role" in permission) {
      const reason = roleRefusalFor(permission.role);
      if (reason === undefined) return;
      throw failure("tc_forbidden", `the certificate ${identity} ${reason}`);
    }
    // A malformed claim voids the whole certificate, so it throws on every request.
    claims ??= readClaims(uris);
    const { access, namespace: requested } = permission;
    const namespace =
      typeof requested === "symbol"
        ? requested
        : normalizeNamespace(requested, rules.defaultNamespace);
    const lack = isUser
      ? accessRefusal(claims, access, namespace)
      : "has no spiffe:// URI, so it has no rights in any namespace";
    if (lack === undefined) return;
    const warning = lookalikeWarning(claims);
    const reason = warning === undefined ? lack : `${lack} (${warning})`;
    if (invitedAs === undefined) {
      const wider = widerClaims(isUser ? claims : new Map(), access, namespace);
      refuse(reason + (advice?.(claimsText(wider)) ?? ""));
    }
    const coordinator = rolesOf(uris)[0]?.role === "tc" ? " --coordinator" : "";
    const flags = `${flagsFor(widerClaims(claims, access, namespace))}${coordinator}`;
    refuse(
      `${reason}; run this on a server's machine with its tc-client.pem as --bundle, or ` +
        "connect with a token from " +
        `\`lockd tc invite --client ${invitedAs} ${flags}\` on the machine that has ca.pem`,
    );
  };
  return {
    identity,
    nodeId: nodeIdIn(uris),
    require: (needed) => needed.forEach(check),
    rights: () => ({ identity, claims: claimUris(claims ?? readClaims(uris)) }),
    actingFor: (other) => forwardedCaller(other, rules),
  };
}

/** `claims` together with that access, since a new certificate replaces the old. */
function widerClaims(claims: Claims, access: Access, namespace: string | symbol): Claims {
  const needed = access === "read" ? "r" : "rw";
  const any = namespace === anyNamespace ? ([...claims.keys()][0] ?? "default") : wildcard;
  const name = typeof namespace === "string" ? namespace : any;
  const wider = new Map(claims).set(name, permIn(claims, name) ?? needed);
  for (const [one, had] of wider) {
    const isAffected = one === name || namespace === allNamespaces;
    if (isAffected && !grants(had, access)) wider.set(one, "rw");
  }
  return wider;
}

function flagsFor(claims: Claims): string {
  const flags = [...claims].map(([one, perm]) => {
    if (one !== wildcard) return `-n ${one}=${perm}`;
    return { r: "--read-all", w: "--write-all", rw: "--rw-all" }[perm];
  });
  return flags.join(" ");
}

function accessRefusal(
  claims: Claims,
  access: Access,
  namespace: string | typeof allNamespaces | typeof anyNamespace,
): string | undefined {
  if (namespace === anyNamespace) {
    const isEnough = [...claims.values()].some((perm) => grants(perm, access));
    return isEnough ? undefined : `has ${access} access to no namespace`;
  }
  if (namespace === allNamespaces) {
    // A namespace's own claim narrows the wildcard, so a call on all of them must respect it too.
    if (!claims.has(wildcard)) return `lacks ${access} access to all namespaces`;
    const narrow = [...claims].find(([, perm]) => !grants(perm, access));
    return narrow && `lacks ${access} access to all namespaces (it has ${narrow.join("=")})`;
  }
  const perm = permIn(claims, namespace);
  if (grants(perm, access)) return undefined;
  if (perm === undefined) return `has no access to namespace "${namespace}"`;
  return `lacks ${access} access to namespace "${namespace}" (it has ${perm})`;
}

function roleRefusal(
  role: PeerRole,
  { leaf, uris }: { readonly leaf: X509Certificate; readonly uris: readonly string[] },
  { isOwnCa, isTcTrusted }: Trust,
  rules: AccessRules,
): string | undefined {
  if (role === "own server") {
    // A certificate without usages is valid for everything, and may well be a client's.
    const isServer =
      leaf.keyUsage?.includes(usages.serverAuth) === true &&
      rolesOf(uris).every((one) => one.role === "server");
    return isOwnCa && isServer ? undefined : "is not that of a server of this store";
  }
  if (rules.tcDisableAuth) return undefined;
  if (!isTcTrusted && !(isOwnCa && rules.tcAllowDefaultCa)) {
    return "is not from a CA that is trusted to coordinate transactions";
  }
  if (role === "server" && !mayBeUsedFor(leaf, "serverAuth")) return "is not a server's";
  if (!rules.tcRequireSpiffe) return undefined;
  const [own, ...others] = rolesOf(uris);
  const fits = own?.role === "server" || (own?.role === "tc" && role === "coordinator");
  return fits && others.length === 0 ? undefined : `is not a ${role}'s`;
}
