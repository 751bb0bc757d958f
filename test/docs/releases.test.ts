/** The manual names releases by number, and its recipes work for any version. */
import { globSync, readFileSync } from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import manifest from "../../package.json" with { type: "json" };
import { pages } from "./pages.ts";

const root = path.join(import.meta.dirname, "../..");
const read = (file: string): string => readFileSync(path.join(root, file), "utf8");

/** Pages for contributors are left out: they speak of releases in general. */
const manual = [...pages().keys()].filter((file) => !/^(CONTRIBUTING|test\/)/.test(file));

function matches(files: readonly string[], pattern: RegExp): string[] {
  return files.flatMap((file) => (read(file).match(pattern) ?? []).map((one) => `${file}: ${one}`));
}

test("the changelog starts with the version of the package", () => {
  expect(/^## (.*)$/m.exec(read("CHANGELOG.md"))?.[1]).toBe(manifest.version);
});

test("the lock file has the version of the package", () => {
  const { version } = manifest;
  const lock: unknown = JSON.parse(read("package-lock.json"));
  expect(lock).toMatchObject({ version, packages: { "": { version } } });
});

test("no page speaks of a release without its number", () => {
  const unnumbered =
    /\b(earlier|older|previous) (builds?|releases?|lockd|servers?|clients?|versions? of lockd)\b/gi;
  expect(matches([...manual, "docs/reference/openapi.json"], unnumbered)).toEqual([]);
});

test("no recipe names the packed file by a version, or by a pattern that matches several", () => {
  const recipes = globSync(["Dockerfile", "{deploy,devenv}/**/*.{yml,yaml,sh}"], { cwd: root });
  expect(matches([...manual, ...recipes], /lockd[-*]\S*\.tgz/g)).toEqual([]);
});
