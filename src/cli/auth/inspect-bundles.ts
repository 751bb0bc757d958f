/** `auth inspect` and `auth verify`. */

import path from "node:path";
import { exitCodes } from "../../api/error-registry.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import { configDirectory } from "../../platform/files/home-directory.ts";
import { plainText } from "../../platform/text.ts";
import { certificatesIn, issuerAmong, mainCertificate } from "../../security/bundle.ts";
import {
  type BundleFamily,
  bundleExists,
  bundleFamilies,
  bundlesIn,
  familyOf,
  readBlocks,
} from "../../security/bundle-file.ts";
import { serialOf } from "../../security/certificate.ts";
import {
  admissionOf,
  type BundleInfo,
  bundleInfo,
  bundleProblems,
} from "../../security/inspect-bundle.ts";
import { Flags, optionalArg } from "../flags.ts";
import { type FormatFlags, note, writeResult } from "../output/output.ts";
import { asLines, columns, paragraphs } from "../output/plain-text.ts";
import { loadServerPaths, resolveConfigPath, type ServerPaths } from "./bundle-paths.ts";

export const kindArgs = { kind: optionalArg("default: all", { options: [...bundleFamilies] }) };

export const inFlag = (description: string) =>
  Flags.string({ description, multiple: true, multipleNonGreedy: true });

interface InspectFlags extends FormatFlags {
  readonly config?: string | undefined;
  /** The global flag; here it means the same as `--in`. */
  readonly bundle?: string | undefined;
  readonly in?: readonly string[] | undefined;
  readonly "server-in"?: string | undefined;
}

const titles: Readonly<Record<BundleFamily, string>> = {
  ca: "CA",
  server: "Server",
  client: "Client",
};

function namedFiles(flags: InspectFlags): string[] {
  return [flags.in ?? [], flags.bundle ?? []].flat();
}

/** The files of `--in`, else those of the config directory and the configured server bundle. */
function filesToCheck(wanted: BundleFamily | undefined, flags: InspectFlags, paths: ServerPaths) {
  if (namedFiles(flags).length > 0) {
    const files = namedFiles(flags).map((provided) =>
      resolveConfigPath(provided, "a bundle", process.env),
    );
    return files.map((file) => ({ file, family: wanted ?? familyOf(file) }));
  }
  return (wanted === undefined ? bundleFamilies : [wanted]).flatMap((family) => {
    const configured = family === "server" ? [paths.bundle()].filter(bundleExists) : [];
    const files = new Set([...bundlesIn(configDirectory(process.env), family), ...configured]);
    return [...files].map((file) => ({ file, family }));
  });
}

function noBundlesText(wanted: BundleFamily | undefined): string {
  return asLines(`No ${wanted === undefined ? "" : `${wanted} `}bundles found.`);
}

/** Shows a damaged file that was discovered, but fails for one that the user named. */
export async function inspectBundles(wanted: BundleFamily | undefined, flags: InspectFlags) {
  const paths = await loadServerPaths(flags, process.env);
  const reports = filesToCheck(wanted, flags, paths).map(({ file, family }) => {
    const read = () => bundleInfo(file, readBlocks(file, family));
    const info = namedFiles(flags).length === 0 ? orUndefined(read) : read();
    const problems = bundleProblems(file, family, { nowMs: Date.now() }).map(({ text }) => text);
    const own = problems.map((text) => text.replace(`${file}: `, () => ""));
    const text = info === undefined ? `${plainText(problems.join())}\n` : infoText(info, own);
    return { json: { path: file, ...info, problems: own }, text };
  });
  const text = paragraphs(reports.map((report) => report.text)) || noBundlesText(wanted);
  await writeResult(
    flags,
    reports.map(({ json }) => json),
    text,
  );
}

/** The serials that other islands have revoked, as far as a server's directory has them. */
type RevokedElsewhere = (directory: string) => Promise<readonly string[]>;

/** @returns the exit code */
export async function verifyBundles(
  wanted: BundleFamily | undefined,
  flags: InspectFlags,
  elsewhere: RevokedElsewhere,
) {
  const paths = await loadServerPaths(flags, process.env);
  const files = filesToCheck(wanted, flags, paths);
  const hasClients = files.some(({ family }) => family === "client");
  const admission = hasClients
    ? await admissionFor(flags["server-in"], paths, elsewhere)
    : undefined;
  const bundles = files.map(({ file, family }) => {
    const problems = bundleProblems(file, family, { nowMs: Date.now(), admission });
    return {
      path: file,
      kind: family,
      ok: problems.every(({ level }) => level !== "fail"),
      problems,
    };
  });
  const passed = bundles.every(({ ok }) => ok);
  const lines = bundles.filter(({ ok }) => ok).map(({ path, kind }) => verifiedLine(path, kind));
  await writeResult(
    flags,
    { passed, bundles },
    files.length === 0 ? noBundlesText(wanted) : lines.join(""),
  );
  for (const { level, text, fix } of bundles.flatMap(({ problems }) => problems)) {
    note(`${level === "fail" ? "failed" : "warning"}: ${text}`);
    note(`  fix: ${fix}`);
  }
  return passed ? 0 : exitCodes.verifyFailed;
}

/**
 * What the server admits; undefined on a client's machine, which has no server bundle. Client
 * bundles are then checked by themselves.
 */
async function admissionFor(
  provided: string | undefined,
  paths: ServerPaths,
  elsewhere: RevokedElsewhere,
) {
  const file = paths.bundle(provided);
  if (provided !== undefined || bundleExists(file)) {
    const admission = admissionOf(file, paths);
    const home = orUndefined(() =>
      file === paths.bundle() ? configDirectory(process.env) : path.dirname(file),
    );
    const spread = home === undefined ? [] : await elsewhere(home);
    return { ...admission, revoked: [...admission.revoked, ...spread] };
  }
  note(plainText(`note: without ${file} or --server-in, revocation is not checked`));
  return undefined;
}

function verifiedLine(file: string, family: BundleFamily): string {
  const blocks = readBlocks(file, family);
  const main = mainCertificate(blocks, file);
  const issuer = issuerAmong(certificatesIn(blocks, file), main) ?? main;
  const own = family === "ca" ? "" : `, ${family} serial ${serialOf(main)}`;
  const serials = `CA serial ${serialOf(issuer)}${own}`;
  return asLines(`${titles[family]} bundle ${plainText(file)} verified OK (${serials})`);
}

function infoText(info: BundleInfo, problems: readonly string[]): string {
  const claims = Object.entries(info.claims).map(([name, perm]) => `${name}=${perm}`);
  const denylist = info.kind === "server" ? [info.denylist.join(", ") || "(empty)"] : [];
  const lines: readonly (readonly [string, readonly string[]])[] = [
    ["Subject", [info.subject]],
    ["Serial", [info.serial]],
    ["Expires", [info.not_after]],
    ["DNS", [info.dns.join(", ")]],
    ["IP", [info.ips.join(", ")]],
    ["URI", info.uris],
    ["Rights", [claims.join(", ")]],
    ["CA", info.cas.map((ca) => `${ca.subject}, serial ${ca.serial}, expires ${ca.not_after}`)],
    ["Denylist", denylist],
    ["Storage key", [info.storage_key ?? ""]],
    ["Retired keys", [info.retired_storage_keys?.join(", ") ?? ""]],
    ["Problem", problems],
  ];
  const rows = lines.flatMap(([name, values]) =>
    values.filter((value) => value !== "").map((value) => ["", `${name}:`, value]),
  );
  return asLines(`${info.path} (${info.kind})`) + columns(rows);
}
