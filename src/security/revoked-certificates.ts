/** Decides whether a list of revoked serials covers a certificate. */
import type { X509Certificate } from "node:crypto";
import { relatedSerials } from "../api/client-serials.ts";
import type { ClientBundle } from "./bundle.ts";
import { isEnrolled, serialOf } from "./certificate.ts";

/**
 * A serial is unique only for its issuer. Where CAs count from 1 or 1000, a client often has the
 * serial of a CA, and revoking it must not lock out all the others. Longer serials are random.
 */
export const caSerialDigitsMin = 12;

/** True also if another certificate of the same enrolment is revoked. */
export function isRevoked(leaf: X509Certificate, denied: ReadonlySet<string>): boolean {
  if (denied.size === 0) return false;
  const serial = serialOf(leaf);
  return (isEnrolled(leaf) ? relatedSerials(serial) : [serial]).some((one) => denied.has(one));
}

/** The CAs of a bundle on which its own certificate depends. */
export function ownIssuers({ leaf, chain, cas }: ClientBundle): X509Certificate[] {
  const signers = cas.filter((ca) => [leaf, ...chain].some((one) => one.verify(ca.publicKey)));
  return [...chain, ...signers];
}

/** The revoked ones among `cas`. A server's own are exempt: nobody could reach it any more. */
export function revokedCas(
  cas: readonly X509Certificate[],
  { bundle, denied }: { readonly bundle: ClientBundle; readonly denied: ReadonlySet<string> },
): X509Certificate[] {
  return cas
    .filter((ca) => denied.has(serialOf(ca)) && serialOf(ca).length >= caSerialDigitsMin)
    .filter((ca) => !ownIssuers(bundle).some(({ raw }) => raw.equals(ca.raw)));
}
