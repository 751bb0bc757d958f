/** What is wrong with a bundle, and how to mend it; for `auth verify`, doctor and bootstrap. */
import type { X509Certificate } from "node:crypto";
import { existsSync } from "node:fs";
import path from "node:path";
import { orUndefined } from "../../api/or-undefined.ts";
import { reasonOf } from "../../api/usage-error.ts";
import { plural, shellWord } from "../../platform/text.ts";
import type { ClientBundle, ServerBundle } from "../../security/bundle.ts";
import {
  altNamesOf,
  commonNameOf,
  expiryWarningMs,
  mayBeUsedFor,
  serialOf,
  subjectOf,
} from "../../security/certificate.ts";
import { readClaims } from "../../security/claims.ts";
import { readDenylist } from "../../security/denylist.ts";
import { readTrustDirectory } from "../../security/trust-directory.ts";
import { endOf, kindOf, startOf } from "./bundle-facts.ts";
import type { ServerPlaces } from "./bundle-places.ts";
import { type Family, readCa, readClient, readServer } from "./read-bundle.ts";
import { claimsText } from "./terms.ts";

export interface Problem {
  /** A bundle that fails does not work; one with a warning still does. */
  readonly level: "warn" | "fail";
  readonly text: string;
  readonly fix: string;
}

/** Whom a server lets in. */
export interface Admission {
  /** The server bundle. */
  readonly source: string;
  readonly trusted: readonly X509Certificate[];
  readonly revoked: readonly string[];
}

export interface Circumstances {
  readonly nowMs: number;
  /** The server for which client bundles are checked, if it is known. */
  readonly admission?: Admission | undefined;
}

const dayMs = 24 * 3_600_000;

const newCa = "lockd auth new ca --force, then issue every bundle anew";

/** By the server bundle, the denylist file and the trust directory. @throws invalid_bundle */
export function admissionOf(bundleFile: string, places: ServerPlaces): Admission {
  const { cas, denylist } = readServer(bundleFile);
  const denylistFile = places.denylist();
  const further = orUndefined(() => readTrustDirectory(places.trustDirectory())) ?? [];
  return {
    source: bundleFile,
    trusted: [...cas, ...further.flatMap(({ certificates }) => certificates)],
    revoked: [
      ...denylist,
      ...(denylistFile === undefined ? [] : readDenylist(denylistFile).serials),
    ],
  };
}

/** Each problem names the file. One that cannot be read is a problem like any other. */
export function bundleProblems(file: string, family: Family, when: Circumstances): Problem[] {
  const inFile = (problem: Problem) => ({ ...problem, text: `${file}: ${problem.text}` });
  try {
    if (family === "server") return serverProblems(readServer(file), when).map(inFile);
    if (family === "client") return clientProblems(readClient(file), when).map(inFile);
    return validityProblems(readCa(file).certificate, when.nowMs, newCa).map(inFile);
  } catch (error) {
    // A new CA or server bundle would not open an encrypted store.
    const fix =
      family === "client"
        ? "copy it again, or issue a new one: lockd auth new client"
        : `restore it from a backup; lockd auth new ${family} makes another`;
    return [{ level: "fail", text: reasonOf(error), fix }];
  }
}

/** Whether the certificate is valid now and for the next 30 days. */
export function validityProblems(
  certificate: X509Certificate,
  nowMs: number,
  fix: string,
): Problem[] {
  const name = `${certificate.ca ? "the CA" : "the certificate"} ${subjectOf(certificate)}`;
  const leftMs = certificate.validToDate.getTime() - nowMs;
  if (leftMs < 0) return [{ level: "fail", text: `${name} expired at ${endOf(certificate)}`, fix }];
  if (nowMs < certificate.validFromDate.getTime()) {
    const text = `${name} is not valid before ${startOf(certificate)}`;
    return [{ level: "fail", text, fix: "check the clock here, and where it was issued" }];
  }
  if (leftMs > expiryWarningMs) return [];
  const days = plural(Math.ceil(leftMs / dayMs), "day");
  return [{ level: "warn", text: `${name} expires within ${days}, at ${endOf(certificate)}`, fix }];
}

function leafProblems(bundle: ClientBundle, usage: "serverAuth" | "clientAuth", nowMs: number) {
  const { leaf, cas } = bundle;
  const fix = renewal(bundle);
  const issuer = issuerAmong(cas, leaf);
  const problems = validityProblems(leaf, nowMs, fix);
  if (issuer === undefined) {
    problems.push({ level: "fail", text: "no CA in it has signed its certificate", fix });
  } else problems.push(...validityProblems(issuer, nowMs, newCa));
  if (!mayBeUsedFor(leaf, usage)) {
    const role = usage === "serverAuth" ? "server" : "client";
    const text = `it is no ${role} bundle: its certificate lacks the usage ${usage}`;
    problems.push({ level: "fail", text, fix: `use one made by lockd auth new ${role}` });
  }
  return problems;
}

function serverProblems(bundle: ServerBundle, { nowMs }: Circumstances): Problem[] {
  const problems = leafProblems(bundle, "serverAuth", nowMs);
  if (!mayBeUsedFor(bundle.leaf, "serverAuth")) return problems;
  const fix = renewal(bundle);
  if (bundle.hasCaKey) {
    const text = "it holds the private key of the CA, with which any certificate can be issued";
    problems.push({ level: "warn", text, fix });
  }
  if (bundle.storageKeys === undefined) {
    const text = "it has no storage key, so a server starts only without storage encryption";
    problems.push({ level: "warn", text, fix });
  }
  return problems;
}

function clientProblems(bundle: ClientBundle, { nowMs, admission }: Circumstances): Problem[] {
  const { leaf } = bundle;
  const problems = leafProblems(bundle, "clientAuth", nowMs);
  const fix = renewal(bundle);
  const { uris } = altNamesOf(leaf);
  try {
    if (readClaims(uris).size === 0 || !uris.some((uri) => /^spiffe:/i.test(uri))) {
      problems.push({ level: "warn", text: "it has no rights in any namespace", fix });
    }
  } catch (error) {
    problems.push({ level: "fail", text: reasonOf(error), fix });
  }
  return admission === undefined ? problems : [...problems, ...refusalProblems(bundle, admission)];
}

/** Why the server would refuse a client whose bundle may be in order otherwise. */
export function refusalProblems(bundle: ClientBundle, admission: Admission): Problem[] {
  const { leaf } = bundle;
  const { source, trusted, revoked } = admission;
  const isListed = trusted.some(({ raw }) => raw.equals(leaf.raw));
  if (!isListed && issuerAmong(trusted, leaf) === undefined) {
    const text = `it is of another CA than ${source}, so that server refuses it`;
    return [{ level: "fail", text, fix: `if it is meant for that server: ${renewal(bundle)}` }];
  }
  if (!revoked.includes(serialOf(leaf))) return [];
  const text = `its serial ${serialOf(leaf)} is revoked for ${source}`;
  return [{ level: "fail", text, fix: `delete it, or replace it: ${renewal(bundle)}` }];
}

/** The CA that has signed the certificate; of a renewed CA, the one that ends last. */
export function issuerAmong(cas: readonly X509Certificate[], leaf: X509Certificate) {
  return cas
    .filter((ca) => ca.ca && leaf.checkIssued(ca) && leaf.verify(ca.publicKey))
    .sort((one, other) => other.validToDate.getTime() - one.validToDate.getTime())[0];
}

/** The command that issues the bundle again, with the same name, hosts and rights. */
export function renewal({ leaf, source }: ClientBundle): string {
  const kind = kindOf(leaf);
  const { dns, ips, uris } = altNamesOf(leaf);
  const caFile = path.join(path.dirname(source), "ca.pem");
  const flags = {
    "--cn": commonNameOf(leaf),
    "--hosts": kind === "server" ? [...dns, ...ips].filter((host) => host !== "*").join() : "",
    "-n": kind === "client" ? claimsText(orUndefined(() => readClaims(uris)) ?? new Map()) : "",
    "--ca-in": existsSync(caFile) ? caFile : "",
    "--out": source,
  };
  const given = Object.entries(flags).filter(([, value]) => value !== "");
  const words = ["lockd", "auth", "new", kind.replace("-", ""), ...given.flat(), "--force"];
  return words.map(shellWord).join(" ");
}
