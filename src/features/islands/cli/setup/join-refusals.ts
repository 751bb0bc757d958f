/** Why an enrolled server cannot join, as far as that is known before it starts. */
import path from "node:path";
import type { Enrolment } from "../../../../api/enrolment.ts";
import { failure } from "../../../../api/errors.ts";
import { connect } from "../../../../cli/connection/connect.ts";
import { TlsRefusal } from "../../../../client/transports/http/tls-refusal.ts";
import { shellWord, withoutSecrets } from "../../../../platform/text.ts";
import { readClient } from "../../../../security/bundle-file.ts";
import { duplicateRefusal } from "../../api/duplicate-advice.ts";
import { statusOf } from "../../client/cluster.ts";
import { clientOf } from "./connect-client.ts";
import type { IslandSetup } from "./island-setup.ts";

/** Milliseconds for the store, or for the server that owns it, to tell its hash. */
const storeMsMax = 5_000;

/**
 * If the store or the inviter cannot be asked now, the other servers refuse a duplicate later.
 * @throws tc_not_joined if the cluster lists the store's backend hash for another island
 */
export async function refuseDuplicateStore(setup: IslandSetup, enrolment: Enrolment) {
  const backendHash = await existingHash(setup).catch(() => undefined);
  if (backendHash === undefined) return;
  const status = await inviterStatus(setup.directory, enrolment).catch(() => undefined);
  const own = { backendHash, name: enrolment.name, endpoint: setup.self };
  const store = shellWord(withoutSecrets(setup.options.storeUrl));
  const why = status && duplicateRefusal(status, own, store);
  if (why !== undefined) throw failure("tc_not_joined", `${own.name} cannot join: ${why}`);
}

async function existingHash({ input, options }: IslandSetup): Promise<string | undefined> {
  const { storeExists } = await import("../../../../storage/open.ts");
  if (!(await storeExists(options.storeUrl, { settings: options.blobs }))) return undefined;
  const flags = { store: options.storeUrl, inline: true };
  const { lockd } = await connect({ flags, typed: new Set(Object.keys(flags)), env: input.env });
  const call = { signal: AbortSignal.timeout(storeMsMax) };
  return (await lockd.islands.status({}, call).finally(() => lockd.close())).backendHash;
}

function inviterStatus(directory: string, { inviterEndpoint }: Enrolment) {
  const inviter = clientOf(inviterEndpoint, path.join(directory, "tc-client.pem"));
  return statusOf(inviter).finally(() => inviter.close());
}

/**
 * A repeated token only finds the files of its first use, which may be of no use any more. A silent
 * inviter is no failure, because islands start in any order. @throws tc_not_joined
 */
export async function refuseUnusableCertificates(
  directory: string,
  enrolment: Enrolment,
): Promise<void> {
  const refuse = (why: string): never => {
    throw failure("tc_not_joined", `this server needs a new token from lockd tc invite: ${why}`);
  };
  const { IslandFile } = await import("../../storage/island-file.ts");
  if (new IslandFile(directory).current.left) refuse(`${enrolment.name} has left its cluster`);
  const bundle = path.join(directory, "tc-client.pem");
  if (readClient(bundle).leaf.validToDate.getTime() < Date.now()) refuse(`${bundle} has expired`);
  // An island that was down when it was made to leave does not know of that.
  await inviterStatus(directory, enrolment).catch(({ cause }: Error) => {
    if (cause instanceof TlsRefusal && cause.by === "them") refuse(cause.message);
  });
}
