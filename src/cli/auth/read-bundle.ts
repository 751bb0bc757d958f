/** Reads bundle files by their kind; the readers throw invalid_bundle. */
import { statSync } from "node:fs";
import path from "node:path";
import { orUndefined } from "../../api/or-undefined.ts";
import { parseCaBundle, parseClientBundle, parseServerBundle } from "../../security/bundle.ts";
import { bundleFilesIn, readBundleFile } from "../../security/bundle-file.ts";
import { parsePem } from "../../security/pem.ts";
import { kindOf, mainCertificate } from "./bundle-facts.ts";

/** A pipe, such as `--ca-in <(…)` from a secret store, can be read only once. */
const piped = new Map<string, Buffer>();

function bytesOf(file: string, family: Family): Buffer {
  const bytes = piped.get(file) ?? readBundleFile(file, family);
  if (!statSync(file).isFile()) piped.set(file, bytes);
  return bytes;
}

export const readCa = (file: string) => parseCaBundle(bytesOf(file, "ca"), file);

export const readServer = (file: string) => parseServerBundle(bytesOf(file, "server"), file);

export const readClient = (file: string) => parseClientBundle(bytesOf(file, "client"), file);

/** The kinds that are read and checked differently; a coordinator's client is a client. */
export const families = ["ca", "server", "client"] as const;

export type Family = (typeof families)[number];

export const readBlocks = (file: string, family: Family) => parsePem(bytesOf(file, family), file);

/** The bundles of a directory that have the usual names. */
export function bundlesIn(directory: string, family: Family): string[] {
  const prefixes = family === "client" ? ["client", "tc-client"] : [family];
  return prefixes.flatMap((prefix) => bundleFilesIn(directory, prefix));
}

/** The family of a file by what it holds; by its name if it is damaged. */
export function familyOf(file: string): Family {
  const kind = orUndefined(() => kindOf(mainCertificate(readBlocks(file, "client"), file)));
  const name = kind ?? path.basename(file);
  return families.find((family) => name.startsWith(family)) ?? "client";
}
