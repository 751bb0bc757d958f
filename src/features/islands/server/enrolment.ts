/** A server's part in enrolment. The code that issues certificates is loaded only when needed. */

import type { X509Certificate } from "node:crypto";
import type { EnrolRequest } from "../../../api/enrolment.ts";
import { reasonOf } from "../../../api/usage-error.ts";
import { pause } from "../../../ports/clock.ts";
import type { ClientBundle } from "../../../security/bundle.ts";
import { readServer } from "../../../security/bundle-file.ts";
import { identityOf, isEnrolled, renewalDueMs } from "../../../security/certificate.ts";
import type { Invitations } from "../../../server/tls/client-trust.ts";
import {
  deleteExpiredInvitations,
  hasInvitations,
  invitationKeyOf,
  readInvitation,
} from "../security/invitations.ts";
import type { IssuerDependencies } from "./issuer.ts";

/** The time between two checks for expired invitations and for a renewal that is due. */
const checkIntervalMs = 10 * 60_000;

const sys = "server.enrolment";

export function servedEnrolment(deps: IssuerDependencies) {
  return {
    invitations: invitationsIn(deps.directory),
    enrol: async (request: EnrolRequest, leaf: X509Certificate) =>
      (await import("./issuer.ts")).issueFor(request, leaf, deps),
    maintain: (ended: AbortSignal) => maintain(deps, ended),
  };
}

/** The invitations beside a server's bundle, as its TLS listeners see them. */
export function invitationsIn(directory: string): Invitations {
  return {
    hasAny: () => hasInvitations(directory),
    keyOf: invitationKeyOf,
    isOpen: (key, nowMs) => readInvitation(directory, key, nowMs) !== undefined,
  };
}

/** Deletes expired invitations and renews the server's certificates, until `ended`. */
async function maintain(deps: IssuerDependencies, ended: AbortSignal) {
  const { directory, certificates, clock, telemetry } = deps;
  const isDue = ({ leaf }: ClientBundle) =>
    isEnrolled(leaf) && clock.wallMs() >= renewalDueMs(leaf);
  let save: (() => Promise<void>) | undefined;
  const renew = async (): Promise<void> => {
    const { bundle } = certificates.material;
    if (!isDue(bundle)) return;
    // Another process may have replaced the file already.
    if (isDue(readServer(bundle.source))) {
      save ??= await (await import("./renewal.ts")).requestRenewal(deps, ended);
      await save();
    }
    save = undefined;
    certificates.reload(true);
    const certificate = identityOf(certificates.material.bundle.leaf);
    telemetry.info(sys, "certificate.renewed", { certificate });
  };
  const deleteExpired = async (): Promise<void> => {
    if (!hasInvitations(directory)) return;
    const { withFileLock } = await import("../../../platform/files/file-lock.ts");
    await withFileLock(directory, async () => deleteExpiredInvitations(directory, clock.wallMs()));
  };
  const warn = (event: string) => (error: unknown) => {
    if (!ended.aborted) telemetry.warn(sys, event, { error: reasonOf(error) });
  };
  for (; !ended.aborted; await pause(clock, checkIntervalMs, ended)) {
    await deleteExpired().catch(warn("invitations.cleanup.failed"));
    await renew().catch(warn("certificate.renewal.failed"));
  }
}
