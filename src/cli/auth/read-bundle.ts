/** Reads bundle files by their kind. All functions throw invalid_bundle. */
import { parseCaBundle, parseClientBundle, parseServerBundle } from "../../security/bundle.ts";
import { bundleFilesIn, readBundleFile } from "../../security/bundle-file.ts";
import { parsePem } from "../../security/pem.ts";

export const readCa = (file: string) => parseCaBundle(readBundleFile(file, "ca"), file);

export const readServer = (file: string) => parseServerBundle(readBundleFile(file, "server"), file);

export const readClient = (file: string) => parseClientBundle(readBundleFile(file, "client"), file);

/** The kinds that are read and checked differently; a coordinator's client is a client. */
export const families = ["ca", "server", "client"] as const;

export type Family = (typeof families)[number];

export const readBlocks = (file: string, family: Family) =>
  parsePem(readBundleFile(file, family), file);

/** The bundles of a directory that have the usual names. */
export function bundlesIn(directory: string, family: Family): string[] {
  const prefixes = family === "client" ? ["client", "tc-client"] : [family];
  return prefixes.flatMap((prefix) => bundleFilesIn(directory, prefix));
}
