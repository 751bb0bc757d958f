/** The licences of the packages whose code is inside our bundles, which must ship with it. */
import { readdirSync, readFileSync } from "node:fs";
import path from "node:path";
import type { BundledPackage } from "./bundled-packages.ts";

export function licenceNotices(packages: readonly BundledPackage[]): string {
  const head = "The files in this folder contain code of the following packages.";
  return `${[head, ...packages.map(noticeOf)].join(`\n\n${"=".repeat(80)}\n`)}\n`;
}

function noticeOf({ folder, name, version, license, author }: BundledPackage): string {
  const read = (file: string): string => readFileSync(path.join(folder, file), "utf8").trim();
  const files = readdirSync(folder).filter((file) => /^(licen[cs]e|notice|copyright)/i.test(file));
  if (license === undefined && files.length === 0) throw new Error(`${name} names no licence`);
  const title = `${name} ${version}${license === undefined ? "" : ` (${license})`}`;
  if (files.length > 0) return [title, ...files.sort().map(read)].join("\n\n");
  const by = (typeof author === "object" ? author.name : author) ?? "its authors";
  return `${title}\n\nCopyright ${by}. It has no licence file; other packages have the text.`;
}
