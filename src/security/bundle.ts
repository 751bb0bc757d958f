/** Bundles: one PEM file with all that a CA, a server or a client needs, in any order. */
import { createPrivateKey, type KeyObject, X509Certificate } from "node:crypto";
import { normalSerial } from "./certificate.ts";
import { formatPem, invalidBundle, type PemBlock, parsePem } from "./pem.ts";
import { isDescriptorOf, type StorageKeys, storageKeysIn, storageLabels } from "./storage-keys.ts";

export const denylistLabel = "LOCKD DENYLIST";

/** Marks the block of an intermediate CA that is presented, but not trusted for that reason. */
export const chainHeaders = { Use: "chain" } as const;

const noBlocks = "it is empty, or it is not a PEM file";

interface BundleSource {
  /** The file's path, or another name for the bundle in messages. */
  readonly source: string;
  /** All blocks, unknown ones too, so that a rewrite can keep them. */
  readonly blocks: readonly PemBlock[];
}

export interface ClientBundle extends BundleSource {
  readonly leaf: X509Certificate;
  readonly key: KeyObject;
  /** Intermediate certificates; they are presented after the leaf. */
  readonly chain: readonly X509Certificate[];
  /** All are trusted; the first is the bundle's own. */
  readonly cas: readonly [X509Certificate, ...X509Certificate[]];
}

export interface ServerBundle extends ClientBundle {
  /** Revoked serials. */
  readonly denylist: readonly string[];
  readonly storageKeys: StorageKeys | undefined;
  /** Older bundles carry the CA's private key, which a server has no need of. */
  readonly hasCaKey: boolean;
}

/** The kinds of key that lockd makes and signs with. */
export const keyTypes = ["ed25519", "p256"] as const;

export type KeyType = (typeof keyTypes)[number];

export function keyTypeOf(key: KeyObject): KeyType | undefined {
  if (key.asymmetricKeyType === "ed25519") return "ed25519";
  return key.asymmetricKeyDetails?.namedCurve === "prime256v1" ? "p256" : undefined;
}

export interface CaBundle extends BundleSource {
  readonly certificate: X509Certificate;
  readonly key: KeyObject;
  readonly storageKeys: StorageKeys | undefined;
}

/** @throws invalid_bundle */
export function parseClientBundle(content: string | Uint8Array, source: string): ClientBundle {
  return leafBundle(contentsOf(content, source), "client");
}

/** @throws invalid_bundle */
export function parseServerBundle(content: string | Uint8Array, source: string): ServerBundle {
  const contents = contentsOf(content, source);
  const bundle = leafBundle(contents, "server");
  return {
    ...bundle,
    denylist: denylistIn(contents.blocks),
    storageKeys: storageKeysOf(contents, bundle.cas),
    hasCaKey: bundle.cas.some((ca) => keyOf(ca, contents) !== undefined),
  };
}

/** @throws invalid_bundle */
export function parseCaBundle(content: string | Uint8Array, source: string): CaBundle {
  const contents = contentsOf(content, source);
  const cas = contents.certificates.filter(({ ca }) => ca);
  for (const certificate of cas) {
    const key = keyOf(certificate, contents);
    if (key === undefined || keyTypeOf(key) === undefined) continue;
    return {
      source,
      blocks: contents.blocks,
      certificate,
      key,
      storageKeys: storageKeysOf(contents, cas),
    };
  }
  const needed = "a CA certificate and its Ed25519 or P-256 key";
  throw invalidBundle(source, `it is not a CA; that needs ${needed}`);
}

/** The certificates among the blocks. @throws invalid_bundle */
export function certificatesIn(blocks: readonly PemBlock[], source: string): X509Certificate[] {
  const own = blocks.filter(({ label }) => label === "CERTIFICATE");
  return own.map((block) => decodeBlock(block, source, () => new X509Certificate(block.bytes)));
}

/** The revoked serials among the blocks. */
export function denylistIn(blocks: readonly PemBlock[]): string[] {
  const lists = blocks.filter(({ label }) => label === denylistLabel);
  const lines = lists.flatMap(({ bytes }) => bytes.toString().split("\n"));
  return lines.flatMap((line) => normalSerial(line) ?? []);
}

/** The block that revokes these serials; none for an empty list. */
export function denylistBlocks(serials: readonly string[]): PemBlock[] {
  const bytes = Buffer.from([...new Set(serials)].sort().join("\n"));
  return serials.length === 0 ? [] : [{ label: denylistLabel, headers: {}, bytes }];
}

/** The options of `node:tls` that present the bundle's certificate and trust only its CAs. */
export function tlsOptionsOf({ leaf, chain, key, cas }: ClientBundle) {
  return {
    cert: [leaf, ...chain].join(""),
    key: key.export({ type: "pkcs8", format: "pem" }),
    ca: cas.map(String),
    // An intermediate CA is trusted even without its root.
    allowPartialTrustChain: true,
    minVersion: "TLSv1.2",
  } as const;
}

type PemContents = ReturnType<typeof contentsOf>;

function contentsOf(content: string | Uint8Array, source: string) {
  const blocks = parsePem(content, source);
  if (blocks.length === 0) throw invalidBundle(source, noBlocks);
  const keys = blocks
    .filter(({ label }) => label.endsWith("PRIVATE KEY"))
    .map((block) => {
      if (block.label.startsWith("ENCRYPTED") || "Proc-Type" in block.headers) {
        throw invalidBundle(source, "its key has a passphrase; remove that with `openssl pkey`");
      }
      return decodeBlock(block, source, () =>
        createPrivateKey(formatPem([{ ...block, headers: {} }])),
      );
    });
  return { source, blocks, keys, certificates: certificatesIn(blocks, source) };
}

function decodeBlock<Value>({ label }: PemBlock, source: string, decode: () => Value): Value {
  try {
    return decode();
  } catch (error) {
    throw invalidBundle(source, `its ${label} block is damaged`, error);
  }
}

function keyOf(certificate: X509Certificate, { keys }: PemContents): KeyObject | undefined {
  return keys.find((key) => certificate.checkPrivateKey(key));
}

function leafBundle(contents: PemContents, kind: "client" | "server"): ClientBundle {
  const { source, blocks, certificates, keys } = contents;
  const [leaf, ...others] = certificates.filter(({ ca }) => !ca);
  const trusted = blocks.filter(({ headers }) => headers.Use !== chainHeaders.Use);
  const [ca, ...otherCas] = certificatesIn(trusted, source).filter(({ ca }) => ca);
  if (leaf === undefined) throw invalidBundle(source, `it has no ${kind} certificate`);
  if (ca === undefined) throw invalidBundle(source, "it has no CA certificate");
  if (keys.length === 0) throw invalidBundle(source, "it has no private key");
  const key = keyOf(leaf, contents);
  if (key === undefined) throw invalidBundle(source, `unable to match ${kind} key and certificate`);
  const chain = [...others, ...intermediatesOf(leaf, certificates)];
  return { source, blocks, leaf, chain, key, cas: [ca, ...otherCas] };
}

/** The leaf's issuer, that one's issuer and so on, without the root. */
function intermediatesOf(leaf: X509Certificate, all: readonly X509Certificate[]) {
  const candidates = all.filter((one) => one.ca && !one.checkIssued(one));
  const path = [leaf];
  for (const last of path) {
    const next = issuerAmong(candidates, last);
    if (next !== undefined && !path.includes(next)) path.push(next);
  }
  return path.slice(1);
}

/** The CA that signed the certificate. If that CA was renewed, the version that expires last. */
export function issuerAmong(cas: readonly X509Certificate[], leaf: X509Certificate) {
  return cas
    .filter((ca) => ca.ca && leaf.checkIssued(ca) && leaf.verify(ca.publicKey))
    .sort((one, other) => other.validToDate.getTime() - one.validToDate.getTime())[0];
}

function storageKeysOf({ blocks, source }: PemContents, cas: readonly X509Certificate[]) {
  const descriptor = blocks.find(({ label }) => label === storageLabels.descriptor);
  if (descriptor !== undefined && !cas.some((ca) => isDescriptorOf(descriptor, ca))) {
    throw invalidBundle(source, "its storage key belongs to another CA");
  }
  return storageKeysIn(blocks, source);
}

/** The certificate that a file is about: its leaf, else its CA. @throws invalid_bundle */
export function mainCertificate(blocks: readonly PemBlock[], file: string): X509Certificate {
  if (blocks.length === 0) throw invalidBundle(file, noBlocks);
  const certificates = certificatesIn(blocks, file);
  const main = certificates.find(({ ca }) => !ca) ?? certificates[0];
  if (main === undefined) throw invalidBundle(file, "it has no certificate in PEM format");
  return main;
}
