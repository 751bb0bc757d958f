/**
 * Issues bundles into files. The caller must hold the directory's lock (`changeBundlesIn`), so that
 * the keys and revocations that are copied from other files are current.
 */
import type { X509Certificate } from "node:crypto";
import { existsSync, realpathSync } from "node:fs";
import path from "node:path";
import { v7 as uuidV7 } from "uuid";
import { orUndefined } from "../api/or-undefined.ts";
import { reasonOf, UsageError } from "../api/usage-error.ts";
import { shellWord } from "../platform/text.ts";
import {
  type CaBundle,
  certificatesIn,
  denylistBlocks,
  denylistIn,
  denylistLabel,
} from "./bundle.ts";
import { bundleFilesIn, readCa, readServer } from "./bundle-file.ts";
import {
  altNamesOf,
  commonNameOf,
  enrolledUri,
  isEnrolled,
  notAfterText,
  rolesOf,
  subjectOf,
} from "./certificate.ts";
import { type Claims, claimsFrom, claimsText, readClaims, wildcard } from "./claims.ts";
import {
  type CertificateOptions,
  certificateBlock,
  issueCa,
  issueLeaf,
  keyBlock,
  type LeafOptions,
  urisFor,
} from "./issue.ts";
import type { PemBlock } from "./pem.ts";
import { blocksAt, saveBundle } from "./save-bundle.ts";
import {
  activate,
  isDescriptorOf,
  isStorageBlock,
  newDescriptor,
  newRootKey,
  type RootKey,
  rootKeysIn,
  type StorageKeys,
  storageBlocks,
  storageLabels,
} from "./storage-keys.ts";

export interface WrittenBundle {
  readonly file: string;
  /** What the user should know and might not expect. */
  readonly notes: readonly string[];
}

const allRights = claimsFrom([[wildcard, "rw"]]);

/** Writes a new CA with a new storage key. A replaced file's storage keys stay in it, retired. */
export async function writeCa(file: string, options: CertificateOptions): Promise<WrittenBundle> {
  const old = blocksAt(file);
  const keys = activate(newRootKey(), rootKeysIn(old, file));
  const { certificate, key } = await issueCa(options);
  const storage = storageBlocks(keys, newDescriptor(certificate));
  await saveBundle(file, [certificateBlock(certificate), keyBlock(key), ...storage]);
  const replaced = "bundles of the old CA do not work with those of this one; issue them all anew";
  return {
    file,
    notes: [...(old.length === 0 ? [] : [replaced]), ...retiredKeyNotes(keys.retired)],
  };
}

export async function rotateStorageKey(file: string): Promise<WrittenBundle> {
  const ca = readCa(file);
  const server = orUndefined(() => readServer(path.join(path.dirname(file), "server.pem")));
  const hasOwnKey = server !== undefined && isEnrolled(server.leaf);
  const advice = "run 'lockd auth new server --rotate-storage-key' on the island's machine";
  if (ca.storageKeys === undefined && hasOwnKey) {
    throw new UsageError(`${file} holds no storage key, as each island has its own; ${advice}`);
  }
  await saveStorageKey(ca, newRootKey());
  const next = "run 'lockd auth new server --force' for each server, and restart it";
  const own = hasOwnKey ? [`an island of tc init or tc join keeps its own key; ${advice}`] : [];
  return { file, notes: [`servers go on with the old storage key until you ${next}`, ...own] };
}

/** For the bundle of an enrolled server, whose storage key no CA has. @throws UsageError */
export async function rotateOwnStorageKey(file: string): Promise<WrittenBundle> {
  const { leaf, cas, blocks } = readServer(file);
  if (!isEnrolled(leaf)) {
    const advice = "run 'lockd auth new ca --rotate-storage-key', then this with --force instead";
    throw new UsageError(`${file} gets its storage key from its CA; ${advice}`);
  }
  const keys = activate(newRootKey(), rootKeysIn(blocks, file));
  const storage = storageBlocks(keys, descriptorOf({ blocks }) ?? newDescriptor(cas[0]));
  await saveBundle(file, [...blocks.filter((block) => !isStorageBlock(block)), ...storage]);
  const next = "back the file up again, give the key to each standby, and then restart the server";
  return { file, notes: [`the new storage key is ${keys.active.id}: ${next}`] };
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

function descriptorOf({ blocks }: Pick<CaBundle, "blocks">): PemBlock | undefined {
  return blocks.find(({ label }) => label === storageLabels.descriptor);
}

/** The CA's storage keys. An older CA without one first gets `fallback`, or else a new key. */
async function storageOf(ca: CaBundle, fallback: RootKey | undefined) {
  const descriptor = descriptorOf(ca);
  if (ca.storageKeys !== undefined && descriptor !== undefined) {
    return { ca, keys: ca.storageKeys, descriptor };
  }
  const active = ca.storageKeys?.active ?? fallback ?? newRootKey();
  return await storageOf(await saveStorageKey(ca, active), active);
}

/**
 * Writes a server bundle. It inherits the node id, storage keys and unknown blocks of the bundle
 * that it replaces, and the revocations of every server bundle beside it or beside the CA. An
 * enrolled bundle stays enrolled: that mark keeps its storage keys private the next time too.
 */
export async function writeServer(
  file: string,
  ca: CaBundle,
  options: CertificateOptions & { readonly hosts: readonly string[] },
): Promise<WrittenBundle> {
  const old = blocksAt(file);
  const oldCertificates = certificatesIn(old, file);
  const oldLeaf = oldCertificates.find((certificate) => !certificate.ca);
  const oldNames = oldLeaf && altNamesOf(oldLeaf);
  const nodeId = rolesOf(oldNames?.uris ?? []).find(({ role }) => role === "server")?.name;
  const oldHosts = [...(oldNames?.dns ?? []), ...(oldNames?.ips ?? [])];
  const island = oldLeaf && isEnrolled(oldLeaf) ? commonNameOf(oldLeaf) : undefined;
  // A renewal that lost the hosts would lock out every client that checks them.
  const hosts = [options.hosts, oldHosts].find((list) => list.length > 0) ?? ["*"];
  const uris = urisFor("server", nodeId ?? uuidV7(), allRights);
  const leaf = await leafBlocks(file, ca, {
    ...options,
    commonName: island ?? options.commonName,
    hosts,
    uris: island ? [...uris, enrolledUri] : uris,
    usages: ["serverAuth", "clientAuth"],
  });
  const neighbours = [...new Set([file, ca.source].map((one) => path.dirname(one)))]
    .flatMap((directory) => bundleFilesIn(directory, "server"))
    .flatMap(blocksAt);
  const oldKeys = rootKeysIn(old, file);
  const storage = island ? ownStorage(old, oldKeys, ca) : await storageOf(ca, oldKeys[0]);
  const keys = serverKeys(storage.keys, oldKeys);
  const cas = otherCas(oldCertificates, ca.certificate);
  await saveBundle(file, [
    ...leaf.blocks,
    ...denylistBlocks(denylistIn([...old, ...neighbours])),
    ...storageBlocks(keys, storage.descriptor),
    ...cas.retained.map(certificateBlock),
    ...old.filter(isUnknown),
  ]);
  const lostHosts = oldHosts.filter((host) => host !== "*" && !hosts.includes(host));
  const notes = [
    ...leaf.notes,
    ...(island ? [enrolledNote(island, options)] : await addKeysToCa(storage.ca, keys)),
    ...(oldLeaf === undefined ? [] : [reloadNote(oldKeys[0], keys.active)]),
    ...cas.retained.map((one) => `the bundle goes on trusting its other CA, ${subjectOf(one)}`),
    ...cas.dropped.map((one) => `clients of the old CA, ${subjectOf(one)}, need new bundles`),
    ...(lostHosts.length === 0 ? [] : [`it no longer names ${lostHosts.join(", ")}; see --hosts`]),
  ];
  return { file, notes };
}

/** An island's storage keys neither come from the CA's file nor go there. */
function ownStorage(blocks: readonly PemBlock[], keys: readonly RootKey[], ca: CaBundle) {
  const old = descriptorOf({ blocks });
  const fits = old !== undefined && isDescriptorOf(old, ca.certificate);
  const descriptor = fits ? old : newDescriptor(ca.certificate);
  return { ca, keys: activate(keys[0] ?? newRootKey(), keys), descriptor };
}

function enrolledNote(island: string, { keyType }: CertificateOptions): string {
  const renews = `its server goes on renewing it${keyType === "p256" ? ", with Ed25519 keys" : ""}`;
  return `it keeps the name ${island} and its own storage key, so back it up too; ${renews}`;
}

/** The CA file is what people back up, so it gets every key that one of its bundles has. */
async function addKeysToCa(ca: CaBundle, { active, retired }: StorageKeys): Promise<string[]> {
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

function reloadNote(former: RootKey | undefined, { id }: RootKey): string {
  if (former === undefined || former.id === id) return "a running server loads it by itself";
  const change = `the storage key changes from ${former.id} to ${id}`;
  return `${change}: restart the server, which by itself loads only the certificate`;
}

/**
 * The CA's storage key becomes the active one, unless the server has already retired that key,
 * which means that the CA file is outdated.
 */
function serverKeys(ofCa: StorageKeys, ofServer: readonly RootKey[]): StorageKeys {
  const [current, ...retired] = ofServer;
  const isOutdated = retired.some(({ id }) => id === ofCa.active.id);
  const active = isOutdated && current !== undefined ? current : ofCa.active;
  return activate(active, [...ofCa.retired, ...ofServer]);
}

/**
 * Decides which other CAs of the old bundle the new one trusts. If the old bundle already had the
 * issuer, the others are there for a CA rotation and are retained. Otherwise they are dropped,
 * because their keys may have leaked.
 */
export function otherCas(certificates: readonly X509Certificate[], issuer: X509Certificate) {
  const cas = certificates.filter(({ ca }) => ca);
  const others = cas.filter(({ raw }) => !raw.equals(issuer.raw));
  return others.length < cas.length
    ? { retained: others, dropped: [] }
    : { retained: [], dropped: others };
}

export function isUnknown(block: PemBlock): boolean {
  const { label } = block;
  const isOwn = label === "CERTIFICATE" || label === denylistLabel || label.endsWith("PRIVATE KEY");
  return !isOwn && !isStorageBlock(block);
}

function retiredKeyNotes(keys: readonly RootKey[]): string[] {
  return keys.map(({ id }) => `kept the storage key ${id} of the old file: a store may need it`);
}

/** Writes a client bundle; without `claims`, a TC client bundle. */
export async function writeClient(
  file: string,
  ca: CaBundle,
  options: CertificateOptions & { readonly claims?: Claims },
): Promise<WrittenBundle> {
  const { commonName, claims } = options;
  const uris = urisFor(claims === undefined ? "tc" : "sdk", commonName, claims ?? allRights);
  const leaf = await leafBlocks(file, ca, { ...options, uris, usages: ["clientAuth"], hosts: [] });
  const old = blocksAt(file);
  const oldCertificates = orUndefined(() => certificatesIn(old, file)) ?? [];
  const { retained } = otherCas(oldCertificates, ca.certificate);
  await saveBundle(file, [
    ...leaf.blocks,
    ...retained.map(certificateBlock),
    ...old.filter(isUnknown),
  ]);
  const replaced = "copies of the replaced bundle stay valid; see 'lockd auth revoke --help'";
  const oldLeaf = oldCertificates.find((certificate) => !certificate.ca);
  const was = oldLeaf && holderOf(oldLeaf);
  const is = holderOf(leaf.certificate);
  const changed =
    was === undefined || was === is ? [] : [`it was for ${was}, and is now for ${is}`];
  return { file, notes: [...leaf.notes, ...changed, ...(old.length === 0 ? [] : [replaced])] };
}

/** The certificate's name and rights, written as the flags of `auth new client`. */
function holderOf(leaf: X509Certificate): string {
  const claims = orUndefined(() => readClaims(altNamesOf(leaf).uris)) ?? new Map();
  return `--cn ${shellWord(commonNameOf(leaf))} -n ${claimsText(claims)}`;
}

/** @throws UsageError */
export function checkCaIsValid({ certificate, source }: CaBundle, nowMs: number): void {
  if (certificate.validToDate.getTime() >= nowMs) return;
  const ended = `the CA in ${source} ended at ${notAfterText(certificate)}`;
  throw new UsageError(`${ended}; see 'lockd auth new ca --force'`);
}

/** The blocks with which every bundle for `file` begins. @throws UsageError */
async function leafBlocks(file: string, ca: CaBundle, options: LeafOptions) {
  // An older server bundle can serve as the CA.
  if (existsSync(file) && realpathSync(file) === orUndefined(() => realpathSync(ca.source))) {
    throw new UsageError(`${file} is the CA, whose key would be lost; write to another file`);
  }
  const caEndsAtMs = ca.certificate.validToDate.getTime();
  checkCaIsValid(ca, options.nowMs);
  const { certificate, key } = await issueLeaf(ca, options);
  const outlives = `it works only until ${notAfterText(ca.certificate)}, when its CA ends`;
  return {
    certificate,
    blocks: [certificateBlock(ca.certificate), certificateBlock(certificate), keyBlock(key)],
    notes: caEndsAtMs < options.nowMs + options.validForMs ? [outlives] : [],
  };
}
