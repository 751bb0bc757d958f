/**
 * Renews the certificates that `tc init` or `tc join` made, with new keys, at whichever server of
 * the cluster has `ca.pem`.
 */
import { existsSync } from "node:fs";
import path from "node:path";
import type { Enrolment, EnrolRequest } from "../../../api/enrolment.ts";
import { reasonOf } from "../../../api/usage-error.ts";
import { issuerAmong, tlsOptionsOf } from "../../../security/bundle.ts";
import { serialOf } from "../../../security/certificate.ts";
import { callEnrol } from "../client/enrol-call.ts";
import { withServer } from "../ports/island-list.ts";
import { newKey, saveServerBundles } from "../security/enrolled-bundles.ts";
import { serialsOfIssued } from "../security/issue-enrolled.ts";
import { pinOf, publicKeyText } from "../security/token.ts";
import { type IssuerDependencies, issueFor } from "./issuer.ts";

/**
 * Gets new certificates, and returns the function that saves them. That can be repeated after a
 * failure, so a full disk does not make the server ask for new ones at every attempt.
 */
export async function requestRenewal(deps: IssuerDependencies, signal: AbortSignal) {
  const { island, directory, certificates } = deps;
  if (island === undefined) throw new Error("renewal needs the settings island-name and self");
  const { source, leaf } = certificates.material.bundle;
  const keys = [newKey(), newKey()];
  const [publicKey, tcPublicKey] = keys.map(publicKeyText);
  const request = { publicKey, tcPublicKey, self: island.self };
  const issued = existsSync(path.join(directory, "ca.pem"))
    ? await issueFor(request, leaf, deps)
    : await askOthers(request, deps, signal);
  const { changeBundlesIn } = await import("../../../platform/files/file-lock.ts");
  return async (): Promise<void> => {
    const serials = [serialOf(leaf), ...serialsOfIssued(issued)];
    const own = { name: island.name, endpoint: island.self, serials };
    await island.list.change((list) => withServer(list, own));
    // The operator may have taken a serial off this server's denylist on purpose.
    const certified = { ...issued, revoked: [] };
    await changeBundlesIn(directory, () => saveServerBundles(source, certified, keys));
  };
}

async function askOthers(
  request: EnrolRequest,
  { island, certificates, clock }: IssuerDependencies,
  signal: AbortSignal,
): Promise<Enrolment> {
  if (island?.list.current.left === true) {
    const own =
      "'lockd auth new ca', then 'auth new server --force' and 'auth new tcclient --force'";
    throw new Error(`this island has left its cluster; invite it again, or give it a CA: ${own}`);
  }
  const { bundle } = certificates.material;
  const { cert, key } = tlsOptionsOf(bundle);
  const pin = pinOf(issuerAmong(bundle.cas, bundle.leaf) ?? bundle.cas[0]);
  const refusal = () => new Error("it refuses this server's certificate");
  const reasons: string[] = [];
  for (const { endpoint } of island?.list.current.servers ?? []) {
    if (endpoint === island?.self) continue;
    const target = { endpoint, pin, presents: { cert, key }, refusal, signal };
    try {
      return await callEnrol({ ...target, nowMs: clock.wallMs() }, request);
    } catch (error) {
      reasons.push(`${endpoint}: ${reasonOf(error)}`);
    }
  }
  throw new Error(["no server with ca.pem was found", ...reasons].join("; "));
}
