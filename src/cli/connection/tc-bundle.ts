/** The certificates of commands that speak to a coordinator. */
import path from "node:path";
import type { Credentials } from "../../api/credentials.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import { bundleFilesIn } from "../../security/bundle-file.ts";
import { rolesOf } from "../../security/certificate.ts";
import { readCredentials } from "../../security/client-credentials.ts";

export function isTcBundle({ uris }: Credentials): boolean {
  return rolesOf(uris).some(({ role }) => role === "tc");
}

/**
 * The one TC client bundle of the same CA as a client bundle, beside it or else in `directory`.
 * Another CA's would be meant for another island.
 */
export function tcBundleFor(client: Credentials, directory?: string): Credentials | undefined {
  for (const place of [path.dirname(client.source), ...(directory ? [directory] : [])]) {
    const found = (orUndefined(() => bundleFilesIn(place, "tc-client")) ?? [])
      .flatMap((file) => orUndefined(() => readCredentials(file)) ?? [])
      .filter((one) => isTcBundle(one) && one.tls.ca.some((ca) => client.tls.ca.includes(ca)));
    if (found.length === 1) return found[0];
  }
  return undefined;
}
