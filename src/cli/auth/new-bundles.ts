/**
 * Issues bundles into files. The functions that write expect their caller to hold the directory
 * (`changeBundlesIn`), so that what they carry over from other files is current.
 */
import type { X509Certificate } from "node:crypto";
import { existsSync, realpathSync } from "node:fs";
import path from "node:path";
import { v7 as uuidV7 } from "uuid";
import { orUndefined } from "../../api/or-undefined.ts";
import { reasonOf, UsageError } from "../../api/usage-error.ts";
import {
  type CaBundle,
  certificatesIn,
  denylistBlocks,
  denylistIn,
  denylistLabel,
} from "../../security/bundle.ts";
import { bundleFilesIn } from "../../security/bundle-file.ts";
import { altNamesOf, commonNameOf, rolesOf, subjectOf } from "../../security/certificate.ts";
import { type Claims, claimsFrom, readClaims, wildcard } from "../../security/claims.ts";
import {
  certificateBlock,
  issueCa,
  issueLeaf,
  keyBlock,
  type LeafTerms,
  type Terms,
  urisFor,
} from "../../security/issue.ts";
import type { PemBlock } from "../../security/pem.ts";
import {
  activate,
  isStorageBlock,
  newDescriptor,
  newRootKey,
  type RootKey,
  rootKeysIn,
  type StorageKeys,
  storageBlocks,
  storageLabels,
} from "../../security/storage-keys.ts";
import { endOf } from "./bundle-facts.ts";
import { readCa } from "./read-bundle.ts";
import { blocksAt, saveBundle } from "./save-bundle.ts";
import { claimsText } from "./terms.ts";

export interface Written {
  readonly file: string;
  /** What the user should know and might not expect. */
  readonly notes: readonly string[];
}

const everything = claimsFrom([[wildcard, "rw"]]);

/** The storage keys of a file that is replaced stay in it as retired ones. */
export async function writeCa(file: string, terms: Terms): Promise<Written> {
  const old = blocksAt(file);
  const keys = activate(newRootKey(), rootKeysIn(old, file));
  const { certificate, key } = await issueCa(terms);
  const storage = storageBlocks(keys, newDescriptor(certificate));
  await saveBundle(file, [certificateBlock(certificate), keyBlock(key), ...storage]);
  const replaced = "bundles of the old CA do not work with those of this one; issue them all anew";
  return { file, notes: [...(old.length === 0 ? [] : [replaced]), ...keptNotes(keys.retired)] };
}

export async function rotateStorageKey(file: string): Promise<Written> {
  await saveStorageKey(readCa(file), newRootKey());
  const next = "run 'lockd auth new server --force' for each server, and restart it";
  return { file, notes: [`servers go on with the old storage key until you ${next}`] };
}

/** Makes `active` the CA's storage key, adds `retired`, and keeps everything else in its file. */
async function saveStorageKey(
  ca: CaBundle,
  active: RootKey,
  retired: readonly RootKey[] = [],
): Promise<CaBundle> {
  const keys = activate(active, [...rootKeysIn(ca.blocks, ca.source), ...retired]);
  const storage = storageBlocks(keys, descriptorOf(ca) ?? newDescriptor(ca.certificate));
  await saveBundle(ca.source, [...ca.blocks.filter((block) => !isStorageBlock(block)), ...storage]);
  return readCa(ca.source);
}

function descriptorOf({ blocks }: CaBundle): PemBlock | undefined {
  return blocks.find(({ label }) => label === storageLabels.descriptor);
}

/** The CA's storage keys; a CA from before there were any gets `offered`, or a new one, first. */
async function storageOf(ca: CaBundle, offered: RootKey | undefined) {
  const descriptor = descriptorOf(ca);
  if (ca.storageKeys !== undefined && descriptor !== undefined) {
    return { ca, keys: ca.storageKeys, descriptor };
  }
  const active = ca.storageKeys?.active ?? offered ?? newRootKey();
  return await storageOf(await saveStorageKey(ca, active), active);
}

/**
 * A bundle that is replaced passes on its node id, storage keys and unknown blocks. Revocations
 * are taken from it and from every server bundle beside it or beside the CA.
 */
export async function writeServer(
  file: string,
  ca: CaBundle,
  terms: Terms & { readonly hosts: readonly string[] },
): Promise<Written> {
  const old = blocksAt(file);
  const oldCertificates = certificatesIn(old, file);
  const oldLeaf = oldCertificates.find((certificate) => !certificate.ca);
  const oldNames = oldLeaf && altNamesOf(oldLeaf);
  const nodeId = rolesOf(oldNames?.uris ?? []).find(({ role }) => role === "server")?.name;
  const uris = urisFor("server", nodeId ?? uuidV7(), everything);
  const leaf = await leafBlocks(file, ca, { ...terms, uris, usages: ["serverAuth", "clientAuth"] });
  const neighbours = [...new Set([file, ca.source].map((one) => path.dirname(one)))]
    .flatMap((directory) => bundleFilesIn(directory, "server"))
    .flatMap(blocksAt);
  const oldKeys = rootKeysIn(old, file);
  const storage = await storageOf(ca, oldKeys[0]);
  const keys = serverKeys(storage.keys, oldKeys);
  const cas = furtherCas(oldCertificates, ca.certificate);
  await saveBundle(file, [
    ...leaf.blocks,
    ...denylistBlocks(denylistIn([...old, ...neighbours])),
    ...storageBlocks(keys, storage.descriptor),
    ...cas.kept.map(certificateBlock),
    ...old.filter(isUnknown),
  ]);
  const lostHosts = [...(oldNames?.dns ?? []), ...(oldNames?.ips ?? [])].filter(
    (host) => host !== "*" && !terms.hosts.includes(host),
  );
  const notes = [
    ...leaf.notes,
    ...(await shareKeys(storage.ca, keys)),
    ...(oldLeaf === undefined ? [] : [loadingNote(oldKeys[0], keys.active)]),
    ...cas.kept.map((one) => `the bundle goes on trusting its other CA, ${subjectOf(one)}`),
    ...cas.dropped.map((one) => `clients of the old CA, ${subjectOf(one)}, need new bundles`),
    ...(lostHosts.length === 0 ? [] : [`it no longer names ${lostHosts.join(", ")}; see --hosts`]),
  ];
  return { file, notes };
}

/** The CA file is what people back up, so it gets every key that one of its bundles has. */
async function shareKeys(ca: CaBundle, { active, retired }: StorageKeys): Promise<string[]> {
  const known = rootKeysIn(ca.blocks, ca.source).map(({ id }) => id);
  const lacking = [active, ...retired].map(({ id }) => id).filter((id) => !known.includes(id));
  if (lacking.length === 0) return [];
  const keys = `the storage key ${lacking.join(" and ")} of the old bundle`;
  try {
    await saveStorageKey(ca, active, retired);
    return [`added ${keys} to ${ca.source}; back that file up again`];
  } catch (error) {
    return [`the CA lacks ${keys}, so back up the new bundle too: ${reasonOf(error)}`];
  }
}

function loadingNote(former: RootKey | undefined, { id }: RootKey): string {
  if (former === undefined || former.id === id) return "a running server loads it at SIGHUP";
  const change = `the storage key changes from ${former.id} to ${id}`;
  return `${change}: restart the server, since SIGHUP loads only the certificate`;
}

/** The CA's key becomes active, unless the server has retired it: then the CA file is outdated. */
function serverKeys(ofCa: StorageKeys, ofServer: readonly RootKey[]): StorageKeys {
  const [current, ...retired] = ofServer;
  const isOutdated = retired.some(({ id }) => id === ofCa.active.id);
  const active = isOutdated && current !== undefined ? current : ofCa.active;
  return activate(active, [...ofCa.retired, ...ofServer]);
}

/**
 * CAs that stand beside the issuer were put there to change over to a new one, and stay. A bundle
 * that moves to a CA it did not know trusts only that one: the old key may have leaked.
 */
function furtherCas(certificates: readonly X509Certificate[], issuer: X509Certificate) {
  const cas = certificates.filter(({ ca }) => ca);
  const others = cas.filter(({ raw }) => !raw.equals(issuer.raw));
  return others.length < cas.length ? { kept: others, dropped: [] } : { kept: [], dropped: others };
}

function isUnknown(block: PemBlock): boolean {
  const { label } = block;
  const isOwn = label === "CERTIFICATE" || label === denylistLabel || label.endsWith("PRIVATE KEY");
  return !isOwn && !isStorageBlock(block);
}

function keptNotes(keys: readonly RootKey[]): string[] {
  return keys.map(({ id }) => `kept the storage key ${id} of the old file: a store may need it`);
}

/** A user's bundle; without claims, that of a coordinator's client. */
export async function writeClient(
  file: string,
  ca: CaBundle,
  terms: Terms & { readonly claims?: Claims },
): Promise<Written> {
  const { commonName, claims } = terms;
  const uris = urisFor(claims === undefined ? "tc" : "sdk", commonName, claims ?? everything);
  const leaf = await leafBlocks(file, ca, { ...terms, uris, usages: ["clientAuth"], hosts: [] });
  const old = blocksAt(file);
  const oldCertificates = orUndefined(() => certificatesIn(old, file)) ?? [];
  const { kept } = furtherCas(oldCertificates, ca.certificate);
  await saveBundle(file, [...leaf.blocks, ...kept.map(certificateBlock), ...old.filter(isUnknown)]);
  const replaced = "copies of the replaced bundle stay valid; see 'lockd auth revoke --help'";
  const oldLeaf = oldCertificates.find((certificate) => !certificate.ca);
  const [was, is] = [oldLeaf && holderOf(oldLeaf), holderOf(leaf.certificate)];
  const changed =
    was === undefined || was === is ? [] : [`it was for ${was}, and is now for ${is}`];
  return { file, notes: [...leaf.notes, ...changed, ...(old.length === 0 ? [] : [replaced])] };
}

/** Name and rights, as the flags that give them. */
function holderOf(leaf: X509Certificate): string {
  const claims = orUndefined(() => readClaims(altNamesOf(leaf).uris)) ?? new Map();
  return `--cn ${commonNameOf(leaf)} -n ${claimsText(claims)}`;
}

/** The blocks with which every bundle for `file` begins. @throws UsageError */
async function leafBlocks(file: string, ca: CaBundle, terms: LeafTerms) {
  // An older server bundle can serve as the CA.
  if (existsSync(file) && realpathSync(file) === orUndefined(() => realpathSync(ca.source))) {
    throw new UsageError(`${file} is the CA, whose key would be lost; write to another file`);
  }
  const caEndsAtMs = ca.certificate.validToDate.getTime();
  const ended = `the CA in ${ca.source} ended at ${endOf(ca.certificate)}`;
  if (caEndsAtMs < terms.nowMs) throw new UsageError(`${ended}; see 'lockd auth new ca --force'`);
  const { certificate, key } = await issueLeaf(ca, terms);
  const outlives = `it works only until ${endOf(ca.certificate)}, when its CA ends`;
  return {
    certificate,
    blocks: [certificateBlock(ca.certificate), certificateBlock(certificate), keyBlock(key)],
    notes: caEndsAtMs < terms.nowMs + terms.validForMs ? [outlives] : [],
  };
}
