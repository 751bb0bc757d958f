/** The callers that other servers name when they hand a request on. */
import { X509Certificate } from "node:crypto";
import type { Caller } from "../../api/access.ts";
import { failure } from "../../api/errors.ts";
import { altNamesOf, identityOf, rolesOf, usages } from "../../security/certificate.ts";
import type { Trust } from "../access.ts";
import type { Peer } from "../tls/client-trust.ts";

/** Longer than any real chain; each certificate costs a signature check. */
const issuersMax = 8;

/**
 * Only a server of the own CA may speak for somebody else. Its certificate must say that it is
 * one: a certificate without usages is good for everything, and may well be a client's.
 */
export function mayNameCallers(leaf: X509Certificate, { isOwnCa }: Trust): boolean {
  if (!isOwnCa || leaf.keyUsage?.includes(usages.serverAuth) !== true) return false;
  return rolesOf(altNamesOf(leaf).uris).every(({ role }) => role === "server");
}

/** Undefined if the headers do not hold certificates. */
export function namedPeer(leaf: string, chain: string): Peer | undefined {
  const read = (text: string) => new X509Certificate(Buffer.from(text, "base64"));
  try {
    const issuers = chain === "" ? [] : chain.split(",", issuersMax).map(read);
    // The server that names the caller has validated the chain; the signatures are checked again.
    return { leaf: read(leaf), issuers, chainError: undefined };
  } catch {
    return undefined;
  }
}

/** A caller who may do nothing, not even what needs no permission. */
export function refusedCaller(leaf: X509Certificate, why: string): Caller {
  const identity = identityOf(leaf);
  return {
    identity,
    require() {
      throw failure("namespace_forbidden", `the certificate ${identity} ${why}`);
    },
  };
}
