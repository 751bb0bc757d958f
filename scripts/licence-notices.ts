/** The licences of the packages whose code is inside our bundles, which must ship with it. */
import { readdirSync, readFileSync } from "node:fs";
import path from "node:path";
import type { Metafile } from "esbuild";

interface PackageJson {
  readonly name: string;
  readonly version: string;
  readonly license?: string;
  readonly author?: string | { readonly name: string };
}

/** The folder of the package that a file belongs to. */
const packageFolder = /^.*node_modules\/(@[^/]+\/)?[^/]+/;

export function licenceNotices(root: string, metafiles: readonly Metafile[]): string {
  const folders = metafiles
    .flatMap(({ outputs }) => Object.values(outputs))
    .flatMap(({ inputs }) => Object.entries(inputs))
    .filter(([, { bytesInOutput }]) => bytesInOutput > 0)
    .flatMap(([file]) => packageFolder.exec(file)?.[0] ?? []);
  const notices = [...new Set(folders)].map((folder) => noticeOf(path.resolve(root, folder)));
  const head = "The files in this folder contain code of the following packages.";
  return `${[head, ...new Set(notices.sort())].join(`\n\n${"=".repeat(80)}\n`)}\n`;
}

function noticeOf(folder: string): string {
  const read = (file: string): string => readFileSync(path.join(folder, file), "utf8").trim();
  const { name, version, license, author } = JSON.parse(read("package.json")) as PackageJson;
  const files = readdirSync(folder).filter((file) => /^(licen[cs]e|notice|copyright)/i.test(file));
  if (license === undefined && files.length === 0) throw new Error(`${name} names no licence`);
  const title = `${name} ${version}${license === undefined ? "" : ` (${license})`}`;
  if (files.length > 0) return [title, ...files.sort().map(read)].join("\n\n");
  const by = (typeof author === "object" ? author.name : author) ?? "its authors";
  return `${title}\n\nCopyright ${by}. It has no licence file; other packages have the text.`;
}
