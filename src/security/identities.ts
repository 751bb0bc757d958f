/**
 * The names by which a rights file and `--server-name` refer to a certificate: its SPIFFE id,
 * `dns:NAME`, `ip:ADDRESS` and `cn:NAME`. They are read from the DER bytes and compared whole.
 */
import { isIP } from "node:net";
import type { PeerCertificate } from "node:tls";
import { LockdConfigError } from "../api/errors.ts";
import { altNamesOf, commonNamesOf, nodeIdIn } from "./certificate.ts";

/** The names of a certificate, the most specific first. */
export function identitiesOf(certificate: { readonly raw: Buffer }): string[] {
  const { uris, dns, ips } = altNamesOf(certificate);
  // A certificate with two SPIFFE ids is no SVID, and with two common names it is ambiguous.
  const single = (names: readonly string[]) => (names.length === 1 ? names : []);
  return [
    ...single(uris.filter((uri) => /^spiffe:/i.test(uri))).filter(isSpiffeId),
    // `toLowerCase` is safe, because these names are read as Latin-1.
    ...dns.map((name) => `dns:${name.toLowerCase()}`),
    ...ips.map((address) => `ip:${address}`),
    ...single(commonNamesOf(certificate)).map((name) => `cn:${name}`),
  ];
}

function isSpiffeId(text: string): boolean {
  return /^spiffe:\/\/[a-z0-9._-]+(\/[\w.%~-]+)*$/.test(text) && !/\/\.\.?(\/|$)/.test(text);
}

/** The normal form of an identity as a user wrote it; undefined if it is none. */
export function parseIdentity(text: string): string | undefined {
  if (text.startsWith("spiffe:")) return isSpiffeId(text.replace(/\/\*$/, "")) ? text : undefined;
  if (/^cn:./is.test(text)) return `cn:${text.slice(3)}`;
  if (/^dns:(\*\.)?[\w.-]+$/i.test(text)) return text.toLowerCase();
  const address = text.replace(/^ip:/i, "");
  if (address === text || isIP(address) === 0 || address.includes("%")) return undefined;
  return `ip:${isIP(address) === 4 ? address : new URL(`http://[${address}]`).host.slice(1, -1)}`;
}

/** A SPIFFE id that ends with `/*` stands for all ids below it. Nothing else is a wildcard. */
export function isAmong(wanted: string, identities: readonly string[]): boolean {
  if (!/^spiffe:.*\/\*$/.test(wanted)) return identities.includes(wanted);
  return identities.some((identity) => identity.startsWith(wanted.slice(0, -1)));
}

/** An identity as a rights file spells it: unusual names are JSON strings, in plain ASCII. */
export function identityText(identity: string): string {
  if (/^[\w:/.*%~@-]+$/.test(identity)) return identity;
  const escaped = (unit: string) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`;
  return JSON.stringify(identity).replace(/[^ -~]/g, escaped);
}

/** The identities of a `serverName` option; a bare name is a DNS name or an address. */
export function parseServerNames(text: string, option: string): string[] {
  return text.split(",").map((item) => {
    const name = item.trim();
    const identity =
      parseIdentity(name) ?? parseIdentity(`ip:${name}`) ?? parseIdentity(`dns:${name}`);
    if (identity !== undefined) return identity;
    const forms = "a DNS name, an IP address, a SPIFFE id or cn:NAME; separate several by commas";
    throw new LockdConfigError("invalid_option", `${option} ${identityText(name)} is not ${forms}`);
  });
}

/** Why a server's certificate is refused; undefined if it has one of the names. */
export function serverNameRefusal(
  certificate: { readonly raw: Buffer },
  wanted: readonly string[],
): string | undefined {
  const identities = identitiesOf(certificate);
  if (wanted.some((one) => isAmong(one, identities))) return undefined;
  const has = identities.map(identityText).join(", ") || "no name";
  return `the server's certificate is for ${has}, not for ${wanted.map(identityText).join(" or ")}`;
}

/**
 * Why the server at `host` is refused. A company's CA also signs for other services, so without
 * `wanted` names a certificate must be for `host`, unless it says that it is a lockd server's.
 */
export function serverRefusal(host: string, peer: PeerCertificate, wanted?: readonly string[]) {
  if (wanted !== undefined) return serverNameRefusal(peer, wanted);
  const { uris, dns } = altNamesOf(peer);
  // lockd writes the name `*`, which no TLS library matches, if it is given no hosts.
  if (nodeIdIn(uris) !== undefined || dns.includes("*")) return undefined;
  const mismatch = process.getBuiltinModule("node:tls").checkServerIdentity(host, peer);
  return mismatch && serverNameRefusal(peer, [host]);
}
