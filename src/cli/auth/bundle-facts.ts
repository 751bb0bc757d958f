/** What a PEM file holds, without its secrets. It need not be a complete bundle. */
import type { X509Certificate } from "node:crypto";
import { orUndefined } from "../../api/or-undefined.ts";
import { isoTime } from "../../platform/text.ts";
import { certificatesIn, denylistIn } from "../../security/bundle.ts";
import {
  altNamesOf,
  mayBeUsedFor,
  rolesOf,
  serialOf,
  subjectOf,
} from "../../security/certificate.ts";
import { readClaims } from "../../security/claims.ts";
import { invalidBundle, type PemBlock } from "../../security/pem.ts";
import { storageKeysIn } from "../../security/storage-keys.ts";
import { asLines, columns } from "../output/plain-text.ts";
import type { BundleKind } from "./bundle-places.ts";

export function endOf({ validToDate }: X509Certificate): string {
  return isoTime(validToDate.getTime() / 1000);
}

export function startOf({ validFromDate }: X509Certificate): string {
  return isoTime(validFromDate.getTime() / 1000);
}

/** What the certificate was issued for: by the role it names, else by its usages. */
export function kindOf(certificate: X509Certificate): BundleKind {
  if (certificate.ca) return "ca";
  const [{ role = undefined } = {}] = rolesOf(altNamesOf(certificate).uris);
  if (role !== undefined)
    return ({ sdk: "client", tc: "tc-client", server: "server" } as const)[role];
  return mayBeUsedFor(certificate, "serverAuth") && certificate.keyUsage ? "server" : "client";
}

/** The certificate that a file is about: its leaf, else its CA. @throws invalid_bundle */
export function mainCertificate(blocks: readonly PemBlock[], file: string): X509Certificate {
  const certificates = certificatesIn(blocks, file);
  const main = certificates.find(({ ca }) => !ca) ?? certificates[0];
  if (main === undefined) throw invalidBundle(file, "it has no certificate in PEM format");
  return main;
}

function certificateFacts(certificate: X509Certificate) {
  return {
    subject: subjectOf(certificate),
    serial: serialOf(certificate),
    not_before: startOf(certificate),
    not_after: endOf(certificate),
  };
}

export type BundleFacts = ReturnType<typeof bundleFacts>;

/** The JSON of `auth inspect` and `auth new`. @throws invalid_bundle */
export function bundleFacts(file: string, blocks: readonly PemBlock[]) {
  const main = mainCertificate(blocks, file);
  const { dns, ips, uris } = altNamesOf(main);
  const keys = storageKeysIn(blocks, file);
  const cas = certificatesIn(blocks, file).filter(({ ca, raw }) => ca && !raw.equals(main.raw));
  return {
    path: file,
    kind: kindOf(main),
    ...certificateFacts(main),
    dns,
    ips,
    uris,
    // A malformed claim voids all of them.
    claims: Object.fromEntries(orUndefined(() => readClaims(uris)) ?? []),
    cas: cas.map(certificateFacts),
    denylist: denylistIn(blocks),
    storage_key: keys?.active.id,
    retired_storage_keys: keys?.retired.map(({ id }) => id),
  };
}

export function factsText(facts: BundleFacts, problems: readonly string[]): string {
  const claims = Object.entries(facts.claims).map(([name, perm]) => `${name}=${perm}`);
  const denylist = facts.kind === "server" ? [facts.denylist.join(", ") || "(empty)"] : [];
  const lines: readonly (readonly [string, readonly string[]])[] = [
    ["Subject", [facts.subject]],
    ["Serial", [facts.serial]],
    ["Expires", [facts.not_after]],
    ["DNS", [facts.dns.join(", ")]],
    ["IP", [facts.ips.join(", ")]],
    ["URI", facts.uris],
    ["Rights", [claims.join(", ")]],
    ["CA", facts.cas.map((ca) => `${ca.subject}, serial ${ca.serial}, expires ${ca.not_after}`)],
    ["Denylist", denylist],
    ["Storage key", [facts.storage_key ?? ""]],
    ["Retired keys", [facts.retired_storage_keys?.join(", ") ?? ""]],
    ["Problem", problems],
  ];
  const rows = lines.flatMap(([name, values]) =>
    values.filter((value) => value !== "").map((value) => ["", `${name}:`, value]),
  );
  return asLines(`${facts.path} (${facts.kind})`) + columns(rows);
}
