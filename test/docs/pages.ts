import { readdirSync, readFileSync } from "node:fs";
import path from "node:path";

const root = path.join(import.meta.dirname, "../..");

/** Markdown files by their path from the project's root. */
export function pages(): Map<string, string> {
  const below = (folder: string) =>
    readdirSync(path.join(root, folder), { recursive: true, encoding: "utf8" })
      .filter((name) => name.endsWith(".md"))
      .map((name) => path.posix.join(folder, name.split(path.sep).join("/")));
  const files = [
    "README.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "SECURITY.md",
    ...below("docs"),
    ...below("deploy"),
    ...below("src/features"),
  ];
  files.push(...below("examples"), "bench/README.md", "devenv/README.md");
  files.push("test/README.md", "test/sim/README.md");
  return new Map(files.map((file) => [file, readFileSync(path.join(root, file), "utf8")]));
}

function withoutCode(page: string): string {
  return page.replace(/```[\s\S]*?```/g, "").replace(/`[^`\n]*`/g, "`code`");
}

/** The relative links of a page. */
export function linksOf(page: string): string[] {
  const targets = [...withoutCode(page).matchAll(/\]\(([^)\s]+)\)/g)].map(([, to = ""]) => to);
  return targets.filter((target) => !/^[a-z]+:/.test(target));
}

/** The file that a link on a page leads to, by its path from the project's root. */
export function targetOf(from: string, link: string): string {
  const [file = ""] = link.split("#");
  return file === "" ? from : path.posix.join(path.posix.dirname(from), file);
}
