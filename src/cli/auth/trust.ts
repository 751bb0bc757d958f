/** `tc ca-export` and `tc trust`: public certificates only, never a key. */
import { hash, type X509Certificate } from "node:crypto";
import { rm } from "node:fs/promises";
import path from "node:path";
import { failure } from "../../api/errors.ts";
import { UsageError } from "../../api/usage-error.ts";
import { replaceFile, writing } from "../../platform/replace-file.ts";
import { certificatesIn } from "../../security/bundle.ts";
import { fingerprintOf, subjectOf } from "../../security/certificate.ts";
import { rootKeysIn } from "../../security/storage-keys.ts";
import { readTrustDirectory } from "../../security/trust-directory.ts";
import { Flags, outputIn } from "../flags.ts";
import { endOf, mainCertificate } from "./bundle-facts.ts";
import { type Family, readBlocks } from "./read-bundle.ts";
import { blocksAt } from "./save-bundle.ts";

export const trustFlags = {
  "trust-dir": Flags.string({
    description: "default: the server's tc-trust-dir, else <config-dir>/tc-trust.d",
  }),
  output: outputIn("text", "json"),
};

export const reloadNote = "note: a running server reads the trust directory again on SIGHUP";

const publicFile = { mode: 0o644, durable: true } as const;

export function entryOf(certificate: X509Certificate) {
  const subject = subjectOf(certificate);
  return { subject, fingerprint: fingerprintOf(certificate), not_after: endOf(certificate) };
}

/** The CAs of a file; a certificate that comes without one stands for itself. */
export function anchorsIn(file: string, family: Family): X509Certificate[] {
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
export async function addTrust(directory: string, certificate: X509Certificate) {
  const known = readTrustDirectory(directory).find(({ certificates }) =>
    certificates.some(({ raw }) => raw.equals(certificate.raw)),
  );
  const file = known?.file ?? path.join(directory, `ca-${fingerprintOf(certificate)}.pem`);
  if (known === undefined) {
    const { makeDirectory } = await import("../../storage/make-directory.ts");
    await writing(directory, () => makeDirectory(directory, 0o755));
    await saveExport(file, certificate.toString());
  }
  return { path: file, ...entryOf(certificate), added: known === undefined };
}

/** One entry for each certificate, and one for each file that has none. */
export function listTrust(directory: string): TrustEntry[] {
  return readTrustDirectory(directory).flatMap(
    ({ file, certificates, problem = "no certificate" }): TrustEntry[] =>
      certificates.length === 0
        ? [{ path: file, error: problem.replace(`${file}: `, () => "") }]
        : certificates.map((one) => ({ path: file, ...entryOf(one) })),
  );
}

export type TrustEntry = { readonly path: string } & (
  | ReturnType<typeof entryOf>
  | { readonly error: string }
);

/** Deletes every file with this certificate, so that no copy keeps it trusted. */
export async function removeByFingerprint(directory: string, given: string): Promise<string[]> {
  const wanted = given
    .trim()
    .toLowerCase()
    .replace(/^sha256:/, "")
    .replaceAll(":", "");
  if (!/^[0-9a-f]{16,64}$/.test(wanted)) {
    throw new UsageError(
      `--fingerprint "${given}" must be the 16 hex digits of lockd tc trust list`,
    );
  }
  const isWanted = ({ raw }: X509Certificate): boolean => hash("sha256", raw).startsWith(wanted);
  const found = readTrustDirectory(directory).filter((one) => one.certificates.some(isWanted));
  const shared = found.find(({ certificates }) => !certificates.every(isWanted));
  if (shared !== undefined) {
    throw new UsageError(`${shared.file} holds other certificates too; edit it, or use --file`);
  }
  return await remove(found, `${directory} has no certificate sha256:${wanted}`);
}

/** Takes a name or a path, but deletes nothing outside the directory. */
export async function removeByFile(directory: string, given: string): Promise<string[]> {
  const meant = [path.resolve(directory, given), path.resolve(given)];
  const found = readTrustDirectory(directory).filter(({ file }) => meant.includes(file));
  return await remove(found, `${directory} has no file ${given}`);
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
