/** Describes a bundle, finds its problems and suggests a fix for each. */
import type { X509Certificate } from "node:crypto";
import { existsSync } from "node:fs";
import path from "node:path";
import { orUndefined } from "../api/or-undefined.ts";
import { reasonOf } from "../api/usage-error.ts";
import { plural, shellWord } from "../platform/text.ts";
import {
  type ClientBundle,
  certificatesIn,
  denylistIn,
  issuerAmong,
  keyTypeOf,
  mainCertificate,
  type ServerBundle,
} from "./bundle.ts";
import { type BundleFamily, readCa, readClient, readServer } from "./bundle-file.ts";
import {
  altNamesOf,
  commonNameOf,
  expiryWarningMs,
  isEnrolled,
  kindOf,
  mayBeUsedFor,
  notAfterText,
  notBeforeText,
  serialOf,
  subjectOf,
} from "./certificate.ts";
import { claimsText, readClaims } from "./claims.ts";
import { readDenylist } from "./denylist.ts";
import type { PemBlock } from "./pem.ts";
import { isRevoked } from "./revoked-certificates.ts";
import { filesOfBundle, isSeparate } from "./separate-files.ts";
import { storageKeysIn } from "./storage-keys.ts";
import { readTrustDirectory } from "./trust-directory.ts";

export interface BundleProblem {
  /** A bundle that fails does not work; one with a warning still does. */
  readonly level: "warn" | "fail";
  readonly text: string;
  readonly fix: string;
}

/** The lists by which a server admits or refuses client certificates. */
export interface Admission {
  /** The server bundle. */
  readonly source: string;
  readonly trusted: readonly X509Certificate[];
  readonly revoked: readonly string[];
}

export interface CheckOptions {
  readonly nowMs: number;
  /** The server for which client bundles are checked, if it is known. */
  readonly admission?: Admission | undefined;
}

const dayMs = 24 * 3_600_000;

const newCa = "lockd auth new ca --force, then issue every bundle anew";

/** The server's settings besides its bundle that decide whom it admits. Either may throw. */
interface AdmissionPaths {
  readonly denylist: () => string | undefined;
  readonly trustDirectory: () => string;
}

/** Reads the server bundle, the denylist file and the trust directory. @throws invalid_bundle */
export function admissionOf(bundleFile: string, paths: AdmissionPaths): Admission {
  const { cas, denylist } = readServer(bundleFile);
  const denylistFile = paths.denylist();
  const trustFiles = orUndefined(() => readTrustDirectory(paths.trustDirectory())) ?? [];
  return {
    source: bundleFile,
    trusted: [...cas, ...trustFiles.flatMap(({ certificates }) => certificates)],
    revoked: [
      ...denylist,
      ...(denylistFile === undefined ? [] : readDenylist(denylistFile).serials),
    ],
  };
}

/**
 * The problems of a bundle, each with the file's name. An unreadable file is a problem, not an
 * error.
 */
export function bundleProblems(
  file: string,
  family: BundleFamily,
  options: CheckOptions,
): BundleProblem[] {
  const inFile = (problem: BundleProblem) => ({ ...problem, text: `${file}: ${problem.text}` });
  try {
    if (family === "server") return serverProblems(readServer(file), options).map(inFile);
    if (family === "client") return clientProblems(readClient(file), options).map(inFile);
    return validityProblems(readCa(file).certificate, options.nowMs, newCa).map(inFile);
  } catch (error) {
    if (isSeparate(file)) {
      return [
        { level: "fail", text: reasonOf(error), fix: "get the three files from your CA again" },
      ];
    }
    // Appending a CA's certificate to a bundle that does not exist leaves such a file.
    if (family === "ca" && /^(client|tc-client|server)/.test(path.basename(file))) {
      const text = `${file} holds only the certificate of a CA, and is no bundle`;
      return [{ level: "fail", text, fix: "delete it, or copy the whole bundle again" }];
    }
    // A new CA or server bundle would not open an encrypted store.
    const fix =
      family === "client"
        ? "copy it again, or issue a new one: lockd auth new client"
        : `restore it from a backup; lockd auth new ${family} makes another`;
    return [{ level: "fail", text: reasonOf(error), fix }];
  }
}

/** Whether the certificate is valid now and not about to expire. */
export function validityProblems(
  certificate: X509Certificate,
  nowMs: number,
  fix: string,
): BundleProblem[] {
  const name = `${certificate.ca ? "the CA" : "the certificate"} ${subjectOf(certificate)}`;
  const leftMs = certificate.validToDate.getTime() - nowMs;
  if (leftMs < 0)
    return [{ level: "fail", text: `${name} expired at ${notAfterText(certificate)}`, fix }];
  if (nowMs < certificate.validFromDate.getTime()) {
    const text = `${name} is not valid before ${notBeforeText(certificate)}`;
    return [{ level: "fail", text, fix: "check the clock here, and where it was issued" }];
  }
  if (leftMs > expiryWarningMs(certificate)) return [];
  const days = plural(Math.ceil(leftMs / dayMs), "day");
  return [
    { level: "warn", text: `${name} expires within ${days}, at ${notAfterText(certificate)}`, fix },
  ];
}

function leafProblems(bundle: ClientBundle, usage: "serverAuth" | "clientAuth", nowMs: number) {
  const { leaf, cas, chain, source } = bundle;
  const fix = renewalCommand(bundle);
  const issuer = issuerAmong([...cas, ...chain], leaf);
  const hasOwnCa = isSeparate(source);
  const problems = validityProblems(leaf, nowMs, fix);
  if (issuer !== undefined)
    problems.push(...validityProblems(issuer, nowMs, hasOwnCa ? fix : newCa));
  // A CA file may hold only the CAs of the other side.
  else if (!hasOwnCa) {
    problems.push({ level: "fail", text: "no CA in it has signed its certificate", fix });
  }
  if (!mayBeUsedFor(leaf, usage)) {
    const role = usage === "serverAuth" ? "server" : "client";
    const text = `it is no ${role} bundle: its certificate lacks the usage ${usage}`;
    problems.push({
      level: "fail",
      text,
      fix: hasOwnCa ? fix : `use one made by lockd auth new ${role}`,
    });
  }
  return problems;
}

function serverProblems(bundle: ServerBundle, { nowMs }: CheckOptions): BundleProblem[] {
  const problems = leafProblems(bundle, "serverAuth", nowMs);
  if (!mayBeUsedFor(bundle.leaf, "serverAuth")) return problems;
  const fix = renewalCommand(bundle);
  if (bundle.hasCaKey) {
    const text = "it holds the private key of the CA, with which any certificate can be issued";
    problems.push({ level: "warn", text, fix });
  }
  if (bundle.storageKeys === undefined && !isSeparate(bundle.source)) {
    const text = "it has no storage key, so a server starts only without storage encryption";
    problems.push({ level: "warn", text, fix });
  }
  return problems;
}

function clientProblems(bundle: ClientBundle, { nowMs, admission }: CheckOptions): BundleProblem[] {
  const { leaf } = bundle;
  const problems = leafProblems(bundle, "clientAuth", nowMs);
  const fix = renewalCommand(bundle);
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

/** Why a server would refuse this client, even if the bundle itself is valid. */
export function refusalProblems(bundle: ClientBundle, admission: Admission): BundleProblem[] {
  const { leaf } = bundle;
  const { source, trusted, revoked } = admission;
  const isListed = trusted.some(({ raw }) => raw.equals(leaf.raw));
  if (!isListed && ![leaf, ...bundle.chain].some((one) => issuerAmong(trusted, one))) {
    const text = `it is of another CA than ${source}, so that server refuses it`;
    return [
      { level: "fail", text, fix: `if it is meant for that server: ${renewalCommand(bundle)}` },
    ];
  }
  if (!isRevoked(leaf, new Set(revoked))) return [];
  const text = `its serial ${serialOf(leaf)} is revoked for ${source}`;
  return [{ level: "fail", text, fix: `delete it, or replace it: ${renewalCommand(bundle)}` }];
}

/** The command that issues the bundle again, with the same name, hosts and rights. */
export function renewalCommand({ leaf, key, source }: ClientBundle): string {
  if (isSeparate(source)) return `have your CA issue ${filesOfBundle(source)[0]} again`;
  const kind = kindOf(leaf);
  if (isEnrolled(leaf)) return enrolAgainAdvice(leaf, source);
  const { dns, ips, uris } = altNamesOf(leaf);
  const caFile = path.join(path.dirname(source), "ca.pem");
  const flags = {
    "--cn": commonNameOf(leaf),
    "--hosts": kind === "server" ? [...dns, ...ips].filter((host) => host !== "*").join() : "",
    "-n": kind === "client" ? claimsText(orUndefined(() => readClaims(uris)) ?? new Map()) : "",
    "--key-type": keyTypeOf(key) === "p256" ? "p256" : "",
    "--ca-in": existsSync(caFile) ? caFile : "",
    "--out": source,
  };
  const provided = Object.entries(flags).filter(([, value]) => value !== "");
  const words = ["lockd", "auth", "new", kind.replace("-", ""), ...provided.flat(), "--force"];
  return words.map(shellWord).join(" ");
}

/** `auth new` would give a server the CA's storage key, and needs the CA on this machine. */
function enrolAgainAdvice(leaf: X509Certificate, source: string): string {
  const kind = kindOf(leaf);
  const name = commonNameOf(leaf);
  if (kind === "server" || path.basename(source) === "tc-client.pem") {
    const again = `'lockd tc invite ${name} --standby' there, and 'lockd tc join TOKEN' here`;
    return `the server renews it at the island with ca.pem; once it has expired, run ${again}`;
  }
  const rights = claimsText(orUndefined(() => readClaims(altNamesOf(leaf).uris)) ?? new Map());
  const flags = `--client ${name} -n ${rights}${kind === "tc-client" ? " --coordinator" : ""}`;
  return `lockd tc invite ${flags} where ca.pem is, then lockd connect TOKEN here`;
}

export type BundleInfo = ReturnType<typeof bundleInfo>;

/**
 * What a PEM file holds, without its secrets; it need not be a complete bundle. This is the JSON of
 * `auth inspect` and `auth new`. @throws invalid_bundle
 */
export function bundleInfo(file: string, blocks: readonly PemBlock[]) {
  const main = mainCertificate(blocks, file);
  const { dns, ips, uris } = altNamesOf(main);
  const keys = storageKeysIn(blocks, file);
  const cas = certificatesIn(blocks, file).filter(({ ca, raw }) => ca && !raw.equals(main.raw));
  return {
    path: file,
    kind: kindOf(main),
    ...certificateInfo(main),
    dns,
    ips,
    uris,
    // A malformed claim voids all of them.
    claims: Object.fromEntries(orUndefined(() => readClaims(uris)) ?? []),
    cas: cas.map(certificateInfo),
    denylist: denylistIn(blocks),
    storage_key: keys?.active.id,
    retired_storage_keys: keys?.retired.map(({ id }) => id),
  };
}

function certificateInfo(certificate: X509Certificate) {
  return {
    subject: subjectOf(certificate),
    serial: serialOf(certificate),
    not_before: notBeforeText(certificate),
    not_after: notAfterText(certificate),
  };
}
