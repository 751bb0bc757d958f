/**
 * The newcomer's side of enrolment. A progress file for each token makes it resumable after a kill
 * at any step: it gets the new private keys before the request, because the server binds the
 * invitation to them; then the response; and it loses the keys once the bundles are written.
 */
import { createPrivateKey, type KeyObject, X509Certificate } from "node:crypto";
import { existsSync, rmSync } from "node:fs";
import path from "node:path";
import type { Enrolment, EnrolRequest } from "../../../api/enrolment.ts";
import {
  failure,
  LockdApiError,
  type LockdError,
  LockdProtocolError,
} from "../../../api/errors.ts";
import { orUndefined } from "../../../api/or-undefined.ts";
import { UsageError } from "../../../api/usage-error.ts";
import { isoTime } from "../../../platform/text.ts";
import { certificatesIn } from "../../../security/bundle.ts";
import { bundleFilesIn, readClient, readServer } from "../../../security/bundle-file.ts";
import { commonNameOf, isEnrolled } from "../../../security/certificate.ts";
import { issueSelfSigned, keyBlock } from "../../../security/issue.ts";
import type { PemBlock } from "../../../security/pem.ts";
import { blocksAt, saveBundle } from "../../../security/save-bundle.ts";
import { storageKeysIn } from "../../../security/storage-keys.ts";
import { withServer } from "../ports/island-list.ts";
import { newKey, saveLeafBundle, saveServerBundles } from "../security/enrolled-bundles.ts";
import { newcomerName } from "../security/invitations.ts";
import { serialsOfIssued, serverAddressOf } from "../security/issue-enrolled.ts";
import { isPinnedCa, publicKeyText, type Token } from "../security/token.ts";
import { callEnrol } from "./enrol-call.ts";

const progressPrefix = ".enrolment-";

interface EnrolOptions {
  readonly directory: string;
  readonly token: Token;
  readonly signal?: AbortSignal | undefined;
}

export interface ServerEnrolOptions extends EnrolOptions {
  /** The URL at which the others reach this server. */
  readonly self: string;
  /** Refuses an invitation for another island; default: the name in an enrolled `server.pem`. */
  readonly expectedName?: string | undefined;
  /** The exported storage key of the island; a standby needs it. */
  readonly storageBlocks?: readonly PemBlock[] | undefined;
}

/**
 * Writes `tc-client.pem`, `server.pem` and `islands.json`. An existing `server.pem` of the same CA
 * keeps its storage keys. Idempotent; a different `self` corrects the first while the token lasts.
 * @throws UsageError, invitation_invalid, invitation_used, enrolment_refused, tls_fatal, transport
 */
export async function enrolServer(options: ServerEnrolOptions): Promise<Enrolment> {
  const { directory, token, storageBlocks = [] } = options;
  if (token.kind === "client") {
    throw new UsageError("this token is for a client; use it with 'lockd connect'");
  }
  const { endpoint: self } = serverAddressOf(options.self);
  const file = path.join(directory, "server.pem");
  for (const name of ["ca.pem", "server.pem", "tc-client.pem"]) {
    checkCaOf(path.join(directory, name), token);
  }
  const old = existsSync(file) ? readServer(file) : undefined;
  const hasKey =
    (storageKeysIn(storageBlocks, "the storage key") ?? old?.storageKeys) !== undefined;
  if (token.kind === "standby" && !hasKey) {
    const advice = "run 'lockd auth export-storage-key' there, and pass --storage-key FILE";
    throw new UsageError(`a standby needs the storage key of its island; ${advice}`);
  }
  const oldName = old !== undefined && isEnrolled(old.leaf) ? commonNameOf(old.leaf) : undefined;
  const request = { self, expectedName: options.expectedName ?? oldName };
  const { changeBundlesIn } = await import("../../../platform/files/file-lock.ts");
  const { IslandFile } = await import("../storage/island-file.ts");
  const list = new IslandFile(directory);
  return await enrol(options, request, {
    files: () => [file, path.join(directory, "tc-client.pem")],
    savesAgain: storageBlocks.length > 0,
    async save(issued, keys) {
      await changeBundlesIn(directory, () => saveServerBundles(file, issued, keys, storageBlocks));
      const servers = [
        { name: issued.inviterName, endpoint: issued.inviterEndpoint },
        { name: issued.name, endpoint: self, serials: serialsOfIssued(issued) },
      ];
      // An island that has left and joins again must forget its former cluster.
      const fresh = { servers: [], invited: token.kind === "island" };
      await list.change(({ revoked }) => servers.reduce(withServer, { ...fresh, revoked }));
    },
  });
}

/**
 * Writes a client bundle to the file that `fileFor` names, and replaces one of the same CA there.
 * Idempotent, if `fileFor` names the same file again once it is written. @throws as {@link
 * enrolServer}
 */
export async function enrolClient(
  options: EnrolOptions & { readonly fileFor: (enrolment: Enrolment) => string },
): Promise<Enrolment & { readonly file: string }> {
  const { token, fileFor } = options;
  if (token.kind !== "client") {
    throw new UsageError("this token is for a server; use it with 'lockd tc join'");
  }
  const { changeBundlesIn } = await import("../../../platform/files/file-lock.ts");
  const bundles: Bundles = {
    files: (issued) => [fileFor(issued)],
    savesAgain: false,
    async save(issued, [key]) {
      const file = fileFor(issued);
      checkCaOf(file, token);
      const replaced = orUndefined(() => String(readClient(file).leaf));
      await changeBundlesIn(path.dirname(file), () => saveLeafBundle(file, issued, key));
      if (replaced && replaced !== issued.certificate)
        deleteProgressOf(replaced, options.directory);
    },
  };
  const enrolment = await enrol(options, {}, bundles);
  return { ...enrolment, file: fileFor(enrolment) };
}

/** A finished progress file lets its command be repeated, until the certificate is replaced. */
function deleteProgressOf(certificate: string, directory: string): void {
  for (const file of bundleFilesIn(directory, progressPrefix)) {
    const isOfIt = orUndefined(() => read(file))?.enrolment?.certificate === certificate;
    if (isOfIt) rmSync(file, { force: true });
  }
}

function checkCaOf(file: string, token: Token): void {
  const certificates = certificatesIn(blocksAt(file), file);
  if (certificates.length === 0 || certificates.some((one) => isPinnedCa(token, one))) return;
  const advice = "set LOCKD_CONFIG_DIR to another directory, or move that file away";
  throw new UsageError(`${file} belongs to another CA than the token; ${advice}`);
}

interface Bundles {
  /** The files that get the keys, in the order of the keys. */
  files(issued: Enrolment): readonly string[];
  save(issued: Enrolment, keys: readonly KeyObject[]): Promise<void>;
  /** Whether a finished enrolment writes them again. */
  readonly savesAgain: boolean;
}

interface Progress {
  /** Empty once they are in the bundles. */
  readonly keys: readonly KeyObject[];
  readonly enrolment?: Enrolment | undefined;
  /** The `self` for which the response was given. */
  readonly self?: string | undefined;
}

async function enrol(options: EnrolOptions, request: EnrolRequest, bundles: Bundles) {
  const { directory, token } = options;
  const file = path.join(
    directory,
    `${progressPrefix}${publicKeyText(token.key).slice(0, 16)}.pem`,
  );
  const { changeBundlesIn } = await import("../../../platform/files/file-lock.ts");
  const record = (progress: Progress) => changeBundlesIn(directory, () => save(file, progress));
  const isExpired = token.expiresAtMs <= Date.now();
  const isNew = !existsSync(file);
  if (isExpired && (isNew || read(file).enrolment === undefined)) {
    const when = `${isoTime(token.expiresAtMs / 1000)}, by the clock of this machine`;
    throw failure("invitation_invalid", `the token expired at ${when}`);
  }
  const before = await changeBundlesIn(directory, async () => {
    const keys = token.kind === "client" ? [newKey()] : [newKey(), newKey()];
    if (!existsSync(file)) await save(file, { keys });
    return read(file);
  });
  let { keys, enrolment, self } = before;
  const isCurrent = self === request.self || isExpired;
  if (enrolment !== undefined && keys.length === 0) {
    const files = bundles.files(enrolment);
    const lost = files.find((one) => !existsSync(one));
    if (lost) throw failure("invitation_used", `the token was used here, but ${lost} is gone`);
    const saved = files.map(readClient);
    const isReplaced = String(saved[0]?.leaf) !== enrolment.certificate;
    if (isReplaced || (isCurrent && !bundles.savesAgain)) return enrolment;
    keys = saved.map(({ key }) => key);
  }
  if (enrolment === undefined || !isCurrent) {
    enrolment = await requestCertificates(options, request, keys).catch((error: unknown) => {
      if (isNew && isUnbound(error)) rmSync(file, { force: true });
      throw error;
    });
    self = request.self;
    await record({ keys, enrolment, self });
  }
  await bundles.save(enrolment, keys);
  await record({ keys: [], enrolment: { ...enrolment, revoked: [] }, self });
  return enrolment;
}

/** True if the error proves that the server has not bound the invitation to our keys. */
function isUnbound(error: unknown): boolean {
  if (!(error instanceof LockdApiError)) return (error as LockdError).code === "tls_fatal";
  // Only an error from a response has an endpoint.
  return error.code.startsWith("invitation_") && error.endpoint !== undefined;
}

async function requestCertificates(
  { token, signal }: EnrolOptions,
  request: EnrolRequest,
  keys: readonly KeyObject[],
): Promise<Enrolment> {
  const endpoint = `https://${token.address}`;
  const nowMs = Date.now();
  const terms = { commonName: newcomerName, nowMs, validForMs: token.expiresAtMs - nowMs };
  const cert = String(await issueSelfSigned(token.key, terms));
  const presents = { cert, key: token.key.export({ type: "pkcs8", format: "pem" }) };
  const unknown = `${endpoint} does not know this invitation: it has expired, or was withdrawn`;
  const refusal = () => failure("invitation_invalid", unknown);
  const [publicKey, tcPublicKey] = keys.map(publicKeyText);
  const enrolment = await callEnrol(
    { endpoint, pin: token.pin, presents, refusal, nowMs, signal },
    { ...request, publicKey, tcPublicKey },
  );
  if (isPinnedCa(token, new X509Certificate(enrolment.ca))) return enrolment;
  throw new LockdProtocolError("protocol", `${endpoint} sent another CA than that of the token`);
}

function read(file: string): Progress {
  const [head, ...keys] = blocksAt(file);
  const saved = orUndefined(() => JSON.parse(String(head?.bytes)));
  if (saved === undefined) throw new UsageError(`${file} is damaged; delete it, and try again`);
  return {
    ...saved,
    keys: keys.map(({ bytes }) => createPrivateKey({ key: bytes, format: "der", type: "pkcs8" })),
  };
}

function save(file: string, { keys, ...rest }: Progress): Promise<void> {
  const head = { label: "ENROLMENT", headers: {}, bytes: Buffer.from(JSON.stringify(rest)) };
  return saveBundle(file, [head, ...keys.map(keyBlock)]);
}
