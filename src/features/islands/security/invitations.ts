/**
 * Invitations on disk: one file each in `invitations/` beside `ca.pem`, named by the public key of
 * its token. They hold no secret. The server reads them on demand, so a new one works at once.
 * Whoever changes them must hold the lock of the directory of `ca.pem`.
 */
import type { X509Certificate } from "node:crypto";
import { existsSync, readdirSync, readFileSync, rmdirSync, rmSync } from "node:fs";
import path from "node:path";
import type { IssuedCertificates } from "../../../api/enrolment.ts";
import { orUndefined } from "../../../api/or-undefined.ts";
import { replaceFile } from "../../../platform/files/replace-file.ts";
import { commonNameOf } from "../../../security/certificate.ts";
import { type InvitationKind, publicKeyText } from "./token.ts";

/** The common name of the self-signed certificate in which a newcomer presents its token's key. */
export const newcomerName = "lockd invitation";

export interface Invitation {
  readonly kind: InvitationKind;
  /** The name of the island or client. */
  readonly name: string;
  /** A client's rights, as the URIs of its certificate. */
  readonly claims: readonly string[];
  readonly isCoordinator: boolean;
  /** The URL of the inviting server. */
  readonly endpoint: string;
  readonly witness?: string | undefined;
  readonly expiresAtMs: number;
  /** Set once the invitation has been used. */
  readonly binding?: Binding | undefined;
}

export interface Binding extends IssuedCertificates {
  /** The only public keys for which the invitation still works. */
  readonly keys: readonly string[];
  readonly self?: string | undefined;
  /** Of every certificate that was issued for this invitation. */
  readonly serials: readonly string[];
}

export const invitationFolder = (directory: string) => path.join(directory, "invitations");

/** The folder is removed with its last expired invitation. */
export const hasInvitations = (directory: string) => existsSync(invitationFolder(directory));

/** The public key of the token that the certificate claims to be for; undefined for any other. */
export function invitationKeyOf(leaf: X509Certificate): string | undefined {
  if (commonNameOf(leaf) !== newcomerName) return undefined;
  return leaf.publicKey.asymmetricKeyType === "ed25519" ? publicKeyText(leaf.publicKey) : undefined;
}

const fileOf = (directory: string, key: string) =>
  path.join(invitationFolder(directory), `${key}.json`);

/** Undefined if the invitation is unknown, expired or unreadable. */
export function readInvitation(directory: string, key: string, nowMs: number) {
  const read = (): Invitation => JSON.parse(readFileSync(fileOf(directory, key), "utf8"));
  const invitation = orUndefined(read);
  return (invitation?.expiresAtMs ?? 0) > nowMs ? invitation : undefined;
}

/** @throws file_unwritable */
export async function saveInvitation(directory: string, key: string, invitation: Invitation) {
  const text = `${JSON.stringify(invitation, undefined, 2)}\n`;
  // The server must be able to read what root has written. The folder keeps other users out.
  await replaceFile(fileOf(directory, key), text, { mode: 0o644 });
}

/** Also deletes damaged invitations, and the temporary files of a killed process. */
export function deleteExpiredInvitations(directory: string, nowMs: number): void {
  const folder = invitationFolder(directory);
  for (const name of orUndefined(() => readdirSync(folder)) ?? []) {
    const [, key, temporary] = /^([0-9a-f]{64})\.json(\.tmp-\w+)?$/.exec(name) ?? [];
    if (key !== undefined && (temporary || readInvitation(directory, key, nowMs) === undefined)) {
      rmSync(path.join(folder, name), { force: true });
    }
  }
  // This fails unless the folder is empty.
  orUndefined(() => rmdirSync(folder));
}
