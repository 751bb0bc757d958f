/** Bundles: one PEM file with all that a CA, a server or a client needs, in any order. */
import { createPrivateKey, type KeyObject, X509Certificate } from "node:crypto";
import { normalSerial } from "./certificate.ts";
import { formatPem, invalidBundle, type PemBlock, parsePem } from "./pem.ts";
import { isDescriptorOf, type StorageKeys, storageKeysIn, storageLabels } from "./storage-keys.ts";

export const denylistLabel = "LOCKD DENYLIST";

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
    if (key?.asymmetricKeyType !== "ed25519") continue;
    return {
      source,
      blocks: contents.blocks,
      certificate,
      key,
      storageKeys: storageKeysOf(contents, cas),
    };
  }
  throw invalidBundle(source, "it is not a CA; that needs a CA certificate and its Ed25519 key");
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
    minVersion: "TLSv1.2",
  } as const;
}

type PemContents = ReturnType<typeof contentsOf>;

function contentsOf(content: string | Uint8Array, source: string) {
  const blocks = parsePem(content, source);
  if (blocks.length === 0) throw invalidBundle(source, "it is not a PEM file");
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
  const [leaf, ...chain] = certificates.filter(({ ca }) => !ca);
  const [ca, ...otherCas] = certificates.filter(({ ca }) => ca);
  if (leaf === undefined) throw invalidBundle(source, `it has no ${kind} certificate`);
  if (ca === undefined) throw invalidBundle(source, "it has no CA certificate");
  if (keys.length === 0) throw invalidBundle(source, "it has no private key");
  const key = keyOf(leaf, contents);
  if (key === undefined) throw invalidBundle(source, `unable to match ${kind} key and certificate`);
  return { source, blocks, leaf, chain, key, cas: [ca, ...otherCas] };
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
  const certificates = certificatesIn(blocks, file);
  const main = certificates.find(({ ca }) => !ca) ?? certificates[0];
  if (main === undefined) throw invalidBundle(file, "it has no certificate in PEM format");
  return main;
}
