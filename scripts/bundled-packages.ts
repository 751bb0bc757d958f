/** Finds the packages whose code is inside our bundles, and lists them for scanners. */
import { readFileSync } from "node:fs";
import path from "node:path";
import type { Metafile } from "esbuild";

interface PackageJson {
  readonly name: string;
  readonly version: string;
  readonly license?: string;
  readonly author?: string | { readonly name: string };
}

export interface BundledPackage extends PackageJson {
  readonly folder: string;
}

/** The folder of the package that a file belongs to. */
const packageFolder = /^.*node_modules\/(@[^/]+\/)?[^/]+/;

/**
 * Each bundled version of a package once, sorted. It reads neither git nor the lock file, which a
 * build from the sources in a packed file does not have.
 */
export function bundledPackages(root: string, metafiles: readonly Metafile[]): BundledPackage[] {
  const folders = metafiles
    .flatMap(({ outputs }) => Object.values(outputs))
    .flatMap(({ inputs }) => Object.entries(inputs))
    .filter(([, { bytesInOutput }]) => bytesInOutput > 0)
    .flatMap(([file]) => packageFolder.exec(file)?.[0] ?? []);
  const copies = [...new Set(folders)].map((folder) => readPackage(path.resolve(root, folder)));
  const byTitle = new Map(copies.map((copy) => [`${copy.name} ${copy.version}`, copy]));
  return [...byTitle].sort(([one], [other]) => (one < other ? -1 : 1)).map(([, copy]) => copy);
}

function readPackage(folder: string): BundledPackage {
  const text = readFileSync(path.join(folder, "package.json"), "utf8");
  return { ...(JSON.parse(text) as PackageJson), folder };
}

/** CycloneDX JSON. It has no serial number and no time, so that builds are reproducible. */
export function billOfMaterials(own: PackageJson, packages: readonly PackageJson[]): string {
  const bill = {
    bomFormat: "CycloneDX",
    // Later versions add nothing that we use, and older scanners refuse them.
    specVersion: "1.5",
    version: 1,
    metadata: { component: componentOf("application", own) },
    components: packages.map((one) => componentOf("library", one)),
    dependencies: [{ ref: purlOf(own), dependsOn: packages.map(purlOf) }],
  };
  return `${JSON.stringify(bill, undefined, 2)}\n`;
}

function componentOf(type: "application" | "library", manifest: PackageJson): object {
  const { name, version, license } = manifest;
  const purl = purlOf(manifest);
  // npm defines the field as an SPDX expression, of which a single identifier is the simplest.
  const licenses = typeof license === "string" ? [{ expression: license }] : undefined;
  return { "bom-ref": purl, type, name, version, purl, licenses };
}

function purlOf({ name, version }: PackageJson): string {
  return `pkg:npm/${name.replace("@", "%40")}@${encodeURIComponent(version)}`;
}
