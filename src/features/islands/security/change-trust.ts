/** Exports a CA, and adds and removes trusted certificates. Private keys are never copied. */
import { hash, type X509Certificate } from "node:crypto";
import { rm } from "node:fs/promises";
import path from "node:path";
import { failure } from "../../../api/errors.ts";
import { UsageError } from "../../../api/usage-error.ts";
import { replaceFile, writing } from "../../../platform/files/replace-file.ts";
import { certificatesIn, mainCertificate } from "../../../security/bundle.ts";
import { type BundleFamily, readBlocks } from "../../../security/bundle-file.ts";
import { fingerprintOf, notAfterText, subjectOf } from "../../../security/certificate.ts";
import { blocksAt } from "../../../security/save-bundle.ts";
import { rootKeysIn } from "../../../security/storage-keys.ts";
import { readTrustDirectory } from "../../../security/trust-directory.ts";

const publicFile = { mode: 0o644 } as const;

export function trustEntryOf(certificate: X509Certificate) {
  const subject = subjectOf(certificate);
  return { subject, fingerprint: fingerprintOf(certificate), not_after: notAfterText(certificate) };
}

/** The trust anchors in a file: its CAs, or its leaf certificate if it has no CA. */
export function anchorsIn(file: string, family: BundleFamily): X509Certificate[] {
  const blocks = readBlocks(file, family);
  const cas = certificatesIn(blocks, file).filter(({ ca }) => ca);
  return cas.length > 0 ? cas : [mainCertificate(blocks, file)];
}

/** Replaces an earlier export, but not a bundle. @throws UsageError, file_unwritable */
export async function saveExport(file: string, pem: string): Promise<void> {
  if (blocksAt(file).some(({ label }) => label !== "CERTIFICATE")) {
    throw new UsageError(`${file} holds keys, which would be lost; write to another file`);
  }
  await replaceFile(file, pem, publicFile);
}

/** Adds the certificate, unless some file of the directory has it. */
export async function addTrust(
  directory: string,
  certificate: X509Certificate,
  makeDirectory: (directory: string, mode: number) => void,
) {
  const known = readTrustDirectory(directory).find(({ certificates }) =>
    certificates.some(({ raw }) => raw.equals(certificate.raw)),
  );
  const file = known?.file ?? path.join(directory, `ca-${fingerprintOf(certificate)}.pem`);
  if (known === undefined) {
    await writing(directory, () => makeDirectory(directory, 0o755));
    await saveExport(file, certificate.toString());
  }
  return { path: file, ...trustEntryOf(certificate), added: known === undefined };
}

/** One entry for each certificate, and one for each file that has none. */
export function listTrust(directory: string): TrustEntry[] {
  return readTrustDirectory(directory).flatMap(
    ({ file, certificates, problem = "no certificate" }): TrustEntry[] =>
      certificates.length === 0
        ? [{ path: file, error: problem.replace(`${file}: `, () => "") }]
        : certificates.map((one) => ({ path: file, ...trustEntryOf(one) })),
  );
}

export type TrustEntry = { readonly path: string } & (
  | ReturnType<typeof trustEntryOf>
  | { readonly error: string }
);

/** Deletes every file with this certificate, so that no copy keeps it trusted. */
export async function removeByFingerprint(directory: string, provided: string): Promise<string[]> {
  const wanted = provided
    .trim()
    .toLowerCase()
    .replace(/^sha256:/, "")
    .replaceAll(":", "");
  if (!/^[0-9a-f]{16,64}$/.test(wanted)) {
    throw new UsageError(
      `--fingerprint "${provided}" must be the 16 hex digits of lockd tc trust list`,
    );
  }
  const isWanted = ({ raw }: X509Certificate): boolean => hash("sha256", raw).startsWith(wanted);
  const found = readTrustDirectory(directory).filter((one) => one.certificates.some(isWanted));
  const mixed = found.find(({ certificates }) => !certificates.every(isWanted));
  if (mixed !== undefined) {
    throw new UsageError(`${mixed.file} holds other certificates too; edit it, or use --file`);
  }
  return await remove(found, `${directory} has no certificate sha256:${wanted}`);
}

/** Takes a name or a path, but deletes nothing outside the directory. */
export async function removeByFile(directory: string, provided: string): Promise<string[]> {
  const meant = [path.resolve(directory, provided), path.resolve(provided)];
  const found = readTrustDirectory(directory).filter(({ file }) => meant.includes(file));
  return await remove(found, `${directory} has no file ${provided}`);
}

async function remove(found: readonly { file: string }[], ifNone: string): Promise<string[]> {
  if (found.length === 0) throw failure("not_found", `${ifNone}; see lockd tc trust list`);
  const files = found.map(({ file }) => file);
  const withKey = files.find((file) => rootKeysIn(blocksAt(file), file).length > 0);
  if (withKey !== undefined) {
    throw new UsageError(
      `${withKey} holds a storage key, which would be lost; move it away instead`,
    );
  }
  for (const file of files) await writing(file, () => rm(file));
  return files;
}
