/** What a certificate says about its holder. */
import type { X509Certificate } from "node:crypto";
import { isoTime } from "../platform/text.ts";

/** Extended key usages, by their object ids. */
export const usages = { serverAuth: "1.3.6.1.5.5.7.3.1", clientAuth: "1.3.6.1.5.5.7.3.2" } as const;

export const expiryWarningMsMax = 30 * 24 * 3_600_000;

type Life = Pick<X509Certificate, "validFromDate" | "validToDate">;

/**
 * How long before its end a certificate gets a warning: 30 days, or the last quarter of a short
 * life. Automatic issuers renew after half or two thirds, so a warning means that one has failed.
 */
export function expiryWarningMs({ validFromDate, validToDate }: Life): number {
  return Math.min(expiryWarningMsMax, (validToDate.getTime() - validFromDate.getTime()) / 4);
}

/** When an enrolled certificate is renewed, in Unix milliseconds: after two thirds of its life. */
export function renewalDueMs({ validFromDate, validToDate }: Life): number {
  return (validFromDate.getTime() + 2 * validToDate.getTime()) / 3;
}

/** The role in a URI `spiffe://lockd/<role>/<name>`: a user, a coordinator's client, a server. */
export type Role = "sdk" | "tc" | "server";

/**
 * A serial as denylists store it: lower-case hex without leading zeros. Undefined if it is not hex.
 */
export function normalSerial(text: string): string | undefined {
  const hex = text.trim().toLowerCase().replace(/^0x/, "").replaceAll(":", "");
  return /^[0-9a-f]+$/.test(hex) ? hex.replace(/^0+(?=.)/, "") : undefined;
}

export function serialOf({ serialNumber }: X509Certificate): string {
  // Negative serials are against the standard, but some CAs issue them.
  return normalSerial(serialNumber.replace(/^-/, "")) ?? serialNumber;
}

export function fingerprintOf({ fingerprint256 }: X509Certificate): string {
  return fingerprint256.replaceAll(":", "").slice(0, 16).toLowerCase();
}

/** The subject on one line, most specific part first; OpenSSL has escaped control characters. */
export function subjectOf({ subject }: X509Certificate): string {
  // Node gives undefined for an empty subject, whatever its types say.
  return (subject ?? "").split("\n").reverse().join(",").replaceAll(" + ", "+");
}

/** The first common name, or an empty string. */
export function commonNameOf(certificate: X509Certificate): string {
  return commonNamesOf(certificate)[0] ?? "";
}

/** From the DER bytes, because in Node's text of the subject one name could pass for another. */
export function commonNamesOf({ raw }: { readonly raw: Buffer }): string[] {
  const fields = toBeSigned(raw).filter(({ tag }) => tag !== tags.version);
  // The subject follows serial, algorithm, issuer and validity.
  const attributes = childrenOf(fields[4]).flatMap(childrenOf).map(childrenOf);
  return attributes.flatMap(([id, value]) =>
    id?.content.toString("hex") === commonNameId && value !== undefined ? [stringIn(value)] : [],
  );
}

const commonNameId = "550403";

function stringIn({ tag, content }: DerElement): string {
  if (tag === tags.utf8String) return content.toString("utf8");
  const isWide = tag === tags.bmpString && content.length % 2 === 0;
  return isWide ? Buffer.from(content).swap16().toString("utf16le") : content.toString("latin1");
}

function toBeSigned(raw: Buffer): DerElement[] {
  return childrenOf(childrenOf(elementsOf(raw)[0])[0]);
}

/** The name of a caller in logs and owners, such as `CN=worker-1#2f1c9a`. */
export function identityOf(certificate: X509Certificate): string {
  return `${subjectOf(certificate)}#${serialOf(certificate)}`;
}

/** A certificate without the extension may be used for anything. */
export function mayBeUsedFor({ keyUsage }: X509Certificate, usage: keyof typeof usages): boolean {
  return keyUsage === undefined || keyUsage.includes(usages[usage]);
}

/**
 * True if two different CAs have one name, as lockd's have by default. For a certificate that does
 * not name its issuer's key, OpenSSL tries only the first of them.
 */
export function shareAName(cas: readonly X509Certificate[]): boolean {
  return cas.some((one) => cas.some((ca) => ca.subject === one.subject && !ca.raw.equals(one.raw)));
}

/** The roles in the URIs, each with the name that follows it. */
export function rolesOf(uris: readonly string[]): readonly { role: Role; name: string }[] {
  return uris.flatMap((uri) => {
    const [, host, role, name = ""] = /^(\w+:\/\/\w+)\/(sdk|tc|server)\/(.+)$/.exec(uri) ?? [];
    return host?.toLowerCase() === "spiffe://lockd" ? [{ role: role as Role, name }] : [];
  });
}

/** The id by which a server is known in its cluster. */
export function nodeIdIn(uris: readonly string[]): string | undefined {
  return rolesOf(uris).find(({ role }) => role === "server")?.name;
}

/** Marks the certificates of `tc init`, `tc join` and `connect`; their common name is the name. */
export const enrolledUri = "lockd://enrolled";

export function isEnrolled(leaf: X509Certificate): boolean {
  return altNamesOf(leaf).uris.includes(enrolledUri);
}

export interface AltNames {
  readonly dns: readonly string[];
  readonly ips: readonly string[];
  readonly uris: readonly string[];
}

/** Object ids of extensions, as their DER bytes in hex. */
export const extensionIds = {
  keyUsage: "551d0f",
  altNames: "551d11",
  basicConstraints: "551d13",
  nameConstraints: "551d1e",
  extendedKeyUsage: "551d25",
  netscapeType: "6086480186f8420101",
} as const;

const tags = {
  utf8String: 0x0c,
  bmpString: 0x1e,
  version: 0xa0,
  extensions: 0xa3,
  dns: 0x82,
  uri: 0x86,
  ip: 0x87,
} as const;

/**
 * The subject's alternative names, from the DER bytes. Node gives them only joined into one text,
 * in which a name could pass for two, and rights are read from them.
 */
export function altNamesOf({ raw }: { readonly raw: Buffer }): AltNames {
  const own = extensionsOf({ raw }).find(({ id }) => id === extensionIds.altNames);
  const names = own === undefined ? [] : childrenOf(elementsOf(own.value)[0]);
  const tagged = (wanted: number): Buffer[] =>
    names.flatMap(({ tag, content }) => (tag === wanted ? [content] : []));
  return {
    dns: tagged(tags.dns).map((name) => name.toString("latin1")),
    ips: tagged(tags.ip).map(addressText),
    uris: tagged(tags.uri).map((uri) => uri.toString("latin1")),
  };
}

interface Extension {
  readonly id: string;
  readonly isCritical: boolean;
  readonly value: Buffer;
}

export function extensionsOf({ raw }: { readonly raw: Buffer }): Extension[] {
  const extensions = childrenOf(
    childrenOf(toBeSigned(raw).find(({ tag }) => tag === tags.extensions))[0],
  );
  return extensions.map(childrenOf).map((parts) => ({
    id: parts[0]?.content.toString("hex") ?? "",
    isCritical: parts.length > 2 && parts[1]?.content[0] !== 0,
    value: parts.at(-1)?.content ?? Buffer.alloc(0),
  }));
}

interface DerElement {
  readonly tag: number;
  readonly content: Buffer;
}

function childrenOf(element: DerElement | undefined): DerElement[] {
  return element === undefined ? [] : elementsOf(element.content);
}

/** The DER elements that follow each other in `bytes`, up to the first that is malformed. */
function elementsOf(bytes: Buffer): DerElement[] {
  const elements: DerElement[] = [];
  for (let at = 0; at + 2 <= bytes.length;) {
    const first = bytes.readUInt8(at + 1);
    const lengthBytes = first < 0x80 ? 0 : first - 0x80;
    const from = at + 2 + lengthBytes;
    if (first === 0x80 || lengthBytes > 4 || from > bytes.length) break;
    const to = from + (lengthBytes === 0 ? first : bytes.readUIntBE(at + 2, lengthBytes));
    if (to > bytes.length) break;
    elements.push({ tag: bytes.readUInt8(at), content: bytes.subarray(from, to) });
    at = to;
  }
  return elements;
}

function addressText(bytes: Buffer): string {
  if (bytes.length !== 16) return bytes.join(".");
  const groups = bytes.toString("hex").replace(/.{4}(?!$)/g, "$&:");
  // URL knows the short form of an IPv6 address.
  return new URL(`http://[${groups}]`).hostname.slice(1, -1);
}

/** Each kind's file is called `<kind>.pem`; further ones have a number before the dot. */
export type BundleKind = "ca" | "server" | "client" | "tc-client";

/** What the certificate was issued for: by the role it names, else by its usages. */
export function kindOf(certificate: X509Certificate): BundleKind {
  if (certificate.ca) return "ca";
  const [{ role = undefined } = {}] = rolesOf(altNamesOf(certificate).uris);
  if (role !== undefined)
    return ({ sdk: "client", tc: "tc-client", server: "server" } as const)[role];
  return mayBeUsedFor(certificate, "serverAuth") && certificate.keyUsage ? "server" : "client";
}

export function notBeforeText({ validFromDate }: X509Certificate): string {
  return isoTime(validFromDate.getTime() / 1000);
}

export function notAfterText({ validToDate }: X509Certificate): string {
  return isoTime(validToDate.getTime() / 1000);
}
