/** Issues certificates. Its library takes 100 ms to load, so load this file only to issue one. */
import "reflect-metadata";
import {
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
  randomBytes,
  X509Certificate,
} from "node:crypto";
import { isIP } from "node:net";
import * as x509 from "@peculiar/x509";
import { type KeyType, keyTypeOf } from "./bundle.ts";
import { type Role, usages } from "./certificate.ts";
import { type Claims, claimUris } from "./claims.ts";
import type { PemBlock } from "./pem.ts";

export interface CertifiedKey {
  readonly certificate: X509Certificate;
  readonly key: KeyObject;
}

export interface CertificateOptions {
  readonly commonName: string;
  readonly nowMs: number;
  readonly validForMs: number;
  /** Default: a random one. */
  readonly serial?: string | undefined;
  /** Of a new key. Default: that of the CA that signs, and `ed25519` for a CA. */
  readonly keyType?: KeyType | undefined;
}

export interface LeafOptions extends CertificateOptions {
  readonly usages: readonly (keyof typeof usages)[];
  /** Host names and IP addresses. */
  readonly hosts: readonly string[];
  readonly uris: readonly string[];
}

/** Certificates are valid from an hour ago, for machines whose clocks are behind. */
const backdatingMs = 3_600_000;

const algorithms = {
  ed25519: { name: "Ed25519" },
  p256: { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" },
} as const;

const { keyCertSign, cRLSign, digitalSignature } = x509.KeyUsageFlags;

/** The URIs of a certificate for this role; `name` is a server's node id, else the common name. */
export function urisFor(role: Role, name: string, claims: Claims): string[] {
  return [`spiffe://lockd/${role}/${encodeURIComponent(name)}`, ...claimUris(claims)];
}

export async function issueCa(options: CertificateOptions): Promise<CertifiedKey> {
  const key = generateKey(options.keyType);
  const extensions = [
    new x509.KeyUsagesExtension(keyCertSign | cRLSign | digitalSignature, true),
    new x509.BasicConstraintsExtension(true, 0, true),
    await x509.SubjectKeyIdentifierExtension.create(publicKeyOf(key)),
  ];
  return { certificate: await issueSelfSigned(key, options, extensions), key };
}

export function issueSelfSigned(
  key: KeyObject,
  options: CertificateOptions,
  extensions: x509.Extension[] = [],
): Promise<X509Certificate> {
  return sign({ options, key, extensions }, { name: nameOf(options), key });
}

export async function issueLeaf(ca: CertifiedKey, options: LeafOptions): Promise<CertifiedKey> {
  const key = generateKey(options.keyType ?? keyTypeOf(ca.key));
  return { certificate: await certify(ca, options, key), key };
}

function generateKey(type: KeyType | undefined): KeyObject {
  if (type === "p256") return generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey;
  return generateKeyPairSync("ed25519").privateKey;
}

/** Issues a leaf for `key`, which may be a public key. */
export async function certify(ca: CertifiedKey, options: LeafOptions, key: KeyObject) {
  const issuer = new x509.X509Certificate(new Uint8Array(ca.certificate.raw));
  const keyId = issuer.getExtension(x509.SubjectKeyIdentifierExtension)?.keyId;
  const names: x509.JsonGeneralName[] = [
    ...options.hosts.map((value) => ({ type: isIP(value) === 0 ? "dns" : "ip", value }) as const),
    ...options.uris.map((value) => ({ type: "url", value }) as const),
  ];
  const extensions = [
    new x509.KeyUsagesExtension(digitalSignature, true),
    new x509.ExtendedKeyUsageExtension(options.usages.map((usage) => usages[usage])),
    ...(keyId === undefined ? [] : [new x509.AuthorityKeyIdentifierExtension(keyId)]),
    ...(names.length === 0 ? [] : [new x509.SubjectAlternativeNameExtension(names)]),
  ];
  return await sign({ options, key, extensions }, { name: issuer.subjectName, key: ca.key });
}

export function certificateBlock({ raw }: X509Certificate): PemBlock {
  return { label: "CERTIFICATE", headers: {}, bytes: raw };
}

export function keyBlock(key: KeyObject): PemBlock {
  return { label: "PRIVATE KEY", headers: {}, bytes: key.export({ type: "pkcs8", format: "der" }) };
}

async function sign(
  {
    options,
    key,
    extensions,
  }: { options: CertificateOptions; key: KeyObject; extensions: x509.Extension[] },
  issuer: { readonly name: x509.Name; readonly key: KeyObject },
): Promise<X509Certificate> {
  const der = new Uint8Array(keyBlock(issuer.key).bytes);
  const algorithm = algorithms[keyTypeOf(issuer.key) ?? "ed25519"];
  const certificate = await x509.X509CertificateGenerator.create({
    serialNumber: options.serial ?? newSerial(),
    subject: nameOf(options),
    issuer: issuer.name,
    notBefore: new Date(options.nowMs - backdatingMs),
    notAfter: new Date(options.nowMs + options.validForMs),
    publicKey: publicKeyOf(key),
    signingKey: await crypto.subtle.importKey("pkcs8", der, algorithm, false, ["sign"]),
    signingAlgorithm: algorithm,
    extensions,
  });
  return new X509Certificate(new Uint8Array(certificate.rawData));
}

function nameOf({ commonName }: CertificateOptions): x509.Name {
  return new x509.Name([{ CN: [{ utf8String: commonName }] }]);
}

function publicKeyOf(key: KeyObject): x509.PublicKey {
  const publicKey = key.type === "public" ? key : createPublicKey(key);
  return new x509.PublicKey(new Uint8Array(publicKey.export({ type: "spki", format: "der" })));
}

/**
 * A random serial, positive and below 2^62, so that it fits programs that use a signed 64-bit
 * integer.
 */
function newSerial(): string {
  const serial = (randomBytes(8).readBigUInt64BE() >> 2n) | (1n << 60n);
  return serial.toString(16);
}
