/**
 * Writes the bundles for certificates that were issued for this machine's own keys. It never reads
 * or writes `ca.pem`, so each island's storage key stays in its `server.pem`. The caller must hold
 * the directory's lock.
 */
import { generateKeyPairSync, type KeyObject, X509Certificate } from "node:crypto";
import path from "node:path";
import type { Enrolment } from "../../../api/enrolment.ts";
import { LockdProtocolError } from "../../../api/errors.ts";
import { certificatesIn, denylistBlocks, denylistIn } from "../../../security/bundle.ts";
import { certificateBlock, keyBlock } from "../../../security/issue.ts";
import { isUnknown, otherCas } from "../../../security/issue-bundle.ts";
import type { PemBlock } from "../../../security/pem.ts";
import { blocksAt, saveBundle } from "../../../security/save-bundle.ts";
import {
  activate,
  isDescriptorOf,
  newDescriptor,
  newRootKey,
  rootKeysIn,
  storageBlocks,
  storageLabels,
} from "../../../security/storage-keys.ts";

type Certificates = Pick<Enrolment, "ca" | "certificate" | "tcCertificate" | "revoked">;

export const newKey = (): KeyObject => generateKeyPairSync("ed25519").privateKey;

/**
 * Writes `tc-client.pem`, and then the server bundle `file` beside it. That keeps its revocations
 * and storage keys. The storage key in `provided`, if any, becomes the active one.
 */
export async function saveServerBundles(
  file: string,
  issued: Certificates,
  [key, tcKey]: readonly KeyObject[],
  provided: readonly PemBlock[] = [],
): Promise<void> {
  const old = blocksAt(file);
  const ca = new X509Certificate(issued.ca);
  const [active = newRootKey(), ...retired] = [provided, old].flatMap((blocks) =>
    rootKeysIn(blocks, file),
  );
  const descriptor = [...provided, ...old].find(
    (block) => block.label === storageLabels.descriptor && isDescriptorOf(block, ca),
  );
  const tcFile = path.join(path.dirname(file), "tc-client.pem");
  await saveLeafBundle(tcFile, { ca: issued.ca, certificate: issued.tcCertificate ?? "" }, tcKey);
  await saveLeafBundle(file, issued, key, [
    ...denylistBlocks([...denylistIn(old), ...issued.revoked]),
    ...storageBlocks(activate(active, retired), descriptor ?? newDescriptor(ca)),
  ]);
}

/** Keeps the other CAs and the unknown blocks of the file that it replaces. */
export async function saveLeafBundle(
  file: string,
  issued: Pick<Certificates, "ca" | "certificate">,
  key: KeyObject | undefined,
  more: readonly PemBlock[] = [],
): Promise<void> {
  const ca = new X509Certificate(issued.ca);
  const leaf = new X509Certificate(issued.certificate);
  if (key === undefined || !leaf.checkPrivateKey(key) || !leaf.verify(ca.publicKey)) {
    throw new LockdProtocolError("protocol", `the certificate for ${file} does not fit its key`);
  }
  const old = blocksAt(file);
  await saveBundle(file, [
    ...[ca, leaf].map(certificateBlock),
    keyBlock(key),
    ...more,
    ...otherCas(certificatesIn(old, file), ca).retained.map(certificateBlock),
    ...old.filter(isUnknown),
  ]);
}
