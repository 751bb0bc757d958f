/** Finds and reads bundle files. The readers throw `invalid_bundle`. */
import { existsSync, readdirSync, statSync } from "node:fs";
import path from "node:path";
import { LockdConfigError, refuseSecret } from "../api/errors.ts";
import { orUndefined } from "../api/or-undefined.ts";
import { homeDirectory } from "../platform/files/home-directory.ts";
import { readSmallFile } from "../platform/files/small-file.ts";
import {
  certificatesIn,
  chainHeaders,
  mainCertificate,
  parseCaBundle,
  parseClientBundle,
  parseServerBundle,
} from "./bundle.ts";
import { kindOf } from "./certificate.ts";
import { formatPem, invalidBundle, parsePem } from "./pem.ts";
import { filesOfBundle, isSeparate } from "./separate-files.ts";

/**
 * Advice for a missing CA file. A second CA would be a mistake: servers do not trust its clients.
 */
const caElsewhere =
  " first, unless there is a CA already: set LOCKD_CONFIG_DIR to its directory, or issue with " +
  "--ca-in";

/** The absolute path, with a leading `~`, `$VAR` and `${VAR}` expanded. @throws invalid_bundle */
export function expandPath(text: string, env: NodeJS.ProcessEnv): string {
  refuseSecret(text);
  const expanded = text
    .replace(/^~(?=\/|$)/, () => {
      const home = homeDirectory(env, text.slice(1) || undefined);
      if (home === undefined) throw invalidBundle(text, "this user has no home directory");
      return home;
    })
    .replace(/\$(?:\{(\w+)\}|([A-Za-z_]\w*))/g, (whole, braced?: string, bare?: string) => {
      const value = env[braced ?? bare ?? ""];
      if (value === undefined) throw invalidBundle(text, `${whole} is not set`);
      return value;
    });
  return path.resolve(expanded);
}

/** The bytes of a bundle of this kind. @throws invalid_bundle */
export function readBundleFile(file: string, kind: "ca" | "server" | "client"): Buffer {
  if (isSeparate(file)) return joinedFiles(file);
  const advice = `run 'lockd auth new ${kind}'${kind === "ca" ? caElsewhere : ""}`;
  return readPemFile(file, "bundle", ` (${advice})`);
}

/** `what` names the file in errors, and `ifMissing` ends one. @throws invalid_bundle */
export function readPemFile(file: string, what: string, ifMissing = ""): Buffer {
  try {
    return readSmallFile(file);
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException;
    const problem = code === "ENOENT" ? `not found${ifMissing}` : `cannot be read: ${message}`;
    throw new LockdConfigError("invalid_bundle", `${what} ${file} ${problem}`, { cause });
  }
}

/** Separate files as one bundle. Each gives only its own part, so one file may serve as several. */
function joinedFiles(name: string): Buffer {
  const [certFile = "", keyFile = "", caFile = ""] = filesOfBundle(name);
  const blocksOf = (file: string, what: string, label: string) => {
    const all = parsePem(readPemFile(file, `the ${what} file`), file);
    const found = all.filter((block) => block.label.endsWith(label));
    if (found.length > 0) return found;
    throw invalidBundle(file, `it is named as the ${what} file, but has no ${label} block`);
  };
  const own = blocksOf(certFile, "certificate", "CERTIFICATE");
  const keys = blocksOf(keyFile, "key", "PRIVATE KEY");
  const cas = blocksOf(caFile, "CA", "CERTIFICATE").filter(
    (block) => certificatesIn([block], caFile)[0]?.ca,
  );
  const presented = own.map((block) => ({ ...block, headers: chainHeaders }));
  return Buffer.from(formatPem([...presented, ...keys, ...cas]));
}

/** True if the file, or any file of a separate bundle, exists. */
export function bundleExists(name: string): boolean {
  return filesOfBundle(name).some(existsSync);
}

/** The files `<prefix>*.pem` of a directory, in order; none if it cannot be listed. */
export function bundleFilesIn(directory: string, prefix: string): string[] {
  return (orUndefined(() => readdirSync(directory)) ?? [])
    .filter((name) => name.startsWith(prefix) && name.endsWith(".pem"))
    .sort()
    .map((name) => path.join(directory, name));
}

/** A pipe, such as `--ca-in <(…)` from a secret store, can be read only once. */
const piped = new Map<string, Buffer>();

function bytesOf(file: string, family: BundleFamily): Buffer {
  const bytes = piped.get(file) ?? readBundleFile(file, family);
  if (!isSeparate(file) && !statSync(file).isFile()) piped.set(file, bytes);
  return bytes;
}

export const readCa = (file: string) => parseCaBundle(bytesOf(file, "ca"), file);

export const readServer = (file: string) => parseServerBundle(bytesOf(file, "server"), file);

export const readClient = (file: string) => parseClientBundle(bytesOf(file, "client"), file);

/** The kinds of bundle that are parsed and checked differently; a TC client counts as a client. */
export const bundleFamilies = ["ca", "server", "client"] as const;

export type BundleFamily = (typeof bundleFamilies)[number];

export const readBlocks = (file: string, family: BundleFamily) =>
  parsePem(bytesOf(file, family), file);

/** The bundles of a directory that have the usual names. */
export function bundlesIn(directory: string, family: BundleFamily): string[] {
  const prefixes = family === "client" ? ["client", "tc-client"] : [family];
  return prefixes.flatMap((prefix) => bundleFilesIn(directory, prefix));
}

/** The family of a file by what it holds; by its name if it is damaged. */
export function familyOf(file: string): BundleFamily {
  const kind = orUndefined(() => kindOf(mainCertificate(readBlocks(file, "client"), file)));
  const name = kind ?? path.basename(file);
  return bundleFamilies.find((family) => name.startsWith(family)) ?? "client";
}
