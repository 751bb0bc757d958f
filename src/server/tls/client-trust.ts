/**
 * Decides which client certificates are accepted. OpenSSL validates the chain; this checks
 * revocation, usage, expiry, and which trusted CA the chain leads to.
 */
import type { X509Certificate } from "node:crypto";
import { createSecureContext } from "node:tls";
import { orUndefined } from "../../api/or-undefined.ts";
import type { ClientBundle } from "../../security/bundle.ts";
import {
  extensionIds,
  extensionsOf,
  identityOf,
  mayBeUsedFor,
} from "../../security/certificate.ts";
import { isRevoked, revokedCas } from "../../security/revoked-certificates.ts";
import type { RightsTable } from "../../security/rights-file.ts";
import type { Trust } from "../access.ts";

/** All that a TLS listener needs from files. */
export interface TlsMaterial {
  /** The server's certificate and key, and its own CAs. */
  readonly bundle: ClientBundle;
  /** The certificates of the trust directory. */
  readonly trusted: readonly X509Certificate[];
  /** Revoked serials. */
  readonly denied: ReadonlySet<string>;
  /** Undefined without `--rights-file`. */
  readonly rights?: RightsTable | undefined;
  /** Why only the store's own servers have rights: `denied` may lack revoked serials. */
  readonly suspension?: string | undefined;
}

/** Says who may connect without a trusted certificate, only to enrol. Without it, nobody may. */
export interface Invitations {
  /** Whether there may be an open invitation. It is called before each handshake. */
  hasAny(): boolean;
  /** The key of the invitation that the certificate claims to be for; undefined for any other. */
  keyOf(leaf: X509Certificate): string | undefined;
  isOpen(key: string, nowMs: number): boolean;
}

/** The certificates that a client presented. */
export interface Peer {
  readonly leaf: X509Certificate;
  /** The chain as the client presented it. Only its names were compared, not its signatures. */
  readonly issuers: readonly X509Certificate[];
  /** OpenSSL's error code for the chain, if any. */
  readonly chainError: string | undefined;
}

export type Verdict =
  /** Valid until `untilMs`, when a certificate of the chain expires. */
  | { readonly kind: "accepted"; readonly trust: Trust; readonly untilMs: number }
  /** The peer holds the key of an invitation, and may do nothing but enrol. */
  | { readonly kind: "invited" }
  | { readonly kind: "revoked" }
  | { readonly kind: "refused"; readonly reason: string };

const expired = "the certificate has expired";
const notYetValid = "the certificate is not valid yet; check the clocks";
const notForClients = "the certificate is not for clients (no usage clientAuth)";
const untrusted = "the certificate is from a CA that this server does not trust";

/** An OpenSSL chain error in plain words. */
export function chainRefusal(code: string): string {
  if (code === "CERT_HAS_EXPIRED") return expired;
  if (code === "CERT_NOT_YET_VALID") return notYetValid;
  if (code === "INVALID_PURPOSE") return notForClients;
  if (/ISSUER|SELF_SIGNED|SIGNATURE/.test(code)) return untrusted;
  return `the certificate's chain is invalid (${code})`;
}

export function verifyPeer(
  peer: Peer,
  material: TlsMaterial,
  nowMs: number,
  invitations: Invitations | undefined,
): Verdict {
  const { leaf, chainError } = peer;
  const refused = (reason: string): Verdict => ({ kind: "refused", reason });
  // The handshake has proved the key. Nothing else in a newcomer's own certificate counts.
  const key = chainError === undefined ? undefined : invitations?.keyOf(leaf);
  if (key !== undefined) {
    const isOpen = invitations?.isOpen(key, nowMs);
    return isOpen ? { kind: "invited" } : refused("the invitation is unknown or has expired");
  }
  // OpenSSL rejects a leaf that is itself in the trust directory, because it knows no issuer.
  const isListed = material.trusted.some(({ raw }) => raw.equals(leaf.raw));
  const isWrongIssuer =
    chainError === "CERT_SIGNATURE_FAILURE" && hasSameNameIssuer(leaf, material, nowMs);
  if (chainError !== undefined && !isListed && !isWrongIssuer) {
    return refused(chainRefusal(chainError));
  }
  if (isRevoked(leaf, material.denied)) return { kind: "revoked" };
  if (!mayBeUsedFor(leaf, "clientAuth")) return refused(notForClients);
  if (nowMs < leaf.validFromDate.getTime()) return refused(notYetValid);
  const direct = isWrongIssuer ? [leaf] : [];
  const path = chainError === undefined ? pathOf(peer) : direct;
  const cas = [...path.slice(1), ...material.bundle.cas, ...material.trusted];
  const revokedCa = revokedCas(cas, material).find((ca) => path.some((one) => hasSigned(ca, one)));
  if (revokedCa !== undefined) return refused(`its CA ${identityOf(revokedCa)} is revoked`);
  const ownUntilMs = trustedUntilMs(path, material.bundle.cas);
  const tcUntilMs = isListed ? endOf(leaf) : trustedUntilMs(path, material.trusted);
  const running = [ownUntilMs, tcUntilMs].filter((untilMs) => untilMs > nowMs);
  if (running.length === 0) {
    return refused(Math.max(ownUntilMs, tcUntilMs) === -Infinity ? untrusted : expired);
  }
  const trust = { isOwnCa: ownUntilMs > nowMs, isTcTrusted: tcUntilMs > nowMs };
  return { kind: "accepted", trust, untilMs: Math.min(...running) };
}

/**
 * True if a trusted CA has signed the leaf, although OpenSSL tried another CA of the same name.
 * OpenSSL's signature error hides any other error, so only a leaf that could have no other passes.
 */
function hasSameNameIssuer(leaf: X509Certificate, material: TlsMaterial, nowMs: number): boolean {
  const issuer = [...material.bundle.cas, ...material.trusted].find((ca) => hasSigned(ca, leaf));
  if (issuer === undefined || nowMs < issuer.validFromDate.getTime()) return false;
  const { keyUsage, altNames, basicConstraints, extendedKeyUsage } = extensionIds;
  const understood: string[] = [keyUsage, altNames, basicConstraints, extendedKeyUsage];
  const restricting: string[] = [extensionIds.nameConstraints, extensionIds.netscapeType];
  const isPlain = [leaf, issuer]
    .flatMap(extensionsOf)
    .every(({ id, isCritical }) =>
      isCritical ? understood.includes(id) : !restricting.includes(id),
    );
  // The first bit of the key usage, behind three bytes of DER, allows signatures.
  const usage = extensionsOf(leaf).find(({ id }) => id === keyUsage)?.value[3] ?? 0x80;
  // OpenSSL loads no certificate whose key or digest is too weak.
  const isStrong = orUndefined(() => createSecureContext({ cert: `${leaf}${issuer}` }));
  return isPlain && usage >= 0x80 && isStrong !== undefined;
}

/** The leaf, its issuer, that one's issuer and so on, as far as the client presented them. */
function pathOf({ leaf, issuers }: Peer): X509Certificate[] {
  const path = [leaf];
  for (const last of path) {
    const next = issuers.find((issuer) => !path.includes(issuer) && hasSigned(issuer, last));
    if (next !== undefined) path.push(next);
  }
  return path;
}

/** Until when the path is trusted through `cas`; -Infinity if none of them signed any of it. */
function trustedUntilMs(path: readonly X509Certificate[], cas: readonly X509Certificate[]): number {
  let pathUntilMs = Infinity;
  let untilMs = -Infinity;
  for (const certificate of path) {
    pathUntilMs = Math.min(pathUntilMs, endOf(certificate));
    for (const ca of cas.filter((one) => hasSigned(one, certificate))) {
      untilMs = Math.max(untilMs, Math.min(pathUntilMs, endOf(ca)));
    }
  }
  return untilMs;
}

/** Checks the signature, because all CAs that lockd creates have the same name by default. */
function hasSigned(issuer: X509Certificate, certificate: X509Certificate): boolean {
  return issuer.ca && certificate.checkIssued(issuer) && certificate.verify(issuer.publicKey);
}

function endOf({ validToDate }: X509Certificate): number {
  return validToDate.getTime();
}
