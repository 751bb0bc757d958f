/** `lockd connect`: enrols this machine as a client, and makes that server the current context. */
import type { X509Certificate } from "node:crypto";
import { existsSync } from "node:fs";
import path from "node:path";
import { normalEndpoint } from "../../../../api/endpoints.ts";
import type { Enrolment } from "../../../../api/enrolment.ts";
import { orUndefined } from "../../../../api/or-undefined.ts";
import { UsageError } from "../../../../api/usage-error.ts";
import {
  type ContextFile,
  changeContexts,
  readContexts,
} from "../../../../cli/connection/contexts.ts";
import { noteContextOverrides, serverUrls } from "../../../../cli/context.ts";
import { HttpLockd } from "../../../../client/transports/http/http-lockd.ts";
import { configDirectory } from "../../../../platform/files/home-directory.ts";
import { shellWord } from "../../../../platform/text.ts";
import { bundleFilesIn, readClient } from "../../../../security/bundle-file.ts";
import { commonNameOf } from "../../../../security/certificate.ts";
import { wildcard } from "../../../../security/claims.ts";
import { readCredentials } from "../../../../security/client-credentials.ts";
import { enrolClient } from "../../client/enrol.ts";
import { isPinnedCa, type Token } from "../../security/token.ts";
import { rememberIslands } from "../cluster-names.ts";

/**
 * Returns the JSON and the lines of the result.
 * @param named the value of `--server`: further servers of the inviter's store
 * @throws UsageError, and as `enrolClient`
 */
export async function connectClient(
  token: Token,
  named: string | undefined,
  env: NodeJS.ProcessEnv,
  signal: AbortSignal,
) {
  if (token.kind !== "client") throw new UsageError("this token is a server's; use lockd tc join");
  const directory = configDirectory(env);
  // A damaged file or a wrong address is refused before the token is used up.
  const before = readContexts(env);
  const namedUrls = serverUrls(named);
  const inviter = `https://${token.address}`;
  const fileFor = (enrolment: Enrolment) => placeFor(enrolment, token, directory, before).file;
  const enrolment = await enrolClient({ directory, token, fileFor, signal });
  const { inviterName, servers, rights, file: bundle } = enrolment;
  const { context } = placeFor(enrolment, token, directory, before);
  const standbys = servers.filter(
    ({ name, endpoint }) => name === inviterName && endpoint !== enrolment.inviterEndpoint,
  );
  const { namespace: chosen, server: earlier } = before.contexts.get(context) ?? {};
  // An island lists its standbys. Those of another server are known only to the user.
  const kept = named === undefined && inviterName === undefined ? serverUrls(earlier) : [];
  const listed = [inviter, ...standbys.map(({ endpoint }) => endpoint), ...namedUrls, ...kept];
  const ha = await haStatusAt(inviter, bundle, signal);
  // The machine with the CA is a standby after a failover.
  const owner = ha?.active === false ? normalEndpoint(ha.owner ?? "") : undefined;
  const urls = serverUrls([...listed, ...(owner ? [owner] : [])].join());
  const server = urls.join();
  const namespace = usableNamespace(rights, chosen);
  const settings = { server, bundle, inviter: enrolment.inviterEndpoint ?? inviter };
  await changeContexts(env, ({ contexts }) => {
    const { namespace: _, ...kept } = contexts.get(context) ?? {};
    const saved = { ...kept, ...settings, ...(namespace && { namespace }) };
    return { current: context, contexts: new Map(contexts).set(context, saved) };
  });
  noteContextOverrides(context, env);
  // With the names saved, the other islands can be reached while this one is down.
  const lockd = clientOf(server, bundle);
  const status = await lockd.islands.status({}, { signal }).catch(() => undefined);
  await lockd.close();
  if (status !== undefined) await rememberIslands(env, server, status);
  const islands = [...new Set(servers.flatMap(({ name }) => name ?? []))];
  const list = islands.length === 0 ? "" : ` Islands: ${islands.join(", ")}.`;
  const lines = [`Connected to ${inviterName ?? inviter} with ${rights}.${list}`];
  if (urls.length > 1 && inviterName === undefined) lines.push(`Servers: ${urls.join(", ")}.`);
  else if (inviterName === undefined && ha?.frame !== undefined && ha.mode !== "single") {
    const both = shellWord(`${server},STANDBY`);
    lines.push(`If it has a standby, add that: lockd context set --server ${both}`);
  }
  if (namespace !== chosen) {
    lines.push(`Commands use the namespace ${namespace ?? "default"}, unless -n names another.`);
  }
  if (path.basename(bundle) !== "client.pem") lines.push(`The context ${context} uses ${bundle}.`);
  const hadStore = ["store", "config.yaml"].some((one) => existsSync(path.join(directory, one)));
  if (before.current !== context && (before.current !== undefined || hadStore)) {
    lines.push(
      `Commands use it from now on. To go back: lockd context use ${before.current ?? "--none"}`,
    );
  }
  return { json: { context, server, bundle, namespace, rights, islands }, lines };
}

async function haStatusAt(server: string, bundle: string, signal: AbortSignal) {
  const lockd = clientOf(server, bundle);
  const status = await lockd.haStatus({ signal }).catch(() => undefined);
  await lockd.close();
  return status;
}

/**
 * The context's namespace: the chosen one or the default if `rights` cover it, else their first.
 */
export function usableNamespace(rights: string, chosen: string | undefined): string | undefined {
  const names = rights.split(",").map((claim) => claim.split("=")[0]);
  const isCovered = (name: string): boolean => names.includes(name) || names.includes(wildcard);
  if (chosen !== undefined && isCovered(chosen)) return chosen;
  return isCovered("default") ? undefined : names[0] || undefined;
}

/** The context and bundle of an earlier `connect` of this client, or else unused ones. */
function placeFor(
  { name, inviterName }: Enrolment,
  token: Token,
  directory: string,
  before: ContextFile,
) {
  const host = new URL(`https://${token.address}`).hostname
    .replace(/[^\w.-]/g, "")
    .replace(/^\W+/, "");
  const wanted = inviterName ?? (host.slice(0, 56) || "server");
  const casOf = (file: string) => {
    const bundle = orUndefined(() => readClient(file));
    return bundle !== undefined && commonNameOf(bundle.leaf) === name ? bundle.cas : [];
  };
  const isPinned = (ca: X509Certificate) => isPinnedCa(token, ca);
  const isOwn = (file: string) => casOf(file).slice(0, 1).some(isPinned);
  // While the CA is changed, the server's context has a bundle of the old CA that trusts the new.
  const isRenewed = (file: string | undefined): file is string => casOf(file ?? "").some(isPinned);
  // The token may come from another server of the same store than the first one did.
  const inviter = serverUrls(token.address)[0] ?? "";
  for (const [context, { server, bundle, inviter: first }] of before.contexts) {
    const isListed = first !== undefined && orUndefined(() => serverUrls(server).includes(inviter));
    if (isListed && inviterName === undefined && isRenewed(bundle))
      return { context, file: bundle };
  }
  for (let number = 1; ; number += 1) {
    const context = number === 1 ? wanted : `${wanted}-${number}`;
    const known = before.contexts.get(context);
    if (isRenewed(known?.bundle)) return { context, file: known.bundle };
    if (known !== undefined) continue;
    // A second client*.pem would stop the commands that look for the only one.
    const usual = path.join(directory, "client.pem");
    const isFirst = ["client", "server"].every((one) => bundleFilesIn(directory, one).length === 0);
    const file = isFirst || isOwn(usual) ? usual : path.join(directory, `connect-${context}.pem`);
    if (!existsSync(file) || isOwn(file)) return { context, file };
  }
}

/** A client for a few calls, which fail at once. The caller closes it. */
export function clientOf(endpoints: string, bundle: string): HttpLockd {
  const limits = { failureRetries: 0, httpTimeoutMs: 5_000 };
  const credentials = readCredentials(bundle);
  return new HttpLockd({ endpoints, credentials, httpLibrary: "node", wire: "never", ...limits });
}
